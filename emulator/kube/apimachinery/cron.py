"""The schedules of CronJobs, with the meanings and error texts of github.com/robfig/cron v3.

Schedules match wall-clock time: a time in an hour that daylight saving repeats is due twice, and
one in a skipped hour never.  Python's cron libraries differ in this and in their error messages.
"""

from __future__ import annotations

import datetime
import re
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.kube.apimachinery.gotext import quote

if TYPE_CHECKING:
    from collections.abc import Mapping

_MONTHS: Final = (
    "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
)  # fmt: skip
_DAYS: Final = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"]
_NAMED: Final = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}
_EVERY: Final = "@every "
# A schedule that fits no day for so long never does, as 30 February.
_HORIZON_S: Final = 5 * 366 * 86400
_OVER_A_MONTH: Final = datetime.timedelta(days=32)
_MAX_GO_INT: Final = 2**63 - 1


class ScheduleError(ValueError):
    """An invalid schedule; the message is upstream's."""


class Schedule(Protocol):
    """Times at which something is due, in Unix seconds."""

    def next_after(self, moment: float, zone: datetime.tzinfo) -> float | None:
        """The first time later than ``moment``; None if there is none in five years."""

    def latest(self, after: float, until: float, zone: datetime.tzinfo) -> float | None:
        """The last time later than ``after`` and not later than ``until``."""


class _Bounds(NamedTuple):
    least: int
    most: int
    names: Mapping[str, int] = {}


_FIELDS: Final = (
    _Bounds(0, 59),
    _Bounds(0, 23),
    _Bounds(1, 31),
    _Bounds(1, 12, {name: number for number, name in enumerate(_MONTHS, 1)}),
    _Bounds(0, 6, {name: number for number, name in enumerate(_DAYS)}),
)


class _Field(NamedTuple):
    values: frozenset[int]
    is_any: bool
    """Written as ``*`` or ``?``: the other of the two fields for days decides alone."""


class Periodic(NamedTuple):
    """``@every 5m``: counted from the last time."""

    period_s: int

    def next_after(self, moment: float, zone: datetime.tzinfo) -> float | None:
        """See ``Schedule``."""
        return int(moment) + self.period_s

    def latest(self, after: float, until: float, zone: datetime.tzinfo) -> float | None:
        """See ``Schedule``."""
        periods = int(until - int(after)) // self.period_s
        return int(after) + periods * self.period_s if periods > 0 else None


