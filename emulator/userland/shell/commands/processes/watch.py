"""watch."""

from __future__ import annotations

import asyncio
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext, parse_seconds
from podwire.emulator.userland.shell.options import OptionError, Syntax
from podwire.emulator.userland.shell.run import run_command

_CLEAR: Final = "\x1b[H\x1b[J"
_SYNTAX: Final = Syntax(
    "n|interval= t|no-title c|color",
    missing="b d e g p w x beep chgexit differences errexit exec precise",
    in_order=True,
)


async def watch(ctx: ShellContext, argv: list[str]) -> int:
    """Run a command of the shell every two seconds, and show its output on an empty screen."""
    args = _SYNTAX.parse(argv)
    words, has_title = args.operands, "t" not in args
    interval = parse_seconds(args.value("n", "2"))
    if interval is None:
        raise OptionError("invalid interval")
    # As in the real program.
    seconds = max(interval, 0.1)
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
