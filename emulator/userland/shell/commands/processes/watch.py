"""watch."""

from __future__ import annotations

import asyncio
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext, parse_seconds
from podwire.emulator.userland.shell.run import run_command

_CLEAR: Final = "\x1b[H\x1b[J"


async def watch(ctx: ShellContext, argv: list[str]) -> int:
    """Run a command of the shell every two seconds, and show its output on an empty screen."""
    words = list(argv[1:])
    seconds, has_title = 2.0, True
    while words and words[0].startswith("-") and words[0] != "--":
        word = words.pop(0)
        if word.startswith("-n"):
            interval = parse_seconds(word[2:] or (words.pop(0) if words else ""))
            if interval is None:
                ctx.err("watch: invalid interval\n")
                return 1
            # As in the real program.
            seconds = max(interval, 0.1)
        has_title = has_title and word != "-t"
    if words[:1] == ["--"]:
        del words[0]
    if not words:
        ctx.err("Usage: watch [-n SECONDS] [-t] COMMAND...\n")
        return 1
    command = " ".join(words)
    while True:
        title = f"Every {seconds:.1f}s: {command}\n\n" if has_title else ""
        ctx.out(_CLEAR + title)
        await run_command(ctx, ["sh", "-c", command])
        await ctx.stdout.drain()
        await asyncio.sleep(seconds)


COMMAND: Final = Command(
    watch, usage="watch [-n SECONDS] [-t] COMMAND [ARGUMENT]...", interruptible=True
)
