"""Schedules of CronJobs mean what they mean upstream, in every time zone."""

from __future__ import annotations

import datetime

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from podwire.emulator.kube.apimachinery.cron import ScheduleError, parse_schedule, time_zone
from tests.support.effort import examples

UTC = datetime.UTC


def at(text: str) -> float:
    return datetime.datetime.fromisoformat(text).timestamp()


def following(schedule: str, start: str, count: int, zone: str = "") -> list[str]:
    """The next times after a moment, as the zone's clocks show them."""
    where, moment = time_zone(zone), at(start)
    out = []
    for _ in range(count):
        found = parse_schedule(schedule).next_after(moment, where)
        assert found is not None
        moment = found
        out.append(datetime.datetime.fromtimestamp(moment, where).isoformat())
    return out


def test_each_form_of_a_field() -> None:
    start = "2026-03-01T00:00:00+00:00"
    assert following("*/20 9-10,23 * * *", start, 4) == [
        "2026-03-01T09:00:00+00:00", "2026-03-01T09:20:00+00:00",
        "2026-03-01T09:40:00+00:00", "2026-03-01T10:00:00+00:00",
    ]  # fmt: skip
    assert following("50/5 0 * * *", start, 2)[1] == "2026-03-01T00:55:00+00:00"
    assert following("0 0 ? JAN-Feb mon", start, 1) == ["2027-01-04T00:00:00+00:00"]
    assert following("@weekly", start, 1) == ["2026-03-08T00:00:00+00:00"]
    assert following("@every 1h30m", start, 2)[1] == "2026-03-01T03:00:00+00:00"
    assert parse_schedule("0 0 30 2 *").next_after(at(start), UTC) is None


def test_days_of_month_and_week_are_alternatives_where_both_are_restricted() -> None:
    start = "2026-03-01T00:00:00+00:00"  # a Sunday
    assert following("0 0 13 * fri", start, 2) == [
        "2026-03-06T00:00:00+00:00", "2026-03-13T00:00:00+00:00",
    ]  # fmt: skip
    assert following("0 0 13 * *", start, 1) == ["2026-03-13T00:00:00+00:00"]


def test_clocks_that_are_put_forward_and_back() -> None:
    zone = "Europe/Berlin"
    assert following("30 2 * * *", "2026-03-28T03:00:00+01:00", 1, zone) == [
        "2026-03-30T02:30:00+02:00"
    ]
    assert following("30 2 * * *", "2026-10-25T00:00:00+02:00", 2, zone) == [
        "2026-10-25T02:30:00+02:00", "2026-10-25T02:30:00+01:00",
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("60 * * * *", "end of range (60) above maximum (59): 60"),
        ("* * * *", "expected exactly 5 fields, found 4: [* * * *]"),
        ("* * 0 * *", "beginning of range (0) below minimum (1): 0"),
        ("* 5-3 * * *", "beginning of range (5) beyond end of range (3): 5-3"),
        ("*/0 * * * *", "step of range should be a positive number: */0"),
        ("1-2-3 * * * *", "too many hyphens: 1-2-3"),
        ("1/2/3 * * * *", "too many slashes: 1/2/3"),
        ("x * * * *", 'failed to parse int from x: strconv.Atoi: parsing "x": invalid syntax'),
        ("@often", "unrecognized descriptor: @often"),
        (
            "@every day",
            'failed to parse duration @every day: time: invalid duration "day"',
        ),
        (
            f"{'9' * 5000} * * * *",
            f"failed to parse int from {'9' * 5000}: strconv.Atoi: parsing "
            f'"{"9" * 5000}": value out of range',
        ),
    ],
)
def test_an_invalid_schedule_is_rejected_with_the_upstream_message(text: str, words: str) -> None:
    with pytest.raises(ScheduleError) as failure:
        parse_schedule(text)
    assert str(failure.value) == words


def test_zones_are_those_of_the_iana() -> None:
    for wrong in ("Foo/Bar", "../etc/passwd", "/etc/localtime", "Europe"):
        with pytest.raises(ScheduleError, match=f"unknown time zone {wrong}"):
            time_zone(wrong)


def parts(least: int, most: int) -> st.SearchStrategy[str]:
    number = st.integers(least, most)
    ranges = st.tuples(number, number).map(lambda pair: f"{min(pair)}-{max(pair)}")
    return st.one_of(st.just("*"), number.map(str), ranges, st.integers(1, 9).map("*/{}".format))


@settings(max_examples=examples(100), deadline=None)
@given(
    fields=st.tuples(parts(0, 59), parts(0, 23), parts(1, 31), parts(1, 12), parts(0, 6)),
    start=st.integers(1_750_000_000, 1_800_000_000),
    zone=st.sampled_from(["UTC", "America/New_York", "Australia/Lord_Howe", "Asia/Kolkata"]),
)
@pytest.mark.slow
def test_next_and_latest_agree(
    fields: tuple[str, str, str, str, str], start: int, zone: str
) -> None:
    """No time is between a moment and the next one, seen from either side."""
    schedule, where = parse_schedule(" ".join(fields)), time_zone(zone)
    due = schedule.next_after(start, where)
    if due is None:
        return
    assert due > start
    assert schedule.latest(start, due - 1, where) is None
    assert schedule.latest(start, due, where) == due
    # The same schedule with that minute spelled out gives the same time.
    local = datetime.datetime.fromtimestamp(due, where)
    same = parse_schedule(f"{local.minute} {local.hour} {local.day} {local.month} *")
    assert same.latest(due - 1, due, where) == due
