"""cp and mv."""

from __future__ import annotations

import contextlib
import posixpath
import stat
from dataclasses import replace
from typing import Final

from podwire.emulator.base import linux
from podwire.emulator.userland.shell.commands.files.rm import remove
from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.input import file_parts
from podwire.emulator.userland.shell.mode_changes import SET_ID
from podwire.emulator.userland.shell.options import Syntax

# Nothing ever prompts, and there are no links (-L).
_SYNTAXES: Final = {
    "cp": Syntax(
        "r|R|recursive a|archive f|force v|verbose p n|no-clobber T|no-target-directory "
        "u|update L|dereference",
        missing="b d H i l P S s t x Z attributes-only backup context copy-contents interactive "
        "link no-dereference no-preserve one-file-system parents preserve reflink "
        "remove-destination sparse strip-trailing-slashes suffix symbolic-link "
        "target-directory",
    ),
    "mv": Syntax(
        "f|force v|verbose n|no-clobber T|no-target-directory u|update",
        missing="b i S t Z backup context interactive strip-trailing-slashes suffix "
        "target-directory",
    ),
}


async def cp(ctx: ShellContext, argv: list[str]) -> int:
    """Copy or move files, with -r also directories, to a file or into a directory."""
    args = _SYNTAXES[argv[0]].parse(argv)
    flags, names = args.flags, args.operands
    if argv[0] == "mv" or "a" in flags:
        flags |= {"r", "p"}
    if len(names) < 2:
        ctx.err(f"{argv[0]}: missing file operand\n")
        return 1
    target = names.pop()
    into = ctx.files.is_dir(ctx.path(target)) and "T" not in flags
    if len(names) > 1 and not into:
        ctx.err(f"{argv[0]}: target '{target}' is not a directory\n")
        return 1
    status = 0
    for name in names:
        new = posixpath.join(target, posixpath.basename(name.rstrip("/"))) if into else target
        source, is_dir = ctx.path(name), ctx.files.is_dir(ctx.path(name))
        if is_dir and "r" not in flags:
            ctx.err(f"cp: omitting directory '{name}'\n")
            status = 1
            continue
        try:
            if (argv[0] == "mv" or not is_dir) and _is_kept(ctx, source, ctx.path(new), flags):
                continue
            if argv[0] == "mv":
                errors = await _move(ctx, source, ctx.path(new))
            else:
                errors = await _copy(ctx, source, ctx.path(new), flags)
        except OSError as error:
            errors = [error]
        if "v" in flags and not errors:
            ctx.out(f"{'renamed ' if argv[0] == 'mv' else ''}'{name}' -> '{new}'\n")
        for each in errors:
            ctx.err(f"{argv[0]}: {each.filename or name}: {os_error_text(each)}\n")
            status = 1
    return status


async def _move(ctx: ShellContext, source: str, target: str) -> list[OSError]:
    """Rename a file or directory; across mounts, copy and remove it."""
    _check_distinct(source, target)
    ctx = replace(ctx, files=ctx.files.for_rename(source, target) or ctx.files)
    errors = await _copy(ctx, source, target, {"r", "p", "f"})
    return errors or list(remove(ctx, source, recursive=True).values())


def _check_distinct(source: str, target: str) -> None:
    old, new = posixpath.normpath(source), posixpath.normpath(target)
    if new == old or new.startswith(f"{old}/"):
        raise linux.error(linux.EINVAL, path=source)


def _is_kept(ctx: ShellContext, source: str, target: str, flags: set[str]) -> bool:
    """Return whether -n or -u protects an existing target."""
    if not flags & {"n", "u"} or not ctx.files.exists(target):
        return False
    return "n" in flags or ctx.files.mtime(target) >= ctx.files.mtime(source)


async def _copy(ctx: ShellContext, source: str, target: str, flags: set[str]) -> list[OSError]:
    """Copy a file, or as much of a directory as possible; return the errors."""
    files, errors = ctx.files, []
    try:
        _check_distinct(source, target)
        files.check_access(source)
        mode, is_dir = files.mode_of(source), files.is_dir(source)
        if is_dir:
            is_new = not files.is_dir(target)
            if is_new:
                files.make_dir(target, umask=0o077)
            try:
                for name in files.listdir(source):
                    errors += await _copy(ctx, f"{source}/{name}", f"{target}/{name}", flags)
            except OSError as error:
                errors.append(error)
        elif _is_kept(ctx, source, target, flags):
            return []
        else:
            is_new = await _copy_content(ctx, source, target, ctx.umask | ~mode & 0o777, flags)
        if "p" in flags:
            _preserve(ctx, source, target)
        elif is_new:
            wanted = mode & 0o777 & ~ctx.umask | files.mode_of(target) & stat.S_ISGID
            if files.mode_of(target) != wanted:
                files.set_mode(target, wanted)
    except OSError as error:
        errors.append(error)
    return errors


async def _copy_content(
    ctx: ShellContext, source: str, target: str, umask: int, flags: set[str]
) -> bool:
    """Copy a regular file; return whether the target is new."""
    files = ctx.files
    files.read_part(source, 0, 0)
    is_new = not files.exists(target)
    try:
        files.write(target, b"", umask=umask)
    except PermissionError:
        if is_new or "f" not in flags:
            raise
        files.remove(target)
        files.write(target, b"", umask=umask)
        is_new = True
    async for data in file_parts(ctx, source):
        files.write(target, data, append=True, is_open=True)
    return is_new


def _preserve(ctx: ShellContext, source: str, target: str) -> None:
    """Copy the time and the mode, and the owner or at least the group if that is permitted."""
    files = ctx.files
    mode, owner = files.mode_of(source), files.owner_of(source)
    files.set_mtime(target, files.mtime(source))
    if files.owner_of(target) != owner:
        try:
            files.set_owner(target, owner)
        except PermissionError:
            mode &= ~SET_ID
            with contextlib.suppress(PermissionError):
                files.set_owner(target, (ctx.uid, owner[1]))
    if files.mode_of(target) != mode:
        files.set_mode(target, mode)


COMMAND: Final = Command(cp, usage="cp [-r] SOURCE... TARGET", interruptible=True)
