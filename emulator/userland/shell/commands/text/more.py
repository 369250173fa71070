"""less and more: print the entire text without paging, since the user's terminal scrolls."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.input import read_input


async def more(ctx: ShellContext, argv: list[str]) -> int:
    """Print the files."""
    names = [word for word in argv[1:] if not word.startswith(("-", "+")) or word == "-"]
    async for data in read_input(ctx, names, argv[0]):
        ctx.stdout.write(data)
        await ctx.stdout.drain()
    return ctx.status


COMMAND: Final = Command(more, usage="less [FILE]...", interruptible=True)
