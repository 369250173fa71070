"""touch."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.commands.files.common import for_each_file
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.input import split_options


async def touch(ctx: ShellContext, argv: list[str]) -> int:
    """Create missing files and update the time of existing ones, always to now."""
    names = [value for letter, value in split_options(argv, "dtr") if not letter]
    argv = [argv[0], *names]
    return for_each_file(ctx, argv, lambda path, flags: ctx.files.write(path, b"", append=True))


COMMAND: Final = Command(touch, usage="touch FILE...")
