"""whoami."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax
from podwire.emulator.userland.shell.prompt import user_of
from podwire.emulator.userland.shell.users import names

_SYNTAX: Final = Syntax(most=0)


async def whoami(ctx: ShellContext, argv: list[str]) -> int:
    """Print the user's name."""
    _SYNTAX.parse(argv)
    if ctx.uid and (user := names(ctx, "/etc/passwd").get(ctx.uid)):
        ctx.out(f"{user}\n")
        return 0
    if ctx.uid:
        name = "unknown uid" if ctx.style == "busybox" else "cannot find name for user ID"
        ctx.err(f"whoami: {name} {ctx.uid}\n")
        return 1
    ctx.out(f"{user_of(ctx)}\n")
    return 0


COMMAND: Final = Command(whoami, usage="whoami")
