"""less and more: print the entire text without paging, since the user's terminal scrolls."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.input import read_input
from podwire.emulator.userland.shell.options import Syntax

# These options only concern paging and searching.
_SYNTAX: Final = Syntax(
    inert="a c d E e F f G g I i J K M m n Q q R r S u w X no-init quit-if-one-screen "
    "RAW-CONTROL-CHARS|raw-control-chars chop-long-lines ignore-case",
    warned="N p= s x=",
)


async def more(ctx: ShellContext, argv: list[str]) -> int:
    """Print the files."""
    names = [word for word in _SYNTAX.parse(argv, ctx.err).operands if word != "+G"]
    async for data in read_input(ctx, names, argv[0]):
        ctx.stdout.write(data)
        await ctx.stdout.drain()
    return ctx.status


COMMAND: Final = Command(more, usage="less [FILE]...", interruptible=True)
