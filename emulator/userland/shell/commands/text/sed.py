"""sed."""

from __future__ import annotations

from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax, not_emulated

# Output is never buffered (-u).
_SYNTAX: Final = Syntax(
    "n|quiet|silent E|r|regexp-extended e|expression= f|file= i|in-place=? s|separate",
    inert="u|unbuffered follow-symlinks",
    missing="l z debug line-length null-data posix sandbox",
)


async def sed(ctx: ShellContext, argv: list[str]) -> int:
    """Edit files or standard input line by line; -i changes the files."""
    from podwire.emulator.userland.shell.sed.parse import parse
    from podwire.emulator.userland.shell.sed.run import Editor

    args = _SYNTAX.parse(argv)
    flags, names, suffix = args.flags, args.operands, args.value("i", "")
    scripts: list[str] = []
    for letter, value in args.options:
        if letter == "e":
            scripts.append(value.removesuffix("\n"))
        elif letter == "f":
            script = ctx.files.read(ctx.path(value)).decode("utf-8", "surrogateescape")
            scripts.append(script.removesuffix("\n"))
    if not scripts:
        if not names:
            ctx.err(COMMAND.usage)
            return 1
        scripts.append(names.pop(0))
    try:
        commands = parse("\n".join(scripts), extended="E" in flags)
        editor = Editor(ctx, commands, is_quiet="n" in flags)
        if "i" in flags:
            return await editor.edit_files(names, suffix)
        if "s" in flags and names[1:]:
            raise not_emulated("-s with several files")
        return await editor.edit_input(names)
    except UsageError as error:
        ctx.err(f"sed: {error}\n")
        return 1


COMMAND: Final = Command(
    sed,
    usage="Usage: sed [-i[SUFFIX]nE] [-f FILE]... [-e SCRIPT]... [SCRIPT] [FILE]...\n",
    interruptible=True,
)
