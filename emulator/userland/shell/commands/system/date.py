"""date, in UTC."""

from __future__ import annotations

import datetime
import re
from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.options import OptionError, Syntax

_RELATIVE = re.compile(
    r"([-+]?)\s*(\d{1,9})\s*(second|sec|minute|min|hour|day|week|month|year)s?(\s+ago)?\b"
)
_DAYS: Final = {"now": 0, "today": 0, "yesterday": -1, "tomorrow": 1}
_SECONDS: Final = {
    "second": 1, "sec": 1, "minute": 60, "min": 60, "hour": 3600, "day": 86400, "week": 604800,
}  # fmt: skip
_ISO: Final = {
    "": "%Y-%m-%d", "date": "%Y-%m-%d", "hours": "%Y-%m-%dT%H+00:00",
    "minutes": "%Y-%m-%dT%H:%M+00:00", "seconds": "%Y-%m-%dT%H:%M:%S+00:00",
    "ns": "%Y-%m-%dT%H:%M:%S,%N+00:00",
}  # fmt: skip
_SYNTAX: Final = Syntax(
    "u|utc|universal I|iso-8601=? R|rfc-2822|rfc-email d|date= r|reference=",
    missing="f s debug file resolution rfc-3339 set",
    most=1,
)


async def date(ctx: ShellContext, argv: list[str]) -> int:
    """Print the time of the cluster's clock, or another one, in a format."""
    now = datetime.datetime.fromtimestamp(ctx.clock.time(), datetime.UTC)
    moment, form = now, ""
    args = _SYNTAX.parse(argv)
    if "u" not in args and ctx.env.get("TZ", "").removeprefix("Etc/") not in ("", "UTC", "UTC0"):
        ctx.err("date: warning: $TZ is not emulated; the time is in UTC\n")
    for letter, value in args.options:
        if letter == "I":
            form = next((each for name, each in _ISO.items() if name.startswith(value)), "")
            if not form:
                raise OptionError(f"invalid argument '{value}' for '--iso-8601'")
        elif letter == "R":
            form = "%a, %d %b %Y %H:%M:%S +0000"
        elif letter == "d":
            moment = parse_date(value, now)
        elif letter == "r":
            try:
                changed = ctx.files.mtime(ctx.path(value))
            except OSError as error:
                raise OptionError(f"{value}: {os_error_text(error)}") from None
            moment = datetime.datetime.fromtimestamp(changed, datetime.UTC)
    for word in args.operands:
        if word.replace(".", "").isdigit():
            raise OptionError("cannot set date: Operation not permitted")
        if not word.startswith("+"):
            raise OptionError(f"invalid date '{word}'")
        form = word[1:]
    ctx.out(_formatted(moment, form or "%a %b %e %H:%M:%S UTC %Y") + "\n")
    return 0


def _formatted(moment: datetime.datetime, form: str) -> str:
    """``strftime`` with what the C library and GNU add."""

    def convert(found: re.Match[str]) -> str:
        flag, letter = found.groups()
        match letter:
            case "N":
                return f"{moment.microsecond * 1000:09d}"[: int(flag) if flag.isdigit() else 9]
            case "s":
                return str(int(moment.timestamp()))
            case "z" | "Z":
                return "+0000" if letter == "z" else "UTC"
            case "%":
                return "%"
        text = moment.strftime(f"%{letter}")
        return (text.lstrip("0 ") or "0") if flag == "-" else text

    return re.sub(r"%([-_0-9]?)([a-zA-Z%])", convert, form)


def parse_date(text: str, now: datetime.datetime) -> datetime.datetime:
    """Parse the value of ``-d``; raises OptionError."""
    try:
        return _parse(text, now)
    except UsageError, ValueError, OverflowError:
        raise OptionError(f"invalid date '{text}'") from None


def _parse(text: str, now: datetime.datetime) -> datetime.datetime:
    """A time such as ``@0``, ``2018-05-09 10:00``, ``yesterday`` or ``2 hours ago``."""
    if re.fullmatch(r"@-?\d{1,12}(\.\d{1,9})?", text):
        return datetime.datetime.fromtimestamp(float(text[1:]), datetime.UTC)
    seconds = months = 0
    for sign, count, unit, ago in _RELATIVE.findall(text):
        number = -int(count) if (sign == "-") != bool(ago) else int(count)
        if unit in _SECONDS:
            seconds += number * _SECONDS[unit]
        else:
            months += number * (12 if unit == "year" else 1)
    rest, base = _RELATIVE.sub("", text).strip(), now
    if re.fullmatch(r"\d\d?:\d\d(:\d\d)?", rest):
        rest = f"{now:%Y-%m-%d} {rest:0>5}"
    if rest and rest not in _DAYS:
        base = datetime.datetime.fromisoformat(rest.removesuffix(" UTC"))
    year, month = divmod(base.year * 12 + base.month - 1 + months, 12)
    first = base.replace(year=year, month=month + 1, day=1, tzinfo=base.tzinfo or datetime.UTC)
    # Days that the month does not have carry over: February 31 is March 3.
    offset = datetime.timedelta(days=base.day - 1 + _DAYS.get(rest, 0), seconds=seconds)
    return (first + offset).astimezone(datetime.UTC)


COMMAND: Final = Command(date, usage="date [-u] [-d TIME] [-I[SPEC]|-R] [+FORMAT]")
