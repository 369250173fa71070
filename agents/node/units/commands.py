"""systemctl and journalctl, for the daemons of a node."""

from __future__ import annotations

import asyncio
import datetime
import functools
from typing import TYPE_CHECKING, Final

from podwire.agents.node.units.journal import Entry
from podwire.emulator.net.faults import CRASH, HANG, ProcessFault
from podwire.emulator.userland.shell.context import Command
from podwire.emulator.userland.shell.options import OptionError, Syntax, not_emulated

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Mapping

    from podwire.agents.node.units.unit import Unit
    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.emulator.userland.shell.options import Arguments

    # Ends a daemon's faults of the given kinds, and adds one if it is given.
    ChangeFaults = Callable[[str, tuple[str, ...], ProcessFault | None], Awaitable[None]]

SYSTEMCTL: Final = Syntax(
    "q|quiet l|full n|lines= no-pager",
    missing="a|all t|type state failed p|property P value now f|force o|output H|host M|machine "
    "s|signal user system no-block no-legend plain wait runtime r|recursive h",
)
JOURNALCTL: Final = Syntax(
    "u|unit= n|lines= f|follow k|dmesg r|reverse o|output= q|quiet l|full e|pager-end x|catalog "
    "utc no-pager",
    missing="S|since U|until b|boot p|priority g|grep t|identifier a|all m|merge c|cursor "
    "D|directory F|field M|machine N|fields list-boots disk-usage vacuum-size vacuum-time rotate "
    "flush user system no-tail no-hostname h",
)
_VERBS: Final = ("status", "is-active", "start", "stop", "restart")
_SUBSTATES: Final = {"active": "running", "inactive": "dead", "failed": "Result: signal"}
_MARKS: Final = {"active": "●", "inactive": "○", "failed": "\N{MULTIPLICATION SIGN}"}
# Exit codes of init scripts (LSB), which systemctl uses.
NOT_RUNNING: Final = 3
UNKNOWN_STATUS: Final = 4
NOT_INSTALLED: Final = 5
# The default of -n for ``systemctl status`` and ``journalctl -f``.
TAIL_LINES: Final = 10
# The lines that ``journalctl -e`` shows.
END_LINES: Final = 1000


def unit_commands(units: Mapping[str, Unit], change: ChangeFaults) -> dict[str, Command]:
    """Return the commands of a node that has these daemons."""
    return {
        "systemctl": Command(
            functools.partial(_systemctl, units, change),
            usage=f"systemctl [-q] [-n LINES] {'|'.join(_VERBS)} UNIT...",
            interruptible=True,
        ),
        "journalctl": Command(
            functools.partial(_journalctl, units),
            usage="journalctl [-u UNIT]... [-k] [-n LINES] [-f] [-r] [-o short|cat]",
            interruptible=True,
        ),
    }


def _find(units: Mapping[str, Unit], word: str, status: int) -> Unit:
    name = word.removesuffix(".service")
    if name not in units:
        known = ", ".join(units) or "none"
        raise OptionError(f"Unit {name}.service could not be found (available: {known})", status)
    return units[name]


async def _systemctl(
    units: Mapping[str, Unit], change: ChangeFaults, ctx: ShellContext, argv: list[str]
) -> int:
    args = SYSTEMCTL.parse(argv)
    verb, *names = args.operands or ["list-units"]
    if verb not in _VERBS:
        raise OptionError(f"'{verb}' is not emulated (available: {', '.join(_VERBS)})")
    if not names:
        raise OptionError(f"{verb} needs a unit (available: {', '.join(units) or 'none'})")
    lines = args.number("n", TAIL_LINES)
    is_query = verb in ("status", "is-active")
    named = [_find(units, name, UNKNOWN_STATUS if is_query else NOT_INSTALLED) for name in names]
    active = [unit.state == "active" for unit in named]
    if verb == "status":
        ctx.out("\n".join(_status(ctx, unit, lines) for unit in named))
        return 0 if all(active) else NOT_RUNNING
    if verb == "is-active":
        if "q" not in args:
            ctx.out("".join(f"{unit.state}\n" for unit in named))
        return 0 if any(active) else NOT_RUNNING
    for unit in named:
        await _control(unit, verb, change)
    return 0


async def _control(unit: Unit, verb: str, change: ChangeFaults) -> None:
    """A stopped unit is a fault of the cluster, so ``podwire status`` and ``heal`` know it."""
    if unit.state != "active":
        if verb != "stop":
            await change(unit.name, (CRASH, HANG), None)
    elif verb == "stop":
        unit.is_stopped = True
        try:
            await change(unit.name, (HANG,), ProcessFault(CRASH, program=unit.name))
        finally:
            unit.is_stopped = unit.is_stopped and unit.gate.is_dead
    elif verb == "restart":
        unit.restart()
        if not unit.gate.is_open:
            await change(unit.name, (HANG,), None)


def _status(ctx: ShellContext, unit: Unit, lines: int) -> str:
    state, age_s = unit.state, int(ctx.clock.time() - unit.since)
    parts = ((age_s // 3600, "h"), (age_s // 60 % 60, "min"), (age_s % 60, "s"))
    age = " ".join([f"{count}{name}" for count, name in parts if count][:2]) or "0s"
    since = f"{_utc(unit.since):%a %Y-%m-%d %H:%M:%S} UTC; {age} ago"
    log = _text(ctx, _last(unit.journal.entries(), lines))
    return (
        f"{_MARKS[state]} {unit.name}.service\n"
        "     Loaded: loaded\n"
        f"     Active: {state} ({_SUBSTATES[state]}) since {since}\n"
    ) + (f"\n{log}" if log else "")


async def _journalctl(units: Mapping[str, Unit], ctx: ShellContext, argv: list[str]) -> int:
    args = JOURNALCTL.parse(argv)
    lines = _check(args)
    named = dict.fromkeys(_find(units, name, 1) for name in args.values("u"))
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
        return sorted(found, key=lambda entry: entry.time)

    is_bare = args.value("o") == "cat"
    entries = unread() if lines is None else _last(unread(), lines)
    ctx.out(_text(ctx, reversed(entries) if "r" in args else entries, is_bare=is_bare))
    if "f" not in args:
        if not entries and not is_bare and "q" not in args:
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
            ctx.out(_text(ctx, unread(), is_bare=is_bare))
    finally:
        for watchers in watched:
            watchers.remove(written.set)


def _check(args: Arguments) -> int | None:
    """Validate journalctl's arguments, and return the number of lines to show; None is all."""
    if args.operands:
        raise not_emulated(f"the match '{args.operands[0]}'")
    for output in args.values("o"):
        if output not in ("short", "cat"):
            raise not_emulated(f"the output format '{output}'")
    for pair in ("ku", "fr"):
        if {*pair} <= args.flags:
            raise OptionError(f"-{pair[0]} and -{pair[1]} cannot be combined")
    if "n" in args:
        return None if args.value("n") == "all" else args.number("n", 0)
    return END_LINES if "e" in args else TAIL_LINES if "f" in args else None


def _last(entries: list[Entry], count: int) -> list[Entry]:
    return entries[max(0, len(entries) - count) :]


def _utc(time: float) -> datetime.datetime:
    return datetime.datetime.fromtimestamp(time, datetime.UTC)


def _text(ctx: ShellContext, entries: Iterable[Entry], *, is_bare: bool = False) -> str:
    return "".join(
        f"{text}\n" if is_bare else f"{_utc(time):%b %d %H:%M:%S} {ctx.hostname} {source}: {text}\n"
        for time, source, text in entries
    )
