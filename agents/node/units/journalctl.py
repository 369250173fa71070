"""journalctl, for the daemons and the kernel of a node."""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import fnmatch
import math
import re
from typing import TYPE_CHECKING, Final

from podwire.agents.node_base.journal import Entry
from podwire.emulator.userland.shell.options import OptionError, Syntax, not_emulated

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.agents.node_base.unit import Unit
    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.emulator.userland.shell.options import Arguments

JOURNALCTL: Final = Syntax(
    "u|unit= n|lines= f|follow k|dmesg r|reverse o|output= q|quiet l|full e|pager-end x|catalog "
    "S|since= U|until= b|boot=? t|identifier= a|all utc no-pager",
    missing="p|priority g|grep m|merge c|cursor D|directory F|field M|machine N|fields list-boots "
    "disk-usage vacuum-size vacuum-time rotate flush user system no-tail no-hostname h",
)
# The default of -n for ``systemctl status`` and ``journalctl -f``.
TAIL_LINES: Final = 10
# The lines that ``journalctl -e`` shows.
END_LINES: Final = 1000
# The time stamp of each output format.
_STAMPS: Final = {
    "short": "%b %d %H:%M:%S",
    "short-precise": "%b %d %H:%M:%S.%f",
    "short-iso": "%Y-%m-%dT%H:%M:%S%z",
    "cat": "",
}
_DAYS: Final = {"yesterday": -1, "today": 0, "tomorrow": 1}
_DAY_S: Final = 86400
# See systemd.time(7).
_SECONDS: Final = {
    name: seconds
    for names, seconds in (
        ("s sec second seconds", 1),
        ("m min minute minutes", 60),
        ("h hr hour hours", 3600),
        ("d day days", _DAY_S),
        ("w week weeks", 7 * _DAY_S),
    )
    for name in names.split()
}
_SPAN: Final = re.compile(r"([0-9]{1,12}(?:\.[0-9]{1,9})?) *([a-z]*) *")
_OFFSET: Final = re.compile(r"[+-]?[0-9]+")


def find_unit(units: Mapping[str, Unit], word: str, status: int) -> Unit:
    """Return a unit by its name; raises OptionError with this exit status."""
    name = word.removesuffix(".service")
    if name not in units:
        known = ", ".join(units) or "none"
        raise OptionError(f"Unit {name}.service could not be found (available: {known})", status)
    return units[name]


def matching(units: Mapping[str, Unit], pattern: str) -> list[Unit]:
    """Return the units that a name or a glob pattern selects."""
    return [
        unit
        for name, unit in units.items()
        if name == pattern or fnmatch.fnmatchcase(f"{name}.service", pattern)
    ]


async def journalctl(units: Mapping[str, Unit], ctx: ShellContext, argv: list[str]) -> int:
    """Print the log of the current boot, which is the only one that a node keeps."""
    args = JOURNALCTL.parse(_join_boot_offsets(argv))
    lines, output, now = _check(args), args.value("o", "short"), ctx.clock.time()
    since = [-math.inf, *(parse_time(text, now) for text in args.values("S"))][-1]
    until = [math.inf, *(parse_time(text, now) for text in args.values("U"))][-1]
    if since > until:
        raise OptionError("--since= must be before --until=.")
    sources = args.values("t")
    named = dict.fromkeys(
        unit
        for name in args.values("u")
        for unit in matching(units, name) or [find_unit(units, name, 1)]
    )
    journals = [unit.journal for unit in named or (() if "k" in args else units.values())]
    kernel, seen = ctx.kernel.log, [0] * (len(journals) + 1)
    booted_at = ctx.clock.time() - (ctx.kernel.clock() - kernel.booted_at)

    def unread() -> list[Entry]:
        found = [
            entry for at, journal in enumerate(journals) for entry in journal.entries(seen[at])
        ]
        records = [] if named else kernel.records(seen[-1])
        found += [Entry(booted_at + each.uptime_s, "kernel", each.text) for each in records]
        seen[:] = [*(journal.written for journal in journals), kernel.written]
        found = [each for each in found if not sources or each.source.partition("[")[0] in sources]
        return sorted((each for each in found if since <= each.time <= until), key=lambda e: e.time)

    entries = unread() if lines is None else last(unread(), lines)
    ctx.out(format_entries(ctx, reversed(entries) if "r" in args else entries, output))
    if "f" not in args:
        if not entries and output != "cat" and "q" not in args:
            ctx.out("-- No entries --\n")
        return 0
    written = asyncio.Event()
    watched = [kernel.watchers, *(journal.watchers for journal in journals)]
    for watchers in watched:
        watchers.append(written.set)
    try:
        while True:
            await ctx.stdout.drain()
            await written.wait()
            written.clear()
            ctx.out(format_entries(ctx, unread(), output))
    finally:
        for watchers in watched:
            watchers.remove(written.set)


