"""command: runs a command, or reports how its name resolves."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.language.builtins import BUILTINS
from podwire.emulator.userland.shell.options import Syntax
from podwire.emulator.userland.shell.run import EXIT_NOT_FOUND, path_of, run_command

_SYNTAX: Final = Syntax("p v V", in_order=True, status=2)


async def command(ctx: ShellContext, argv: list[str]) -> int:
    """Run the command; with -v or -V, print where it is, and return 127 if there is none."""
    args = _SYNTAX.parse(argv)
    flags, words = args.flags, args.operands
    if not flags & {"v", "V"}:
        return await run_command(ctx, words)
    status = 0
    for word in words:
        found = word if word in BUILTINS else path_of(ctx, word)
        if found is None:
            status = EXIT_NOT_FOUND
        if "V" not in flags:
            ctx.out(f"{found}\n" if found else "")
        elif word in BUILTINS:
            ctx.out(f"{word} is a shell builtin\n")
        else:
            ctx.out(f"{word} is {found}\n" if found else f"{word}: not found\n")
    return status


COMMAND: Final = Command(command, usage="command [-pvV] COMMAND [ARGUMENT]...")
