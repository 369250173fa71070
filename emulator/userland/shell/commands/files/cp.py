"""cp and mv."""

from __future__ import annotations

import posixpath
from typing import Final

from podwire.emulator.base import linux
from podwire.emulator.userland.shell.commands.files.rm import remove
from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.input import file_parts
from podwire.emulator.userland.shell.options import Syntax

# Nothing ever prompts (-f), and there are no links (-L).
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
        is_dir = ctx.files.is_dir(ctx.path(name))
        if is_dir and "r" not in flags:
            ctx.err(f"cp: omitting directory '{name}'\n")
            status = 1
            continue
        try:
            if (argv[0] == "mv" or not is_dir) and _is_kept(
                ctx, ctx.path(name), ctx.path(new), flags
            ):
                continue
            await _copy(
                ctx, ctx.path(name), ctx.path(new), flags - {"n", "u"} if argv[0] == "mv" else flags
            )
            if "v" in flags:
                ctx.out(f"{'renamed ' if argv[0] == 'mv' else ''}'{name}' -> '{new}'\n")
            if argv[0] == "mv":
                remove(ctx, ctx.path(name), recursive=True)
        except OSError as error:
            ctx.err(f"{argv[0]}: {error.filename or name}: {os_error_text(error)}\n")
            status = 1
    return status


def _is_kept(ctx: ShellContext, source: str, target: str, flags: set[str]) -> bool:
    """Return whether -n or -u protects an existing target."""
    if not flags & {"n", "u"} or not ctx.files.exists(target):
        return False
    return "n" in flags or ctx.files.mtime(target) >= ctx.files.mtime(source)


async def _copy(ctx: ShellContext, source: str, target: str, flags: set[str]) -> None:
    files = ctx.files
    old, new = posixpath.normpath(source), posixpath.normpath(target)
    if new == old or new.startswith(f"{old}/"):
        raise linux.error(linux.EINVAL, path=source)
    if files.is_dir(source):
        if not files.is_dir(target):
            files.make_dir(target)
        for name in files.listdir(source):
            await _copy(ctx, f"{source}/{name}", f"{target}/{name}", flags)
    elif _is_kept(ctx, source, target, flags):
        return
    else:
        files.read_part(source, 0, 0)
        files.write(target, b"")
        async for data in file_parts(ctx, source):
            files.write(target, data, append=True)
    if "p" in flags:
        files.set_mtime(target, files.mtime(source))
    if "p" in flags and files.mode_of(target) != files.mode_of(source):
        files.set_mode(target, files.mode_of(source))
    if "p" in flags and not ctx.uid and files.owner_of(target) != files.owner_of(source):
        files.set_owner(target, files.owner_of(source))


COMMAND: Final = Command(cp, usage="cp [-r] SOURCE... TARGET", interruptible=True)
