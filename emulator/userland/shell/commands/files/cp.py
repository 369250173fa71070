"""cp and mv."""

from __future__ import annotations

import errno
import os
import posixpath
from typing import Final

from podwire.emulator.userland.shell.commands.files.rm import remove
from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.input import file_parts, parse_flags


async def cp(ctx: ShellContext, argv: list[str]) -> int:
    """Copy or move files, with -r also directories, to a file or into a directory."""
    flags, names = parse_flags(argv, "rRafvpnTu")
    if len(names) < 2:
        ctx.err(f"{argv[0]}: missing file operand\n")
        return 1
    target = names.pop()
    into = ctx.files.is_dir(ctx.path(target))
    if len(names) > 1 and not into:
        ctx.err(f"{argv[0]}: target '{target}' is not a directory\n")
        return 1
    status = 0
    for name in names:
        new = posixpath.join(target, posixpath.basename(name.rstrip("/"))) if into else target
        is_dir = ctx.files.is_dir(ctx.path(name))
        if is_dir and argv[0] == "cp" and not flags & {"r", "R", "a"}:
            ctx.err(f"cp: omitting directory '{name}'\n")
            status = 1
            continue
        try:
            await _copy(ctx, ctx.path(name), ctx.path(new))
            if argv[0] == "mv":
                remove(ctx, ctx.path(name), recursive=True)
        except OSError as error:
            ctx.err(f"{argv[0]}: {error.filename or name}: {os_error_text(error)}\n")
            status = 1
    return status


async def _copy(ctx: ShellContext, source: str, target: str) -> None:
    files = ctx.files
    old, new = posixpath.normpath(source), posixpath.normpath(target)
    if new == old or new.startswith(f"{old}/"):
        raise OSError(errno.EINVAL, os.strerror(errno.EINVAL), source)
    if not files.is_dir(source):
        files.read_part(source, 0, 0)
        files.write(target, b"")
        async for data in file_parts(ctx, source):
            files.write(target, data, append=True)
        return
    if not files.is_dir(target):
        files.make_dir(target)
    for name in files.listdir(source):
        await _copy(ctx, f"{source}/{name}", f"{target}/{name}")


COMMAND: Final = Command(cp, usage="cp [-r] SOURCE... TARGET", interruptible=True)
