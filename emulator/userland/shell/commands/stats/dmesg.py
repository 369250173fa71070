"""dmesg, of util-linux."""

from __future__ import annotations

import asyncio
import datetime
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import OptionError, Syntax

if TYPE_CHECKING:
    from podwire.emulator.net.stack.kernel_log import LogRecord

_LEVELS: Final = ("emerg", "alert", "crit", "err", "warn", "notice", "info", "debug")
SYNTAX: Final = Syntax(
    "T|ctime t|notime w|follow W|follow-new c|read-clear C|clear l|level= k|kernel x|decode",
    missing="D|console-off E|console-on F|file f|facility H|human J|json L|color n|console-level "
    "P|nopager p|force-prefix r|raw noescape S|syslog s|buffer-size u|userspace d|show-delta "
    "e|reltime time-format since until h V",
    most=0,
)


async def dmesg(ctx: ShellContext, argv: list[str]) -> int:
    """Print, follow or clear the kernel log."""
    args = SYNTAX.parse(argv)
    flags, log = args.flags, ctx.kernel.log
    levels = [level for text in args.values("l") for level in text.split(",")] or list(_LEVELS)
    for level in levels:
        if level not in _LEVELS:
            raise OptionError(f"unknown level '{level}'")
    if {"c", "C"} <= flags:
        raise OptionError("mutually exclusive arguments: --clear --read-clear")

    def show(records: list[LogRecord]) -> None:
        ctx.out("".join(_line(ctx, r, flags) for r in records if _LEVELS[r.level] in levels))

    if not flags & {"C", "W"}:
        show(log.records())
    if flags & {"c", "C"}:
        log.clear()
    if "C" in flags or not flags & {"w", "W"}:
        return 0
    written = asyncio.Event()
    log.watchers.append(written.set)
    try:
        while True:
            shown = log.written
            await ctx.stdout.drain()
            await written.wait()
            written.clear()
            show(log.records(shown))
    finally:
        log.watchers.remove(written.set)


def _line(ctx: ShellContext, record: LogRecord, flags: set[str]) -> str:
    prefix = f"kern  :{_LEVELS[record.level]:<6}: " if "x" in flags else ""
    if "t" in flags:
        return f"{prefix}{record.text}\n"
    stamp = f"{record.uptime_s:12.6f}"
    if "T" in flags:
        age_s = ctx.kernel.clock() - ctx.kernel.log.booted_at - record.uptime_s
        stamp = datetime.datetime.fromtimestamp(ctx.clock.time() - age_s, datetime.UTC).ctime()
    return f"{prefix}[{stamp}] {record.text}\n"


COMMAND: Final = Command(
    dmesg, usage="dmesg [-TtwWcCkx] [-l LEVELS]", in_images=(), interruptible=True
)
