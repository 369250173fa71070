"""Periodic work of a process happens at the same instants."""

from __future__ import annotations

import asyncio

from podwire.emulator.base.ticks import next_tick, until_tick
from podwire.emulator.net.sim.world import World, simulate


def test_periods_that_began_at_different_times_tick_together() -> None:
    async def scenario(world: World) -> dict[int, list[float]]:
        woken: dict[int, list[float]] = {5: [], 10: []}

        async def work(period_s: int, begins_s: float) -> None:
            await asyncio.sleep(begins_s)
            while world.loop.time() < 20:
                await until_tick(period_s)
                woken[period_s].append(round(world.loop.time(), 6))
                await asyncio.sleep(0.3)

        await asyncio.gather(work(5, 1.7), work(10, 3.1))
        return woken

    assert simulate(scenario) == {5: [5, 10, 15, 20], 10: [10, 20]}


def test_a_timer_that_fires_early_does_not_tick_twice() -> None:
    assert next_tick(9.9999, 10) == 20
