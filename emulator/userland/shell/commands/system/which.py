"""which."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax
from podwire.emulator.userland.shell.run import path_of

# A command has only one path (-a).
_SYNTAX: Final = Syntax("a", missing="s")


async def which(ctx: ShellContext, argv: list[str]) -> int:
    """Print the path of each command; returns 1 if one does not exist."""
    status = 0
    for word in _SYNTAX.parse(argv).operands:
        path = path_of(ctx, word)
        if path is None:
            status = 1
        else:
            ctx.out(f"{path}\n")
    return status


COMMAND: Final = Command(which, usage="which NAME...")
