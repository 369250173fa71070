"""rm."""

from __future__ import annotations

import contextlib
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.options import OptionError, Syntax

_SYNTAX: Final = Syntax(
    "f|force r|R|recursive v|verbose",
    missing="d I i dir interactive no-preserve-root one-file-system preserve-root",
)


async def rm(ctx: ShellContext, argv: list[str]) -> int:
    """Remove files, with -r also directories; -f ignores missing files."""

    args = _SYNTAX.parse(argv)
    if not args.operands and "f" not in args:
        raise OptionError("missing operand")

    status = 0
    for name in args.operands:
        path = ctx.path(name)
        kind = "directory " if ctx.files.is_dir(path) else ""
        errors = remove(ctx, path, recursive="r" in args)
        if not errors and "v" in args:
            ctx.out(f"removed {kind}'{name}'\n")
        for below, error in errors.items():
            if "f" not in args or not isinstance(error, FileNotFoundError):
                ctx.err(f"{argv[0]}: {name}{below.removeprefix(path)}: {os_error_text(error)}\n")
                status = 1
    return status


def remove(ctx: ShellContext, path: str, *, recursive: bool) -> dict[str, OSError]:
    """Remove a file, or as much of a directory as possible; return the errors by path."""
    files = ctx.files
    errors: dict[str, OSError] = {}
    try:
        if not (recursive and files.is_dir(path)):
            files.remove(path)
            return errors
        try:
            names = files.listdir(path)
        except PermissionError:
            # GNU's rm removes an empty directory that it may not read.
            if ctx.style != "busybox":
                with contextlib.suppress(OSError):
                    files.remove_dir(path)
                    return errors
            raise
        for name in names:
            errors |= remove(ctx, f"{path}/{name}", recursive=True)
        if not errors:
            files.remove_dir(path)
    except OSError as error:
        errors[path] = error
    return errors


COMMAND: Final = Command(rm, usage="rm [-rf] FILE...")
