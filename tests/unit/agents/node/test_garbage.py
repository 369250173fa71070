"""When a node collects its garbage."""

from __future__ import annotations

import asyncio
import gc

import pytest

from podwire.agents.node import garbage
from podwire.emulator.net.sim.loop import SimLoop


async def test_garbage_is_collected_once_after_each_busy_period(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(garbage, "until_tick", lambda period_s: asyncio.sleep(0))
    monkeypatch.setattr(garbage, "WORK_S", 0.05)
    monkeypatch.setattr(gc, "get_count", lambda: (0, 0, 0))
    work = [0.01, 0.01, 2.0, 0.06, 0.01, 0.01, 0.04, 0.3, 0.0, 0.0]
    log: list[str] = []
    done = asyncio.Event()
    total = 0.0

    async def tell_work() -> None:
        nonlocal total
        for used in work:
            total += used
            log.append(f"{used}")
            await asyncio.sleep(0)
        done.set()

    async with asyncio.TaskGroup() as group:
        collecting = group.create_task(
            garbage.collect_when_idle(lambda: log.append("collect"), lambda: total)
        )
        group.create_task(tell_work())
        await done.wait()
        collecting.cancel()
    text = " ".join(log)
    assert text.startswith("0.01 collect 0.01 2.0 0.06 0.01 collect 0.01 0.04 0.3 0.0 collect 0.0")


def collections(growth: list[int]) -> list[int]:
    """Return the checks at which a started node collects, if it uses next to no CPU time."""
    schedule = garbage.IdleSchedule(0.0)
    schedule.collected(0.0)
    new, checks = 0, []
    for check, objects in enumerate(growth):
        new += objects
        if schedule.is_due(0.0, new):
            schedule.collected(0.0)
            new = 0
            checks.append(check)
    return checks


def test_an_idle_node_collects_what_its_heartbeats_leave() -> None:
    assert collections([100] * 20) == [7, 15]


def test_a_node_whose_pods_start_slowly_collects_once_after_the_last() -> None:
    assert collections([1000] * 10 + [0] * 5) == [10]


def test_a_node_that_keeps_growing_still_collects() -> None:
    checks = garbage.MAX_POSTPONED + 1
    assert collections([1000] * 2 * checks) == [checks - 1, 2 * checks - 1]


def test_the_collection_after_the_start_is_not_postponed() -> None:
    assert garbage.IdleSchedule(0.0).is_due(0.0, 50_000)


def test_a_node_that_finds_no_garbage_looks_less_often() -> None:
    seen: list[int] = []
    thresholds = garbage.Thresholds(lambda first, *others: seen.append(first // 1000))
    for found in (0, 10, 0, 5000, 0, 0, 0, 0, 0, 0, 5000):
        thresholds("stop", {"collected": found})
    assert seen == [4, 4, 4, 4, 4, 4, 4, 16, 64, 64, 4]


@pytest.mark.parametrize(("started_s", "first_s"), [(5, 45), (90, 90)])
def test_nothing_is_collected_while_the_other_nodes_start(started_s: int, first_s: int) -> None:
    async def first_collection() -> float:
        loop = asyncio.get_running_loop()
        began, collected = loop.time(), asyncio.Event()
        started = asyncio.Event()
        loop.call_later(started_s, started.set)
        task = loop.create_task(
            garbage.collect_when_idle(
                collected.set, lambda: 0, after_s=45, until_started=started.wait
            )
        )
        await collected.wait()
        task.cancel()
        return loop.time() - began

    with asyncio.Runner(loop_factory=SimLoop) as runner:
        assert first_s < runner.run(first_collection()) <= first_s + garbage.PERIOD_S
