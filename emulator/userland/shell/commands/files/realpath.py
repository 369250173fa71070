"""realpath and readlink; there are no links, so that a path only becomes absolute."""

from __future__ import annotations

import posixpath
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext

# What makes readlink behave as realpath; ``-m`` also takes paths that do not exist.
_FOLLOW: Final = ("-f", "-e", "-m", "--canonicalize")
_QUIET: Final = ("-q", "-s", "-n", "-z")


async def realpath(ctx: ShellContext, argv: list[str]) -> int:
    """Print the absolute path of each file."""
    flags = {word for word in argv[1:] if word.startswith("-")}
    names = [word for word in argv[1:] if not word.startswith("-")]
    if not names or flags - {*_FOLLOW, *_QUIET}:
        ctx.err(f"{argv[0]}: missing operand\n" if not names else f"{argv[0]}: invalid option\n")
        return 1
    if argv[0] == "readlink" and flags.isdisjoint(_FOLLOW):
        return 1  # none of them is a link
    is_strict = "-e" in flags or (argv[0] == "realpath" and ctx.style == "busybox")
    status = 0
    for name in names:
        path = posixpath.normpath(ctx.path(name))
        needed = path if is_strict else posixpath.dirname(path)
        if "-m" in flags or ctx.files.exists(needed):
            ctx.out(f"{path}\n")
            continue
        if argv[0] == "realpath":
            ctx.err(f"realpath: {name}: No such file or directory\n")
        status = 1
    return status


COMMAND: Final = Command(realpath, usage="realpath FILE...")
