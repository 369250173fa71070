"""mkdir."""

from __future__ import annotations

import stat
from typing import Final

from podwire.emulator.userland.shell.commands.files.common import for_each_file
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.mode_changes import changed
from podwire.emulator.userland.shell.options import OptionError, Syntax

_SYNTAX: Final = Syntax("p|parents v|verbose m|mode=", missing="Z context", least=1)


async def mkdir(ctx: ShellContext, argv: list[str]) -> int:
    """Create directories; -p creates missing parents."""
    args = _SYNTAX.parse(argv)
    mode = changed(0o777, args.value("m", "777"), is_dir=True, umask=ctx.umask)
    if mode is None:
        raise OptionError(f"invalid mode '{args.value('m')}'")

    def create(name: str) -> None:
        path = ctx.path(name)
        is_new = not ctx.files.exists(path)
        _make_dir(ctx, path, ~mode & 0o777 if "m" in args else ctx.umask, parents="p" in args)
        if is_new and "m" in args:
            inherited = 0 if ctx.style == "busybox" else ctx.files.mode_of(path) & stat.S_ISGID
            if ctx.files.mode_of(path) != mode | inherited:
                ctx.files.set_mode(path, mode | inherited)
        if is_new and "v" in args:
            ctx.out(f"mkdir: created directory '{name}'\n")

    return for_each_file(ctx, argv[0], args.operands, create)


def _make_dir(ctx: ShellContext, path: str, umask: int, *, parents: bool) -> None:
    if parents:
        parts = path.strip("/").split("/")
        for index in range(1, len(parts)):
            parent = "/" + "/".join(parts[:index])
            if not ctx.files.is_dir(parent):
                ctx.files.make_dir(parent, umask=ctx.umask & ~(stat.S_IWUSR | stat.S_IXUSR))
        if ctx.files.is_dir(path):
            return
    ctx.files.make_dir(path, umask=umask)


COMMAND: Final = Command(mkdir, usage="mkdir [-p] DIRECTORY...")
