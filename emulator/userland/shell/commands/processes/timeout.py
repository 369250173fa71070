"""timeout: runs a command with a time limit."""

from __future__ import annotations

import asyncio
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext, parse_seconds
from podwire.emulator.userland.shell.run import run_command


async def timeout(ctx: ShellContext, argv: list[str]) -> int:
    """Run a command; returns 124 (busybox: 143) if it exceeds the limit."""
    words = [word for word in argv[1:] if word != "-t"]
    seconds = parse_seconds(words[0].rstrip("s")) if words else None
    if seconds is None:
        ctx.err("timeout: invalid time interval\n")
        return 125
    try:
        async with asyncio.timeout(seconds):
            return await run_command(ctx, words[1:])
    except TimeoutError:
        return 143 if ctx.style == "busybox" else 124


COMMAND: Final = Command(timeout, usage="timeout [-t] SECONDS COMMAND [ARGUMENT]...")