def _check(args: Arguments) -> int | None:
    """Validate journalctl's arguments, and return the number of lines to show; None is all."""
    if args.operands:
        raise not_emulated(f"the match '{args.operands[0]}'")
    for output in args.values("o"):
        if output not in _STAMPS:
            raise not_emulated(f"the output format '{output}'")
    for boot in args.values("b"):
        if boot not in ("", "0", "-0", "+0", "1", "+1", "all"):
            raise OptionError(f"no boot '{boot}' in the journal: only the current one is kept")
    for pair in ("ku", "fr"):
        if {*pair} <= args.flags:
            raise OptionError(f"-{pair[0]} and -{pair[1]} cannot be combined")
    if "n" in args:
        return None if args.value("n") == "all" else args.number("n", 0)
    return END_LINES if "e" in args else TAIL_LINES if "f" in args and "S" not in args else None


def last(entries: list[Entry], count: int) -> list[Entry]:
    """Return the newest entries."""
    return entries[max(0, len(entries) - count) :]


def utc(time: float) -> datetime.datetime:
    """Convert seconds since the epoch; nodes use UTC."""
    return datetime.datetime.fromtimestamp(time, datetime.UTC)


def format_entries(ctx: ShellContext, entries: Iterable[Entry], output: str = "short") -> str:
    """Return the lines of an output format."""
    stamp = _STAMPS[output]
    lines = []
    for time, source, text, _ in entries:
        prefix = f"{utc(time):{stamp}} {ctx.hostname} {source}: " if stamp else ""
        # As in systemd, further lines are indented, so that they cannot pass for entries.
        lines.append(prefix + text.replace("\n", "\n" + " " * len(prefix)) + "\n")
    return "".join(lines)


def parse_time(text: str, now: float) -> float:
    """Parse the value of --since or --until, in UTC; raises OptionError."""
    midnight, word = now - now % _DAY_S, text.strip().removesuffix(" UTC")
    if word == "now":
        return now
    if word in _DAYS:
        return midnight + _DAYS[word] * _DAY_S
    with contextlib.suppress(ValueError):
        if word.startswith("@"):
            return _span(word[1:])
        if word.endswith(" ago"):
            return now - _span(word.removesuffix(" ago"))
        if word.startswith(("-", "+")):
            return now + _span(word[1:]) * (-1 if word[0] == "-" else 1)
        if ":" in word and "-" not in word:
            word = f"{utc(now):%Y-%m-%d} {word}"
        if "-" in word:
            found = datetime.datetime.fromisoformat(word)
            return found.replace(tzinfo=found.tzinfo or datetime.UTC).timestamp()
    raise OptionError(f"Failed to parse timestamp: {text}")


def _span(text: str) -> float:
    """Parse a duration such as ``1h 30min``; raises ValueError."""
    parts = _SPAN.findall(text)
    if not parts or _SPAN.sub("", text) or any(name and name not in _SECONDS for _, name in parts):
        raise ValueError(text)
    return sum(float(count) * _SECONDS[name or "s"] for count, name in parts)


def _join_boot_offsets(argv: list[str]) -> list[str]:
    """Attach the number after -b, which journalctl accepts as a separate word too."""
    words: list[str] = []
    for word in argv:
        if words[-1:] in (["-b"], ["--boot"]) and _OFFSET.fullmatch(word):
            words[-1] = f"--boot={word}"
        else:
            words.append(word)
    return words
