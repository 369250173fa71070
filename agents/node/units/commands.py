"""systemctl and journalctl, for the daemons of a node."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final

from podwire.agents.node.units.journalctl import (
    TAIL_LINES,
    find_unit,
    format_entries,
    journalctl,
    last,
    matching,
    utc,
)
from podwire.emulator.base.text.tables import aligned
from podwire.emulator.net.faults import CRASH, HANG, STOP, ProcessFault
from podwire.emulator.userland.shell.context import Command
from podwire.emulator.userland.shell.options import OptionError, Syntax, not_emulated

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from podwire.agents.node_base.unit import Unit
    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.emulator.userland.shell.options import Arguments

    # Ends a daemon's faults of the given kinds, and adds one if it is given.
    ChangeFaults = Callable[[str, tuple[str, ...], ProcessFault | None], Awaitable[None]]

SYSTEMCTL: Final = Syntax(
    "q|quiet l|full n|lines= a|all type|t= state= failed now no-legend plain no-pager",
    missing="p|property P value f|force o|output H|host M|machine s|signal user system no-block "
    "wait runtime r|recursive h",
)
_VERBS: Final = (
    *("status", "is-active", "is-failed", "is-enabled", "list-units"),
    *("start", "stop", "restart", "enable", "daemon-reload"),
)
# Options that only one verb implements.
_ONLY_FOR: Final = {**dict.fromkeys(("type", "state", "failed"), "list-units"), "now": "enable"}
_COLUMNS: Final = ("UNIT", "LOAD", "ACTIVE", "SUB", "DESCRIPTION")
_SUBSTATES: Final = {"active": "running", "inactive": "dead", "failed": "failed"}
_MARKS: Final = {"active": "●", "inactive": "○", "failed": "\N{MULTIPLICATION SIGN}"}
_NOT_FOUND: Final = "not-found"
# Exit codes of init scripts (LSB), which systemctl uses.
NOT_RUNNING: Final = 3
UNKNOWN_STATUS: Final = 4
NOT_INSTALLED: Final = 5


def unit_commands(units: Mapping[str, Unit], change: ChangeFaults) -> dict[str, Command]:
    """Return the commands of a node that has these daemons."""
    return {
        "systemctl": Command(
            functools.partial(_systemctl, units, change),
            usage=f"systemctl [-q] [-n LINES] {'|'.join(_VERBS)} [UNIT]...",
            interruptible=True,
        ),
        "journalctl": Command(
            functools.partial(journalctl, units),
            usage="journalctl [-u UNIT]... [-k] [-n LINES] [-f] [-r] [-S|-U TIME] [-o FORMAT]",
            interruptible=True,
        ),
    }


async def _systemctl(
    units: Mapping[str, Unit], change: ChangeFaults, ctx: ShellContext, argv: list[str]
) -> int:
    args = SYSTEMCTL.parse(argv)
    verb, *names = args.operands or ["list-units"]
    if verb not in _VERBS:
        raise OptionError(f"'{verb}' is not emulated (available: {', '.join(_VERBS)})")
    for option, only in _ONLY_FOR.items():
        if option in args and verb != only:
            raise not_emulated(f"--{option} with '{verb}'")
    lines = args.number("n", TAIL_LINES)
    if verb == "list-units":
        ctx.out(_list(units, names, args))
        return 0
    if verb == "daemon-reload":  # the units have no files that could have changed
        if names:
            raise OptionError("Too many arguments.")
        return 0
    if not names:
        raise OptionError(f"{verb} needs a unit (available: {', '.join(units) or 'none'})")
    if verb.startswith("is-"):
        states = _query(units, verb, names, ctx)
        shown = {} if verb == "is-enabled" else {_NOT_FOUND: "inactive"}
        if "q" not in args:
            ctx.out("".join(f"{shown.get(state, state)}\n" for state in states))
        if verb.removeprefix("is-") in states:
            return 0
        return UNKNOWN_STATUS if _NOT_FOUND in states else 1 if verb == "is-failed" else NOT_RUNNING
    named = [
        unit
        for name in names
        for unit in matching(units, name)
        or [find_unit(units, name, UNKNOWN_STATUS if verb == "status" else NOT_INSTALLED)]
    ]
    if verb == "status":
        ctx.out("\n".join(_status(ctx, unit, lines) for unit in named))
        return 0 if all(unit.state == "active" for unit in named) else NOT_RUNNING
    # Every unit is enabled: it starts at boot.
    for unit in named if verb != "enable" or "now" in args else ():
        before = unit.state
        await _control(unit, verb, change)
        _record(ctx, unit, verb, before)
    return 0


def _query(units: Mapping[str, Unit], verb: str, names: list[str], ctx: ShellContext) -> list[str]:
    """Return the answers of an ``is-`` verb; a unit that does not exist has one too."""
    states = []
    for name in names:
        try:
            found = matching(units, name) or [find_unit(units, name, UNKNOWN_STATUS)]
        except OptionError as error:
            ctx.err(f"systemctl: {error}\n")
            states.append(_NOT_FOUND)
        else:
            states += ["enabled" if verb == "is-enabled" else unit.state for unit in found]
    return states


def _list(units: Mapping[str, Unit], patterns: list[str], args: Arguments) -> str:
    """Return the table of ``list-units``, which omits inactive units by default."""
    for kind in args.values("type"):
        if kind != "service":
            raise not_emulated(f"the unit type '{kind}'")
    wanted = {state for text in args.values("state") for state in text.split(",")}
    wanted |= {"failed"} & args.flags
    if unknown := wanted - {"loaded", *_SUBSTATES, *_SUBSTATES.values()}:
        raise not_emulated(f"the state '{min(unknown)}'")
    wanted = wanted or ({"loaded"} if "a" in args else {"active", "failed"})
    named = {unit.name for pattern in patterns or ["*"] for unit in matching(units, pattern)}
    rows = [
        (f"{name}.service", "loaded", units[name].state, _SUBSTATES[units[name].state], name)
        for name in sorted(named)
    ]
    rows = [row for row in rows if not wanted.isdisjoint(row[1:4])]
    has_legend = args.flags.isdisjoint(("no-legend", "q"))
    table = [_COLUMNS, *rows] if has_legend else rows
    text = ""
    for row, line in zip(table, aligned(table, gap=1), strict=True):
        mark = "" if "plain" in args else "● " if row[2] == "failed" else "  "
        text += f"{mark}{line}\n"
    return f"{text}\n{len(rows)} loaded units listed.\n" if has_legend else text


async def _control(unit: Unit, verb: str, change: ChangeFaults) -> None:
    """A stopped unit is a fault of the cluster, so ``podwire status`` and ``heal`` know it."""
    if unit.failure and verb != "stop":
        unit.set_failure("")
    elif unit.state != "active" and not unit.failure:
        if verb != "stop":
            await change(unit.name, (CRASH, STOP, HANG), None)
    elif verb == "stop":
        await change(unit.name, (HANG,), ProcessFault(STOP, program=unit.name))
    elif verb == "restart":
        unit.restart()
        if not unit.gate.is_open:
            await change(unit.name, (HANG,), None)


def _record(ctx: ShellContext, unit: Unit, verb: str, before: str) -> None:
    """Add a command to the journal of changes, unless the unit was as requested."""
    from podwire.emulator.userland.shell.changes.requests import Request, record_requests

    name = unit.name
    if verb == "stop" and before == "active":
        undo = ("systemctl", "start", name)
        request = Request(name, name, before, "inactive", undo, lambda: unit.state != "active")
    elif verb != "stop" and before != "active":
        undo = ("systemctl", "stop", name)
        request = Request(name, name, before, "active", undo, lambda: unit.state == "active")
    elif verb == "restart":
        request = Request(name, name, before, "restarted", lasts=lambda: False)
    else:
        return
    record_requests(ctx, ("systemctl", "start" if verb == "enable" else verb, name), [request])


def _status(ctx: ShellContext, unit: Unit, lines: int) -> str:
    state, age_s = unit.state, int(ctx.clock.time() - unit.since)
    parts = ((age_s // 3600, "h"), (age_s // 60 % 60, "min"), (age_s % 60, "s"))
    age = " ".join([f"{count}{name}" for count, name in parts if count][:2]) or "0s"
    since = f"{utc(unit.since):%a %Y-%m-%d %H:%M:%S} UTC; {age} ago"
    result = "exit-code" if unit.failure else "signal"
    detail = f"Result: {result}" if state == "failed" else _SUBSTATES[state]
    log = format_entries(ctx, last(unit.journal.entries(), lines))
    return (
        f"{_MARKS[state]} {unit.name}.service\n"
        "     Loaded: loaded\n"
        f"     Active: {state} ({detail}) since {since}\n"
    ) + (f"\n{log}" if log else "")
