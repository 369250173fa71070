"""Virtual time that follows the wall clock."""

from __future__ import annotations

import asyncio
import itertools
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.browser.pacing import MAX_LAG_S, SLICE_S, Pacer

if TYPE_CHECKING:
    from collections.abc import Iterator

ITERATION_S = 0.001


@pytest.fixture
def pacer() -> Iterator[Pacer]:
    """A pacer whose loop has a timer every 0.25 s, and whose iterations take 1 ms each."""

    async def tick() -> None:
        for _ in itertools.count():
            await asyncio.sleep(0.25)

    pacer = Pacer(itertools.count(step=ITERATION_S).__next__)
    main = pacer.loop.create_task(tick())
    pacer.advance(100.0)
    yield pacer
    pacer.close(main)


def test_clock_follows_the_wall_clock(pacer: Pacer) -> None:
    assert pacer.advance(100.6) == pytest.approx(0.15)
    assert pacer.loop.time() == pytest.approx(0.6)


@pytest.mark.parametrize(("jump_s", "expected_s"), [(3600, MAX_LAG_S), (-50, 0)])
def test_jump_of_the_wall_clock_leaves_no_backlog(
    pacer: Pacer, jump_s: float, expected_s: float
) -> None:
    for _ in range(3):
        pacer.advance(100 + jump_s)
    assert pacer.loop.time() == pytest.approx(expected_s)


def test_hurry_runs_in_slices_and_then_follows_the_wall_clock(pacer: Pacer) -> None:
    with pacer.hurry():
        assert pacer.advance(100.0) == 0
    ahead_s = pacer.loop.time()
    assert 1 < ahead_s <= 0.25 * SLICE_S / ITERATION_S
    pacer.advance(100.5)
    assert pacer.loop.time() == pytest.approx(ahead_s + 0.5)


def test_slice_runs_inside_another_running_loop(pacer: Pacer) -> None:
    async def advance() -> None:
        outer, task = asyncio.get_running_loop(), asyncio.current_task()
        pacer.advance(100.5)
        assert asyncio.get_running_loop() is outer
        assert asyncio.current_task() is task

    asyncio.run(advance())
    assert pacer.loop.time() == pytest.approx(0.5)
