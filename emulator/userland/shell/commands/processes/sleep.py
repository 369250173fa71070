"""sleep, also ``sleep infinity``."""

from __future__ import annotations

import re
from typing import Final

from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.userland.shell.context import Command, ShellContext

# The suffixes of both coreutils and busybox.
_UNITS = {"": 1, "s": 1, "m": 60, "h": 3600, "d": 86400}


def parse_interval(word: str) -> float | None:
    """Return the seconds of ``5``, ``0.5m`` or ``infinity``, or None for any other word."""
    if word in ("infinity", "inf"):
        return float("inf")
    match = re.fullmatch(r"(\d+(?:\.\d*)?|\.\d+)([smhd]?)", word)
    return None if match is None else float(match[1]) * _UNITS[match[2]]


async def sleep(ctx: ShellContext, argv: list[str]) -> int:
    """Wait; returns 130 if SIGINT comes first."""
    if len(argv) < 2:
        ctx.err("sleep: missing operand\n")
        return 1
    total = 0.0
    for word in argv[1:]:
        seconds = parse_interval(word)
        if seconds is None:
            ctx.err(f"sleep: invalid time interval ‘{word}’\n")
            return 1
        total += seconds
    await ctx.stdout.drain()
    if not await wait_for_event(ctx.interrupt, None if total == float("inf") else total):
        return 0
    return 130


COMMAND: Final = Command(sleep, usage="sleep N[smhd]...")
