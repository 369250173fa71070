"""pwd."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext


async def pwd(ctx: ShellContext, argv: list[str]) -> int:
    """Print the working directory."""
    ctx.out(f"{ctx.cwd}\n")
    return 0


COMMAND: Final = Command(pwd, usage="pwd")
