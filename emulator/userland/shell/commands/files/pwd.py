"""pwd."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax

# There are no links, so both paths are the same.
_SYNTAX: Final = Syntax(inert="L|logical P|physical", most=0)


async def pwd(ctx: ShellContext, argv: list[str]) -> int:
    """Print the working directory."""
    _SYNTAX.parse(argv)
    ctx.out(f"{ctx.cwd}\n")
    return 0


COMMAND: Final = Command(pwd, usage="pwd")
