"""paste."""

from __future__ import annotations

from itertools import zip_longest
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.input import all_lines
from podwire.emulator.userland.shell.options import Syntax

_SYNTAX: Final = Syntax("d|delimiters= s|serial", missing="z zero-terminated")


async def paste(ctx: ShellContext, argv: list[str]) -> int:
    """Join the lines of files side by side, or with -s those of each file in one line."""
    args = _SYNTAX.parse(argv)
    names, is_serial = args.operands, "s" in args
    separators = args.value("d", "\t").replace("\\t", "\t").replace("\\n", "\n") or "\0"
    if not is_serial and names.count("-") > 1:
        # ``paste - -`` puts the lines of standard input in columns.
        lines = await all_lines(ctx, (), "paste")
        columns = [lines[at :: len(names)] for at in range(len(names))]
    else:
        columns = [await all_lines(ctx, [name], "paste") for name in names or ["-"]]
    rows = columns if is_serial else list(zip_longest(*columns, fillvalue=""))
    for row in rows:
        text = "".join(
            (separators[(at - 1) % len(separators)] if at else "") + each
            for at, each in enumerate(row)
        )
        ctx.out(text.replace("\0", "") + "\n")
    return ctx.status


COMMAND: Final = Command(paste, usage="paste [-s] [-d SEPARATORS] [FILE]...", interruptible=True)
