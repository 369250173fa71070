"""printenv."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.commands.system.env import print_environment
from podwire.emulator.userland.shell.context import Command, ShellContext


async def printenv(ctx: ShellContext, argv: list[str]) -> int:
    """Print one variable or all; returns 1 if the variable is not set."""
    if len(argv) < 2:
        print_environment(ctx)
    elif argv[1] in ctx.env:
        ctx.out(f"{ctx.env[argv[1]]}\n")
    else:
        return 1
    return 0


COMMAND: Final = Command(printenv, usage="printenv [NAME]")
