"""less and more: print the entire text without paging, since the user's terminal scrolls."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.input import read_input
from podwire.emulator.userland.shell.options import Syntax

# These options only concern paging and searching.
_SYNTAX: Final = Syntax("E F R r S X i", missing="a c d e f G g I J K M m N n p q s u w x")


async def more(ctx: ShellContext, argv: list[str]) -> int:
    """Print the files."""
    names = [word for word in _SYNTAX.parse(argv).operands if word != "+G"]
    async for data in read_input(ctx, names, argv[0]):
        ctx.stdout.write(data)
        await ctx.stdout.drain()
    return ctx.status


COMMAND: Final = Command(more, usage="less [FILE]...", interruptible=True)
