"""When the map rechecks a cluster, and when it follows flows."""

from __future__ import annotations

from podwire.map.core import pace
from podwire.map.core.schedule import Schedule


def rechecks(schedule: Schedule, end: int, *, changes: range = range(1)) -> list[int]:
    schedule.rechecked(0)
    times = []
    for now in range(end):
        if now in changes:
            schedule.changed(now)
        if schedule.is_recheck_due(now, has_timers=False):
            schedule.rechecked(now)
            times.append(now)
    return times


def test_rechecks_become_rarer_after_a_change() -> None:
    assert rechecks(Schedule(), 50) == [1, 2, 3, 4, 5, 7, 9, 12, 15, 19, 24, 30, 38, 48]


def test_constant_changes_do_not_prevent_rechecks() -> None:
    assert rechecks(Schedule(), 50, changes=range(50)) == [15, 30, 45]


def test_a_change_starts_a_round_immediately_and_drops_after_an_interval() -> None:
    schedule = Schedule()
    assert schedule.take_round(0, is_unconfirmed=False)
    assert not schedule.take_round(1, is_unconfirmed=False)
    schedule.failed()
    assert not schedule.take_round(1, is_unconfirmed=False)
    assert schedule.take_round(pace.FAILURES_ROUND_INTERVAL_S, is_unconfirmed=False)
    schedule.changed(2.1)
    assert schedule.take_round(2.1, is_unconfirmed=False)
