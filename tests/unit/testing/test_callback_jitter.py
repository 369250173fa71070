"""In a search, timers that start together race, and asyncio's guarantees still apply."""

from __future__ import annotations

import asyncio
import contextlib

import pytest

from podwire.testing.search.core.guide import JITTERS_US
from podwire.testing.simulation.simulation import Simulation


@pytest.fixture(scope="module")
def simulation():
    with Simulation(0) as shared:
        yield shared


async def loses_a_handover() -> bool:
    """Return whether a waiter is ever cancelled after another task's cleanup has woken it."""

    async def hold(slot: asyncio.Future[None]) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(1):
                await asyncio.Future()
        if not slot.done():
            slot.set_result(None)

    async def wait(slot: asyncio.Future[None]) -> bool:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(1):
                await slot
                return False
        return not slot.cancelled()

    for _ in range(200):
        slot = asyncio.Future()
        if any(await asyncio.gather(hold(slot), wait(slot))):
            return True
    return False


@pytest.mark.parametrize("jitter_us", JITTERS_US)
def test_equal_timeouts_race(simulation, jitter_us):
    simulation.reseed(1, jitter_us)
    assert simulation.run(loses_a_handover())


def test_equal_timeouts_do_not_race_without_jitter(simulation):
    simulation.reseed(1)
    assert not simulation.run(loses_a_handover())


def test_timers_keep_their_order_and_many_take_less_than_a_millisecond(simulation) -> None:
    loop, starts, woken, called = simulation.loop, [], [], []

    async def sleep(number: int, deadline: float) -> None:
        starts.append(start := loop.time())
        loop.call_at(deadline - number * 1e-7, called.append, number)
        assert loop.time() == start
        await asyncio.sleep(0.01)
        assert loop.time() >= start + 0.01
        woken.append(number)

    async def main() -> None:
        await asyncio.gather(*(sleep(number, loop.time() + 0.005) for number in range(300)))

    simulation.reseed(1, max(JITTERS_US))
    simulation.run(main())
    assert woken == called[::-1] == [*range(300)]
    assert 0 < starts[-1] - starts[0] < 0.001


def test_callbacks_do_not_make_a_fault_late(simulation) -> None:
    loop = simulation.loop

    async def main() -> None:
        due, times = loop.time() + 50e-6, []
        loop.call_at_instant(due, lambda: times.append(loop.time()))
        await asyncio.gather(*(asyncio.sleep(1) for _ in range(20)))
        assert times == [due]

    simulation.reseed(1, max(JITTERS_US))
    simulation.run(main())
