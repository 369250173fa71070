"""The scenario of ``podwire compare`` on a cluster that is only made of delays."""

from __future__ import annotations

import asyncio
import math
from typing import TYPE_CHECKING

import pytest

from podwire.apps.compare.cluster import Pod
from podwire.apps.compare.counters import Traffic
from podwire.apps.compare.scenario import INEXACT, Pace, run_scenario
from podwire.emulator.net.sim.world import World, simulate

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.apps.compare.scenario import Values

PACE = Pace(change_s=10, death_s=50, break_s=20, idle_s=10, look_s=0.01)
SPREAD_S, DETOUR_S, CRASH_S, SILENCE_S = 0.5, 4.0, 1.0, 30.0
# A node keeps an unused block for a while; others learn immediately that it has released it.
UNUSED_S, WITHDRAWN_S = 12.0, 0.3
# What all machines together send for each new pod.
COST = Traffic(7000, 70)


class Delays:
    """A change is everywhere after SPREAD_S, and so on; machine n sends n + 1 packets a second.

    Without ``has_blocks``, each node keeps one subnet until it is taken away.
    """

    def __init__(self, silence_s: float, *, has_blocks: bool = True) -> None:
        self._has_blocks = has_blocks
        self._unused_at: float | None = None
        self.nodes: Sequence[str] = ("a", "b", "c", "d")
        self.steps: list[str] = []
        self._silence_s = silence_s
        self._known_at: dict[str, float] = {}
        self._forgotten_at: dict[str, float] = {}
        self._cut_at: float | None = None

    def now(self) -> float:
        return asyncio.get_running_loop().time()

    async def start(self, node: str) -> None:
        self.steps.append(f"start {node}")
        self._forgotten_at.pop(node, None)

    async def crash(self, node: str) -> None:
        self.steps.append(f"crash {node}")
        self._forgotten_at[node] = self.now() + CRASH_S

    async def power_off(self, node: str) -> None:
        self.steps.append(f"power off {node}")
        self._forgotten_at[node] = self.now() + self._silence_s

    async def partition(self, one: str, other: str) -> None:
        self.steps.append(f"cut {one} {other}")
        self._cut_at = self.now()

    async def heal(self) -> None:
        self.steps.append("heal")
        self._cut_at = None

    async def add_pod(self, node: str) -> Pod:
        ip = f"10.0.{self.nodes.index(node)}.{len(self._known_at)}"
        self._known_at[ip] = self.now() + SPREAD_S
        return Pod(node, ip)

    async def remove_pod(self, pod: Pod) -> None:
        self.steps.append(f"remove {pod.ip}")
        self._unused_at = self.now()

    async def announces(self, pod: Pod) -> bool:
        assert self._unused_at is not None
        return self._has_blocks and self.now() < self._unused_at + UNUSED_S

    async def withdraw(self, pod: Pod) -> bool:
        if not self._has_blocks:
            self._forgotten_at[pod.node] = self.now() + WITHDRAWN_S
        return not self._has_blocks

    async def ping(self, source: Pod, ip: str, timeout_s: float) -> bool:
        is_cut = self._cut_at is not None and self.now() < self._cut_at + DETOUR_S
        if is_cut or self.now() < self._known_at[ip]:
            await asyncio.sleep(timeout_s)
            return False
        return True

    async def has_route(self, node: str, pod: Pod) -> bool:
        if pod.node == "b" and self._unused_at is not None:
            return self.now() < self._unused_at + UNUSED_S + WITHDRAWN_S
        return self.now() < self._forgotten_at.get(pod.node, math.inf)

    async def traffic(self) -> dict[str, Traffic]:
        seconds, pods = self.now(), len(self._known_at)
        counted = {
            name: Traffic(round(100 * number * seconds), round(number * seconds))
            for number, name in enumerate(self.nodes, 1)
        }
        octets, packets = counted["a"]
        counted["a"] = Traffic(octets + pods * COST.octets, packets + pods * COST.packets)
        return counted


def played(cluster: Delays) -> Values:
    async def scenario(_: World) -> Values:
        return await run_scenario(cluster, PACE, lambda what: None)

    return simulate(scenario)


def test_what_is_measured_is_what_the_cluster_does() -> None:
    cluster = Delays(SILENCE_S)
    found = played(cluster)
    assert found["join"] == pytest.approx([SPREAD_S] * 3, abs=0.03)
    assert found["block"] == pytest.approx([SPREAD_S] * 3, abs=0.03)
    assert found["crash"] == pytest.approx([CRASH_S] * 3, abs=0.03)
    assert found["poweroff"] == pytest.approx([SILENCE_S] * 3, rel=2 * INEXACT)
    # The next ping finds it, and they are 0.2 s apart.
    assert found["link"] == pytest.approx([DETOUR_S], abs=0.21)
    assert found["lost"] == pytest.approx([100 * DETOUR_S / PACE.break_s], abs=1)
    assert found["octets"] == pytest.approx([100, 200, 300, 400], rel=0.1)
    assert found["withdrawn"] == pytest.approx([WITHDRAWN_S] * 3, abs=0.03)
    assert found["change_octets"] == pytest.approx([COST.octets], rel=0.01)
    assert found["change_packets"] == pytest.approx([COST.packets], rel=0.1)
    removed, *others = [step for step in cluster.steps if step != "start d"]
    assert removed.startswith("remove 10.0.1.")
    assert others == ["cut a b", "heal", "crash d", "power off d"]


def test_a_measurement_that_times_out_is_infinite() -> None:
    found = played(Delays(silence_s=1000))
    assert found["poweroff"] == [math.inf] * 3


def test_the_subnet_of_a_dead_node_is_withdrawn_if_nodes_keep_theirs() -> None:
    found = played(Delays(silence_s=1000, has_blocks=False))
    assert found["withdrawn"] == pytest.approx([WITHDRAWN_S] * 3, abs=0.03)
