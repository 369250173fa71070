"""touch."""

from __future__ import annotations

import re
from datetime import UTC, datetime
from typing import Final

from podwire.emulator.userland.permissions import WRITE
from podwire.emulator.userland.shell.commands.files.common import for_each_file
from podwire.emulator.userland.shell.commands.system.date import parse_date
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax

# Files have only a modification time, and there are no links (-h).
_SYNTAX: Final = Syntax(
    "c|no-create a m d|date= r|reference= t=", inert="f h|no-dereference", missing="time", least=1
)


async def touch(ctx: ShellContext, argv: list[str]) -> int:
    """Create missing files and set the time of all, by default to now."""
    args = _SYNTAX.parse(argv)
    names = [name for name in args.operands if "c" not in args or ctx.files.exists(ctx.path(name))]
    now = ctx.files.mtime(ctx.path(args.value("r", ""))) if "r" in args else ctx.clock.time()
    stamp = re.sub(r"^(\d{8})(\d{4})\.?(\d\d)?$", r"\1T\2\3", args.value("t", "now"))
    moment = parse_date(args.value("d", stamp), datetime.fromtimestamp(now, UTC))

    def update(name: str) -> None:
        if "a" in args and "m" not in args and ctx.files.exists(ctx.path(name)):
            return
        path = ctx.path(name)
        try:
            if not ctx.files.is_dir(path):
                ctx.files.write(path, b"", append=True)
            else:
                ctx.files.check_access(path, WRITE)
        except PermissionError:
            if not ctx.files.exists(path) or ctx.files.owner_of(path)[0] != ctx.uid:
                raise
            ctx.files.set_mtime(path, moment.timestamp())  # its owner needs no write permission
        if args.flags & {*"drt"}:
            ctx.files.set_mtime(path, moment.timestamp())

    return for_each_file(ctx, argv[0], names, update)


COMMAND: Final = Command(touch, usage="touch FILE...")
