"""rmdir."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.commands.files.common import for_each_file
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax

_SYNTAX: Final = Syntax("p|parents v|verbose", missing="ignore-fail-on-non-empty", least=1)


async def rmdir(ctx: ShellContext, argv: list[str]) -> int:
    """Remove empty directories."""
    args = _SYNTAX.parse(argv)

    def remove(name: str) -> None:
        ctx.out(f"rmdir: removing directory, '{name}'\n" if "v" in args else "")
        ctx.files.remove_dir(ctx.path(name))
        if "p" in args and (parent := name.rstrip("/").rpartition("/")[0]):
            remove(parent)

    return for_each_file(ctx, argv[0], args.operands, remove)


COMMAND: Final = Command(rmdir, usage="rmdir DIRECTORY...")
