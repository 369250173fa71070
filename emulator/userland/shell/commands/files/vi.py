"""vi, nano and others: open a file in the user's editor on the host."""

from __future__ import annotations

import posixpath
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.options import Syntax, not_emulated

# An editor gets the file whole, through the control socket.
MAX_EDITED_BYTES: Final = 4 * 1024 * 1024
_SYNTAX: Final = Syntax(missing="b c d n O o R r u w")


async def edit(ctx: ShellContext, argv: list[str]) -> int:
    """Edit each file; one that does not exist is made when it is saved."""
    program = argv[0]
    names = _SYNTAX.parse(argv).operands
    if any(name.startswith("+") for name in names):
        raise not_emulated("+COMMAND")
    if ctx.edit is None:
        ctx.err(f"{program}: requires a terminal; use 'podwire shell'\n")
        return 1
    if not names:
        ctx.err(f"{program}: specify a file name\n")
        return 1
    for name in names:
        path = ctx.path(name)
        before = None
        try:
            if ctx.files.exists(path):
                if ctx.files.size(path) > MAX_EDITED_BYTES:
                    limit = MAX_EDITED_BYTES >> 20
                    ctx.err(f"{program}: {name}: more than {limit} MiB\n")
                    return 1
                before = ctx.files.read(path)
            after = await ctx.edit(program, posixpath.basename(path), before)
            if after is not None and after != before:
                ctx.files.write(path, after)
        except OSError as error:
            ctx.err(f"{program}: {name}: {os_error_text(error)}\n")
            return 1
    return 0


COMMAND: Final = Command(edit, usage="vi [FILE]...", in_images=())
