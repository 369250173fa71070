"""Callbacks that interrupt a simulation."""

from __future__ import annotations

import asyncio
import random
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.net.sim import instants
from podwire.emulator.net.sim.world import simulate

if TYPE_CHECKING:
    from podwire.emulator.net.sim.world import World


@pytest.mark.parametrize("jitter_us", [None, 20, 300])
def test_an_instant_finishes_at_its_time_before_a_busy_program_continues(jitter_us: int) -> None:
    async def main(world: World) -> None:
        loop, log = world.loop, []
        loop.jitter.set(jitter_us, random.Random(1))

        async def steps(name: str) -> None:
            for _ in range(50):
                log.append((name, loop.time()))
                await asyncio.sleep(0)

        async def program() -> None:
            await asyncio.sleep(1 if jitter_us is None else 0.9999)
            while ("fault", 1) not in log:
                await steps("program")

        faults = []
        loop.call_at_instant(1, lambda: faults.append(loop.create_task(steps("fault"))))
        await program()
        first = log.index(("fault", 1))
        assert log[first : first + 50] == [("fault", 1)] * 50
        assert all(time < 1 for _, time in log[:first])

    simulate(main)


def test_instants_run_in_order_ahead_of_queued_callbacks_and_of_equal_timers() -> None:
    async def main(world: World) -> list[str]:
        loop, log = world.loop, []
        loop.call_at(2, log.append, "timer")
        loop.call_at_instant(2, loop.call_soon, log.append, "first, indirectly")
        loop.call_at_instant(2, log.append, "second")
        loop.call_at_instant(1, log.append, "cancelled").cancel()
        loop.call_soon(log.append, "queued 1")
        loop.call_soon(log.append, "queued 2")
        loop.call_at_instant(-5, lambda: log.append(f"overdue at {loop.time():g}"))
        # No timer is left for the last one.
        done = loop.create_future()
        loop.call_at_instant(3, done.set_result, None)
        await done
        return [*log, f"ended at {loop.time():g}"]

    assert simulate(main) == [
        *("overdue at 0", "queued 1", "queued 2"),
        *("first, indirectly", "second", "timer", "ended at 3"),
    ]


def test_a_program_that_never_waits_does_not_keep_an_instant_open(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(instants, "MAX_CALLBACKS", 10)

    async def main(world: World) -> int:
        turns = []

        def spin() -> None:
            turns.append(world.loop.call_soon(spin))

        world.loop.call_at_instant(0, spin)
        await asyncio.sleep(0)
        turns[-1].cancel()
        return len(turns)

    assert simulate(main) == 10
