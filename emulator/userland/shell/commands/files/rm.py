"""rm."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.commands.files.common import for_each_file
from podwire.emulator.userland.shell.context import Command, ShellContext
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

    def remove_named(name: str) -> None:
        kind = "directory " if ctx.files.is_dir(ctx.path(name)) else ""
        try:
            remove(ctx, ctx.path(name), recursive="r" in args)
        except FileNotFoundError:
            if "f" not in args:
                raise
            return
        if "v" in args:
            ctx.out(f"removed {kind}'{name}'\n")

    return for_each_file(ctx, argv[0], args.operands, remove_named)


def remove(ctx: ShellContext, path: str, *, recursive: bool) -> None:
    """Remove a file, or a directory with all in it."""
    if recursive and ctx.files.is_dir(path):
        for name in ctx.files.listdir(path):
            remove(ctx, f"{path}/{name}", recursive=True)
        ctx.files.remove_dir(path)
    else:
        ctx.files.remove(path)


COMMAND: Final = Command(rm, usage="rm [-rf] FILE...")
