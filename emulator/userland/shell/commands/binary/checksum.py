"""md5sum, sha1sum, sha256sum and sha512sum."""

from __future__ import annotations

import hashlib
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.input import all_lines, read_input
from podwire.emulator.userland.shell.options import Syntax

_SYNTAX: Final = Syntax(
    "b|binary t|text c|check s|status",
    warned="w|warn",
    missing="z ignore-missing quiet strict tag zero",
)


async def checksum(ctx: ShellContext, argv: list[str]) -> int:
    """Print the checksum of each file, or of standard input."""
    args = _SYNTAX.parse(argv, ctx.err)
    flags, names = args.flags, args.operands
    if "c" in flags:
        return await _check(ctx, argv[0], names, is_silent="s" in flags)
    status = 0
    for name in names or ["-"]:
        digest = hashlib.new(argv[0].removesuffix("sum"), usedforsecurity=False)
        async for data in read_input(ctx, [name], argv[0]):
            digest.update(data)
        if ctx.status:
            status = 1
        else:
            ctx.out(f"{digest.hexdigest()} {'*' if 'b' in flags else ' '}{name}\n")
    return status


async def _check(ctx: ShellContext, tool: str, names: list[str], *, is_silent: bool) -> int:
    """Compare files with the checksums of a list, whose lines are those that the tool prints."""
    wrong = total = 0
    for line in await all_lines(ctx, names, tool):
        wanted, _, name = line.partition(" ")
        name = name.lstrip(" *")
        if not name:
            continue
        total += 1
        try:
            data = ctx.files.read(ctx.path(name))
            found = hashlib.new(tool.removesuffix("sum"), data, usedforsecurity=False).hexdigest()
        except OSError:
            ctx.err(f"{tool}: can't open '{name}': No such file or directory\n")
            found = ""
        wrong += found != wanted.lower()
        if not is_silent:
            ctx.out(f"{name}: {'OK' if found == wanted.lower() else 'FAILED'}\n")
    if wrong and not is_silent:
        ctx.err(f"{tool}: WARNING: {wrong} of {total} computed checksums did NOT match\n")
    return int(bool(wrong or ctx.status))


COMMAND: Final = Command(checksum, usage="sha256sum [FILE]...", interruptible=True)
