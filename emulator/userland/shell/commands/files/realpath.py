"""realpath and readlink; there are no links, so that a path only becomes absolute."""

from __future__ import annotations

import posixpath
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax

# -f, -e and -m make readlink behave as realpath; -m also takes paths that do not exist.
_SYNTAX: Final = Syntax(
    "f|canonicalize e|canonicalize-existing m|canonicalize-missing q|quiet s n|no-newline z|zero",
    missing="L P v relative-base relative-to",
    least=1,
)


async def realpath(ctx: ShellContext, argv: list[str]) -> int:
    """Print the absolute path of each file."""
    args = _SYNTAX.parse(argv)
    flags, names = args.flags, args.operands
    end = "\0" if "z" in flags else "" if "n" in flags else "\n"
    if argv[0] == "readlink" and flags.isdisjoint("fem"):
        return 1  # none of them is a link
    is_strict = "e" in flags or (argv[0] == "realpath" and ctx.style == "busybox")
    status = 0
    for name in names:
        path = posixpath.normpath(ctx.path(name))
        needed = path if is_strict else posixpath.dirname(path)
        if "m" in flags or ctx.files.exists(needed):
            ctx.out(path + end)
            continue
        if argv[0] == "realpath" and "q" not in flags:
            ctx.err(f"realpath: {name}: No such file or directory\n")
        status = 1
    return status


COMMAND: Final = Command(realpath, usage="realpath FILE...")
