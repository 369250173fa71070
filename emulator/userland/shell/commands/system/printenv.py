"""printenv."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.commands.system.env import print_environment
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax

_SYNTAX: Final = Syntax(missing="0 null", status=2)


async def printenv(ctx: ShellContext, argv: list[str]) -> int:
    """Print some variables or all; returns 1 if one is not set."""
    names = _SYNTAX.parse(argv).operands
    if not names:
        print_environment(ctx)
    ctx.out("".join(f"{ctx.env[name]}\n" for name in names if name in ctx.env))
    return int(any(name not in ctx.env for name in names))


COMMAND: Final = Command(printenv, usage="printenv [NAME]...")
