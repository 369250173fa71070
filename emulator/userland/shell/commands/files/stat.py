"""stat and du."""

from __future__ import annotations

import datetime
import posixpath
import re
import sys
from typing import Final

from podwire.emulator.userland.shell.commands.files.common import mode_text
from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.options import Syntax
from podwire.emulator.userland.shell.users import names

BLOCK: Final = 4096
# There are no links to follow (-L).
_SYNTAXES: Final = {
    "stat": Syntax(
        "c|format= L|dereference", missing="f t cached file-system printf terse", least=1
    ),
    "du": Syntax(
        "s|summarize h|human-readable m b|bytes a|all c|total d|max-depth=",
        inert="k D|H|dereference-args L|dereference l|count-links P|no-dereference "
        "x|one-file-system",
        missing="0 B S t X apparent-size block-size exclude exclude-from files0-from "
        "inodes null separate-dirs si threshold time time-style",
    ),
}


async def stat(ctx: ShellContext, argv: list[str]) -> int:
    """Describe files, or with ``du`` report their disk usage."""
    args = _SYNTAXES[argv[0]].parse(argv)
    options, names = dict(args.options), args.operands
    depth = 0 if "s" in args else args.number("d", sys.maxsize)
    status = total = 0
    for name in names or ["."]:
        path = ctx.path(name)
        try:
            ctx.files.check_access(path)
        except OSError as error:
            text = "cannot stat" if argv[0] == "stat" else "cannot access"
            ctx.err(f"{argv[0]}: {text} '{name}': {os_error_text(error)}\n")
            status = 1
            continue
        if argv[0] == "du":
            total += _print_use(ctx, name, options, depth)
        elif "c" in options:
            fields = re.split(r"%([a-zA-Z%])", options["c"])
            fields[1::2] = [_field(ctx, name, letter) for letter in fields[1::2]]
            ctx.out("".join(fields) + "\n")
        else:
            kind, moment = _field(ctx, name, "F"), _field(ctx, name, "y")
            ctx.out(
                f"  File: {name}\n  Size: {_field(ctx, name, 's'):<10}\tBlocks: "
                f"{_field(ctx, name, 'b'):<10} IO Block: {BLOCK}   {kind}\n"
                f"Access: ({_field(ctx, name, 'a').zfill(4)}/{_field(ctx, name, 'A')})  "
                f"Uid: ({_field(ctx, name, 'u'):>5}/{_field(ctx, name, 'U'):>8})   "
                f"Gid: ({_field(ctx, name, 'g'):>5}/{_field(ctx, name, 'G'):>8})\n"
                f"Access: {moment}\nModify: {moment}\nChange: {moment}\n"
            )
    if argv[0] == "du" and "c" in args:
        ctx.out(f"{_shown(total, options)}\ttotal\n")
    return status


def _field(ctx: ShellContext, name: str, letter: str) -> str:
    """What a letter of ``-c`` means."""
    path = ctx.path(name)
    is_dir = ctx.files.is_dir(path)
    size = BLOCK if is_dir else ctx.files.size(path)
    moment = ctx.files.mtime(path)
    uid, gid = ctx.files.owner_of(path)
    if letter in "xyz":
        return (
            f"{datetime.datetime.fromtimestamp(moment, datetime.UTC):%Y-%m-%d %H:%M:%S.%f}000 +0000"
        )
    fields = {
        "n": name,
        "s": str(size),
        "b": str(-(-size // BLOCK) * 8),
        "F": "directory" if is_dir else "regular file" if size else "regular empty file",
        "a": f"{ctx.files.mode_of(path):o}",
        "A": mode_text(ctx, path),
        "U": names(ctx, "/etc/passwd").get(uid, "UNKNOWN"),
        "G": names(ctx, "/etc/group").get(gid, "UNKNOWN"),
        "u": str(uid),
        "g": str(gid),
        "X": str(int(moment)),
        "Y": str(int(moment)),
        "Z": str(int(moment)),
        "%": "%",
    }
    return fields.get(letter, "?")


def _shown(size: int, options: dict[str, str]) -> str:
    if "h" not in options:
        return str(-(-size // (1024**2 if "m" in options else 1 if "b" in options else 1024)))
    unit = next(unit for unit in range(4) if size < 1024 ** (unit + 1) or unit == 3)
    return f"{size / 1024**unit:.1f}{'BKMG'[unit]}"


def _print_use(ctx: ShellContext, name: str, options: dict[str, str], depth: int) -> int:
    """``du``: print each folder with what is below it, in KiB; returns the total in bytes."""

    def add(path: str, level: int) -> int:
        if not ctx.files.is_dir(ctx.path(path)):
            unit = 1 if "b" in options else BLOCK
            return -(-ctx.files.size(ctx.path(path)) // unit) * unit
        total = BLOCK
        for entry in ctx.files.listdir(ctx.path(path)):
            inner = posixpath.join(path, entry)
            size = add(inner, level + 1)
            total += size
            if ("a" in options or ctx.files.is_dir(ctx.path(inner))) and level < depth:
                ctx.out(f"{_shown(size, options)}\t{inner}\n")
        return total

    total = add(name, 0)
    ctx.out(f"{_shown(total, options)}\t{name}\n")
    return total


COMMAND: Final = Command(stat, usage="stat [-c FORMAT] FILE...")
