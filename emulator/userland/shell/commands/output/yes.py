"""yes."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext

# Lines written at a time.
_BLOCK: Final = 500


async def yes(ctx: ShellContext, argv: list[str]) -> int:
    """Print a line until the reader or the user has enough."""
    lines = f"{' '.join(argv[1:]) or 'y'}\n" * _BLOCK
    while True:
        ctx.out(lines)
        await ctx.stdout.drain()


COMMAND: Final = Command(yes, usage="yes [WORD]...", interruptible=True)
