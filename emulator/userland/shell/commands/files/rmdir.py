"""rmdir."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.commands.files.common import for_each_file
from podwire.emulator.userland.shell.context import Command, ShellContext


async def rmdir(ctx: ShellContext, argv: list[str]) -> int:
    """Remove empty directories."""
    return for_each_file(ctx, argv, lambda path, flags: ctx.files.remove_dir(path))


COMMAND: Final = Command(rmdir, usage="rmdir DIRECTORY...")
