"""touch."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.commands.files.common import for_each_file
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax

# Files have only a modification time (-m).
_SYNTAX: Final = Syntax(
    "c|no-create m", missing="a d f h r t date no-dereference reference time", least=1
)


async def touch(ctx: ShellContext, argv: list[str]) -> int:
    """Create missing files and update the time of existing ones, always to now."""
    args = _SYNTAX.parse(argv)
    names = [name for name in args.operands if "c" not in args or ctx.files.exists(ctx.path(name))]
    return for_each_file(
        ctx, argv[0], names, lambda name: ctx.files.write(ctx.path(name), b"", append=True)
    )


COMMAND: Final = Command(touch, usage="touch FILE...")
