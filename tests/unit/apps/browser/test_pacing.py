"""Virtual time that follows the wall clock."""

from __future__ import annotations

import asyncio
import itertools
from typing import TYPE_CHECKING

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.apps.browser.core.cpu_budget import CALLBACKS_PER_S, MAX_CREDIT_S, CpuBudget
from podwire.apps.browser.pacing import MAX_LAG_S, SLICE_S, Pacer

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
    pacer.cancel(main)
    pacer.close()


def test_clock_follows_the_wall_clock(pacer: Pacer) -> None:
    assert pacer.advance(100.6) == pytest.approx(0.15)
    assert pacer.present_s == pytest.approx(0.6)


@pytest.mark.parametrize(("jump_s", "expected_s"), [(3600, MAX_LAG_S), (-50, 0)])
def test_jump_of_the_wall_clock_leaves_no_backlog(
    pacer: Pacer, jump_s: float, expected_s: float
) -> None:
    for _ in range(3):
        pacer.advance(100 + jump_s)
    assert pacer.present_s == pytest.approx(expected_s)


def test_hurry_runs_in_slices_and_then_follows_the_wall_clock(pacer: Pacer) -> None:
    with pacer.hurry():
        assert pacer.advance(100.0) == 0
    ahead_s = pacer.present_s
    assert 1 < ahead_s <= 0.25 * SLICE_S / ITERATION_S
    pacer.advance(100.5)
    assert pacer.present_s == pytest.approx(ahead_s + 0.5)


def test_slice_runs_inside_another_running_loop(pacer: Pacer) -> None:
    async def advance() -> None:
        outer, task = asyncio.get_running_loop(), asyncio.current_task()
        pacer.advance(100.5)
        assert asyncio.get_running_loop() is outer
        assert asyncio.current_task() is task

    asyncio.run(advance())
    assert pacer.present_s == pytest.approx(0.5)


def events_of(
    sleeps_s: list[float], inputs_ms: list[int], advances_s: list[float], *, is_live: bool
) -> list[tuple[str, float]]:
    """Return what happens in 6 s of three tasks, of which one never waits for long."""
    pacer, events = Pacer(itertools.count(step=ITERATION_S).__next__), []
    pacer.budget = CpuBudget(machines=0)
    pacer.budget.spend(round(MAX_CREDIT_S * CALLBACKS_PER_S) - 20, 0)

    def note(name: str) -> None:
        events.append((name, pacer.loop.time()))

    async def repeat(name: str, delays_s: list[float]) -> None:
        for delay_s in itertools.cycle(delays_s):
            await asyncio.sleep(delay_s)
            note(name)

    async def main() -> None:
        await asyncio.gather(repeat("a", [*sleeps_s, 0.3]), repeat("b", [0.1, 0, 1e-4, 1.5]))

    def submit(at_ms: int) -> None:
        pacer.call_at(at_ms / 1000, lambda: note("input"))

    task, waiting, now_s = pacer.loop.create_task(main()), sorted(inputs_ms), 0.0
    if not is_live:
        while waiting:
            submit(waiting.pop(0))
    for advance_s in itertools.cycle(advances_s):
        # A live input is passed as late as possible.
        while waiting and waiting[0] / 1000 <= pacer.present_s + MAX_LAG_S + 0.1:
            submit(waiting.pop(0))
        pacer.advance(now_s := now_s + advance_s)
        if pacer.present_s > 6:
            break
    pacer.cancel(task)
    pacer.close()
    return [each for each in events if each[1] < 6]


@given(
    sleeps_s=st.lists(st.sampled_from([0, 1e-7, 2e-4, 0.001, 0.1]), max_size=40),
    inputs_ms=st.lists(st.integers(1, 5000), max_size=5),
    advances_s=st.lists(st.floats(0.01, 3), min_size=1, max_size=5),
)
def test_run_does_not_depend_on_its_slices(
    sleeps_s: list[float], inputs_ms: list[int], advances_s: list[float]
) -> None:
    live = events_of(sleeps_s, inputs_ms, advances_s, is_live=True)
    assert live == events_of(sleeps_s, inputs_ms, [1.0], is_live=False)
    times_s = [time_s for name, time_s in live if name == "input"]
    assert times_s == pytest.approx([each / 1000 for each in sorted(inputs_ms)])


@pytest.mark.parametrize("pause_s", [0, 0.0002])
def test_busy_task_gets_the_budget_and_does_not_outrun_the_wall_clock(pause_s: float) -> None:
    pacer, steps = Pacer(lambda: 0.0), itertools.count()
    pacer.budget = CpuBudget(machines=0)

    async def spin() -> None:
        while True:
            next(steps)
            await asyncio.sleep(pause_s)

    task = pacer.loop.create_task(spin())
    for tick in range(1001):
        pacer.advance(tick / 100)
    assert pacer.present_s == pytest.approx(10, abs=0.002)
    assert 0.45 < next(steps) / ((10 + MAX_CREDIT_S) * CALLBACKS_PER_S) < 1.01
    pacer.cancel(task)
    pacer.close()


def test_observer_follows_the_clock_between_the_events_of_the_simulation(pacer: Pacer) -> None:
    times_s = []

    async def observe() -> None:
        while True:
            await asyncio.sleep(0.1)
            times_s.append(pacer.observer.time())

    pacer.observer.create_task(observe())
    now_s = 100.0
    while len(times_s) < 2:
        now_s += pacer.advance(now_s) + 1e-9
    assert times_s == pytest.approx([0.1, 0.2])
    assert pacer.loop.time() == 0
