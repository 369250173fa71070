"""rm."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.commands.files.common import for_each_file
from podwire.emulator.userland.shell.context import Command, ShellContext


async def rm(ctx: ShellContext, argv: list[str]) -> int:
    """Remove files, with -r also directories; -f ignores missing files."""

    def remove_named(path: str, flags: set[str]) -> None:
        try:
            remove(ctx, path, recursive=bool(flags & {"r", "R"}))
        except FileNotFoundError:
            if "f" not in flags:
                raise

    return for_each_file(ctx, argv, remove_named)


def remove(ctx: ShellContext, path: str, *, recursive: bool) -> None:
    """Remove a file, or a directory with all in it."""
    if recursive and ctx.files.is_dir(path):
        for name in ctx.files.listdir(path):
            remove(ctx, f"{path}/{name}", recursive=True)
        ctx.files.remove_dir(path)
    else:
        ctx.files.remove(path)


COMMAND: Final = Command(rm, usage="rm [-rf] FILE...")
