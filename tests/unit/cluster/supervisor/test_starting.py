"""The startup barrier of a machine that starts together with others."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

import podwire
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.names import SPANNING_ROLES
from podwire.cluster.spec.plan import ClusterPlan, Membership, make_plan
from podwire.cluster.supervisor.component_state import ComponentState
from podwire.cluster.supervisor.startup import Start

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path


class Others:
    """Machines whose nodes need ``seconds`` to start."""

    def __init__(self, seconds: float) -> None:
        self._at = asyncio.get_running_loop().time() + seconds

    async def until_joined(self) -> None:
        pass

    async def until_nodes_started(self) -> None:
        await asyncio.sleep(self._at - asyncio.get_running_loop().time())


async def barrier_ends_after_s(plan: ClusterPlan, others_s: float) -> float:
    """Each local node takes 5 s, so two batches take 10 s."""
    loop, changed = asyncio.get_running_loop(), asyncio.Event()
    names = (*SPANNING_ROLES, *(node.spec.name for node in plan.nodes))

    def become_ready(state: ComponentState) -> None:
        # No node is left to notify, so the barrier completes the start.
        state.ready, state.waits_at_barrier = True, False
        changed.set()

    def spawn(state: ComponentState) -> None:
        loop.call_later(0 if state.component in SPANNING_ROLES else 5, become_ready, state)

    async def until(condition: Callable[[], bool]) -> bool:
        while not condition():
            changed.clear()
            await changed.wait()
        return True

    components = {name: ComponentState(name) for name in names}
    start = Start(plan, components, print, None, spawn=spawn, until=until, wake=changed.set)
    began_at = loop.time()
    await start.run(Others(others_s))
    return loop.time() - began_at


@pytest.mark.parametrize(("others_s", "expected_s"), [(0, 10), (14, 14), (1000, 20)])
def test_it_waits_for_other_machines_at_most_as_long_as_its_own_nodes_took(
    others_s: float, expected_s: float, tmp_path: Path
) -> None:
    plan = make_plan(load_spec(None, nodes=20), tmp_path, 40)
    plan = replace(plan, member=Membership("b", None, ("first", 7443)))
    took_s = podwire.run(lambda: barrier_ends_after_s(plan, others_s), time="virtual")
    assert took_s == pytest.approx(expected_s, abs=0.1)
