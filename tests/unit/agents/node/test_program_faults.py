"""Programs of a node that fail alone."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from podwire.agents.node.program_faults import ProgramFaults
from podwire.emulator.net.faults import CRASH, KUBE_PROXY, ProcessFault
from podwire.emulator.net.sim.world import simulate

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.sim.world import World

DISK = Path("/disks/node-1")
DOWN = ProcessFault(CRASH, "node-1", KUBE_PROXY)
SLOW = ProcessFault("slow", "node-1", KUBE_PROXY, 2)


class Program:
    """A program that is ready after 0.1 s, and records when it started and stopped."""

    def __init__(self) -> None:
        self.began: list[float] = []
        self.ended: list[float] = []

    async def __call__(self, on_ready: Callable[[str], None]) -> None:
        now = asyncio.get_running_loop().time
        self.began.append(round(now(), 3))
        try:
            await asyncio.sleep(0.1)
            on_ready("it runs")
            await asyncio.Event().wait()
        finally:
            self.ended.append(round(now(), 3))


def test_a_program_runs_unless_it_is_down_or_slow() -> None:
    program, told = Program(), list[str]()

    async def scenario(_: World) -> None:
        faults = ProgramFaults("node-1", float, DISK)
        running = asyncio.create_task(faults.run(KUBE_PROXY, program, told.append))
        for at_s, cuts in ((1, [DOWN]), (2, []), (3, [SLOW]), (8, [])):
            await asyncio.sleep(at_s - asyncio.get_running_loop().time())
            faults.apply([*cuts, ProcessFault(CRASH, "node-0", KUBE_PROXY)])  # another node's
        await asyncio.sleep(1)
        running.cancel()
        await asyncio.wait([running])

    simulate(scenario)
    # While it is slow, it runs until it is ready, every two seconds.
    assert program.began == [0, 2, 5, 7.1, 8]
    assert program.ended == [1, 3, 5.1, 7.2, 9]
    assert told == ["it runs", str(DOWN), "it runs", str(SLOW), str(SLOW), str(SLOW), "it runs"]


def test_an_error_in_the_program_is_propagated() -> None:
    async def fail(_: object) -> None:
        raise LookupError("no rules")

    async def scenario(_: World) -> None:
        await ProgramFaults("node-1", float, DISK).run(KUBE_PROXY, fail, print)

    with pytest.raises(LookupError, match="no rules"):
        simulate(scenario)
