"""awk."""

from __future__ import annotations

from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.options import Syntax

_SYNTAX: Final = Syntax("F= v= f= e=", missing="b c E i l M W posix", in_order=True)


async def awk(ctx: ShellContext, argv: list[str]) -> int:
    """Run a program on files or standard input."""
    from podwire.emulator.userland.shell.awk.parse import parse
    from podwire.emulator.userland.shell.awk.run import Machine

    args = _SYNTAX.parse(argv)
    words = args.operands
    variables: list[str] = []
    programs: list[str] = []
    for letter, value in args.options:
        if letter == "F":
            variables.append(f"FS={value}")
        elif letter == "v":
            variables.append(value)
        elif letter == "e":
            programs.append(value)
        else:
            try:
                programs.append(ctx.files.read(ctx.path(value)).decode("utf-8", "replace"))
            except OSError as error:
                ctx.err(f"awk: {value}: {os_error_text(error)}\n")
                return 1
    if not programs:
        if not words:
            ctx.err(COMMAND.usage)
            return 1
        programs.append(words.pop(0))
    try:
        machine = Machine(ctx, parse("\n".join(programs)), words)
        for variable in variables:
            name, _, value = variable.partition("=")
            machine.assign_text(name, value)
        return await machine.run()
    except UsageError as error:
        ctx.err(f"awk: {error}\n")
        return 2 if ctx.style == "gnu" else 1


COMMAND: Final = Command(
    awk,
    usage="Usage: awk [-F SEPARATOR] [-v NAME=VALUE] [-f FILE|PROGRAM] [FILE]...\n",
    interruptible=True,
)
