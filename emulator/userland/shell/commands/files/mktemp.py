"""mktemp."""

from __future__ import annotations

import posixpath
import string
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.options import Syntax

_LETTERS: Final = string.ascii_letters + string.digits
_SYNTAX: Final = Syntax(
    "p|tmpdir= d|directory u|dry-run t", inert="q|quiet", missing="suffix", most=1
)


async def mktemp(ctx: ShellContext, argv: list[str]) -> int:
    """Create a file, or with -d a directory, with a new name, and print it."""
    args = _SYNTAX.parse(argv)
    template, is_dir, only_name = "".join(args.operands), "d" in args, "u" in args
    directory = args.value("p", ctx.env.get("TMPDIR", "/tmp") if "t" in args else "")
    if not template:
        template, directory = "tmp.XXXXXX", directory or ctx.env.get("TMPDIR", "/tmp")
    # Only GNU's mktemp allows a suffix after the last X.
    suffix = "" if ctx.style == "busybox" else template.rpartition("X")[2].rpartition("/")[2]
    stem = template.removesuffix(suffix).rstrip("X")
    count = len(template) - len(stem) - len(suffix)
    if count < 3:
        ctx.err(f"mktemp: too few X's in template '{template}'\n")
        return 1
    while True:
        name = stem + "".join(ctx.rng.choices(_LETTERS, k=count)) + suffix
        path = posixpath.join(directory, name)
        if not ctx.files.exists(ctx.path(path)):
            break
    try:
        if is_dir and not only_name:
            ctx.files.make_dir(ctx.path(path), umask=ctx.umask | 0o077)
        elif not only_name:
            ctx.files.write(ctx.path(path), b"", umask=ctx.umask | 0o077)
    except OSError as error:
        ctx.err(f"mktemp: {path}: {os_error_text(error)}\n")
        return 1
    ctx.out(f"{path}\n")
    return 0


COMMAND: Final = Command(mktemp, usage="mktemp [-du] [-p DIRECTORY] [TEMPLATE]")