class Calendar(NamedTuple):
    """Five fields: minute, hour, day of the month, month, day of the week."""

    minute: _Field
    hour: _Field
    day: _Field
    month: _Field
    weekday: _Field

    def next_after(self, moment: float, zone: datetime.tzinfo) -> float | None:
        """See ``Schedule``."""
        at = (int(moment) // 60 + 1) * 60
        end = at + _HORIZON_S
        while at < end:
            local = datetime.datetime.fromtimestamp(at, zone)
            if not self._has_day(local):
                following = local.date() + datetime.timedelta(days=1)
                if local.month not in self.month.values:
                    following = (local.date().replace(day=1) + _OVER_A_MONTH).replace(day=1)
                at = max(_midnight(following, zone), at + 60)
            elif local.hour not in self.hour.values:
                at += (60 - local.minute) * 60
            elif local.minute not in self.minute.values:
                at += 60
            else:
                return at
        return None

    def latest(self, after: float, until: float, zone: datetime.tzinfo) -> float | None:
        """See ``Schedule``."""
        at = int(until) // 60 * 60
        end = max(after, at - _HORIZON_S)
        while at > end:
            local = datetime.datetime.fromtimestamp(at, zone)
            if not self._has_day(local):
                first = local.date()
                if local.month not in self.month.values:
                    first = first.replace(day=1)
                at = min(_midnight(first, zone), at) - 60
            elif local.hour not in self.hour.values:
                at -= (local.minute + 1) * 60
            elif local.minute not in self.minute.values:
                at -= 60
            else:
                return at
        return None

    def _has_day(self, local: datetime.datetime) -> bool:
        if local.month not in self.month.values:
            return False
        in_month = local.day in self.day.values
        in_week = local.isoweekday() % 7 in self.weekday.values
        if self.day.is_any or self.weekday.is_any:
            return in_month and in_week
        return in_month or in_week


def _midnight(day: datetime.date, zone: datetime.tzinfo) -> int:
    return int(datetime.datetime(day.year, day.month, day.day, tzinfo=zone).timestamp())


def parse_schedule(text: str) -> Schedule:
    """A schedule as ``spec.schedule`` has it; raises ScheduleError."""
    if not text:
        raise ScheduleError("empty spec string")
    if text.startswith(_EVERY):
        return _parse_every(text)
    if text.startswith("@") and text not in _NAMED:
        raise ScheduleError(f"unrecognized descriptor: {text}")
    fields = _NAMED.get(text, text).split()
    if len(fields) != len(_FIELDS):
        shown = " ".join(fields)
        raise ScheduleError(f"expected exactly 5 fields, found {len(fields)}: [{shown}]")
    return Calendar(*map(_parse_field, fields, _FIELDS, strict=False))


def _parse_every(text: str) -> Periodic:
    duration = text.removeprefix(_EVERY)
    seconds = parse_duration_s(duration)
    if seconds is None:
        reason = f"time: invalid duration {quote(duration)}"
        raise ScheduleError(f"failed to parse duration {text}: {reason}")
    return Periodic(max(1, int(seconds)))


def _parse_field(text: str, bounds: _Bounds) -> _Field:
    values: set[int] = set()
    is_any = False
    for part in filter(None, text.split(",")):
        found, any_value = _parse_range(part, bounds)
        values.update(found)
        is_any |= any_value
    return _Field(frozenset(values), is_any)


def _parse_range(text: str, bounds: _Bounds) -> tuple[range, bool]:
    interval, *steps = text.split("/")
    first, *rest = interval.split("-")
    any_value = first in ("*", "?")
    if any_value:
        low, high = bounds.least, bounds.most
    else:
        low = _number(first, bounds.names)
        if len(rest) > 1:
            raise ScheduleError(f"too many hyphens: {text}")
        high = _number(rest[0], bounds.names) if rest else low
    step = 1
    if len(steps) > 1:
        raise ScheduleError(f"too many slashes: {text}")
    if steps:
        step = _number(steps[0], {})
        high = high if rest else bounds.most
    if low < bounds.least:
        raise ScheduleError(f"beginning of range ({low}) below minimum ({bounds.least}): {text}")
    if high > bounds.most:
        raise ScheduleError(f"end of range ({high}) above maximum ({bounds.most}): {text}")
    if low > high:
        raise ScheduleError(f"beginning of range ({low}) beyond end of range ({high}): {text}")
    if not step:
        raise ScheduleError(f"step of range should be a positive number: {text}")
    return range(low, high + 1, step), any_value and step == 1


def _number(text: str, names: Mapping[str, int]) -> int:
    named = names.get(text.lower())
    if named is not None:
        return named
    wrong = "" if re.fullmatch(r"[+-]?\d+", text, re.ASCII) else "invalid syntax"
    if not wrong and (len(text) > 20 or abs(int(text)) > _MAX_GO_INT):
        wrong = "value out of range"
    if wrong:
        reason = f"strconv.Atoi: parsing {quote(text)}: {wrong}"
        raise ScheduleError(f"failed to parse int from {text}: {reason}")
    number = int(text)
    if number < 0:
        raise ScheduleError(f"negative number ({number}) not allowed: {text}")
    return number


def time_zone(name: str) -> datetime.tzinfo:
    """A zone of the IANA's database, UTC for ""; raises ScheduleError if there is none."""
    if not name or name == "UTC":
        return datetime.UTC
    import zoneinfo  # few CronJobs name a time zone

    try:
        return zoneinfo.ZoneInfo(name)
    except zoneinfo.ZoneInfoNotFoundError, ValueError, OSError:
        raise ScheduleError(f"unknown time zone {name}") from None
