"""rmdir."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.commands.files.common import for_each_file
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax

_SYNTAX: Final = Syntax(missing="p v ignore-fail-on-non-empty parents verbose", least=1)


async def rmdir(ctx: ShellContext, argv: list[str]) -> int:
    """Remove empty directories."""
    names = _SYNTAX.parse(argv).operands
    return for_each_file(ctx, argv[0], names, lambda name: ctx.files.remove_dir(ctx.path(name)))


COMMAND: Final = Command(rmdir, usage="rmdir DIRECTORY...")
