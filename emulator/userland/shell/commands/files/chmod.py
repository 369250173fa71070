"""chmod, chown and chgrp: permissions and owners are displayed but not enforced."""

from __future__ import annotations

import re
from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.options import Syntax
from podwire.emulator.userland.shell.users import numbers

_CLAUSE: Final = re.compile(r"([ugoa]*)([-+=])([rwxX]*)")
_SHIFTS: Final = {"u": 6, "g": 3, "o": 0}
# There are no links (-h).
_SYNTAX: Final = Syntax(
    "R|recursive f|silent|quiet h|no-dereference",
    inert="H L P dereference",
    warned="c|changes v|verbose",
    missing="from no-preserve-root preserve-root reference",
    least=2,
)


def changed(mode: int, text: str, *, is_dir: bool) -> int | None:
    """The permissions after ``u+x,go-w`` or ``640``; None if the text is none."""
    if re.fullmatch("[0-7]{1,4}", text):
        return int(text, 8)
    for clause in text.split(","):
        found = _CLAUSE.fullmatch(clause)
        if found is None:
            return None
        bits = {"r": 4, "w": 2, "x": 1, "X": 1 if is_dir or mode & 0o111 else 0}
        wanted = 0
        for letter in found[3]:
            wanted |= bits[letter]
        for who in "ugo" if not found[1] or "a" in found[1] else found[1]:
            shift = _SHIFTS[who]
            if found[2] == "=":
                mode &= ~(7 << shift)
            mode = mode & ~(wanted << shift) if found[2] == "-" else mode | wanted << shift
    return mode


async def chmod(ctx: ShellContext, argv: list[str]) -> int:
    """Change permissions, or who owns files."""
    # A mode such as -x is not an option.
    is_chmod = argv[0] == "chmod"
    args = _SYNTAX.parse(
        [
            f"a{word}" if is_chmod and re.fullmatch("-[rwxX]+(,.*)?", word) else word
            for word in argv
        ],
        ctx.err,
    )
    options, words = [f"-{name}" for name in args.flags], args.operands
    status = 0
    for name in words[1:]:
        problem = ""
        if not ctx.files.exists(ctx.path(name)):
            problem = f"{name}: No such file or directory"
        elif argv[0] == "chmod":
            problem = _change(ctx, ctx.path(name), words[0], options)
        else:
            group = argv[0] == "chgrp"
            problem = _give(ctx, name, f":{words[0]}" if group else words[0], options)
        if problem:
            ctx.err("" if "f" in args else f"{argv[0]}: {problem}\n")
            status = 1
    return status


def _give(ctx: ShellContext, name: str, text: str, options: list[str]) -> str:
    """What is wrong with giving a file to ``user:group``, or ""."""
    user, _, group = text.replace(".", ":", 1).partition(":")
    wanted = []
    for word, known in ((user, "/etc/passwd"), (group, "/etc/group")):
        number = int(word) if word.isdecimal() else numbers(ctx, known).get(word)
        if word and number is None:
            kind = "user" if known == "/etc/passwd" else "group"
            if ctx.style == "busybox":
                return f"unknown {kind} {word}"
            return f"invalid {kind}: '{text if kind == 'user' else word}'"
        wanted.append(number if word else None)
    if ctx.uid:
        text = "Operation not permitted"
        is_busybox = ctx.style == "busybox"
        return f"{name}: {text}" if is_busybox else f"changing ownership of '{name}': {text}"
    return _hand_over(ctx, ctx.path(name), wanted, is_deep="-R" in options)


def _hand_over(ctx: ShellContext, path: str, wanted: list[int | None], *, is_deep: bool) -> str:
    uid, gid = (
        now if new is None else new
        for new, now in zip(wanted, ctx.files.owner_of(path), strict=True)
    )
    try:
        ctx.files.set_owner(path, (uid, gid))
    except OSError as error:
        return f"{path}: {os_error_text(error)}"
    for name in ctx.files.listdir(path) if is_deep and ctx.files.is_dir(path) else ():
        if problem := _hand_over(ctx, f"{path}/{name}", wanted, is_deep=True):
            return problem
    return ""


def _change(ctx: ShellContext, path: str, text: str, options: list[str]) -> str:
    """What is wrong, or ""."""
    is_dir = ctx.files.is_dir(path)
    mode = changed(ctx.files.mode_of(path), text, is_dir=is_dir)
    if mode is None:
        return f"invalid mode: {text}" if ctx.style == "busybox" else f"invalid mode: '{text}'"
    try:
        ctx.files.set_mode(path, mode)
    except OSError as error:
        return f"{path}: {os_error_text(error)}"
    if is_dir and "-R" in options:
        for name in ctx.files.listdir(path):
            if problem := _change(ctx, f"{path}/{name}", text, options):
                return problem
    return ""


COMMAND: Final = Command(chmod, usage="chmod MODE FILE...")
