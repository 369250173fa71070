"""chmod, chown and chgrp."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.mode_changes import SET_ID, changed
from podwire.emulator.userland.shell.options import OptionError, Syntax
from podwire.emulator.userland.shell.users import numbers

if TYPE_CHECKING:
    from collections.abc import Callable

# There are no links (-h).
_SYNTAX: Final = Syntax(
    "R|recursive f|silent|quiet h|no-dereference",
    inert="H L P dereference",
    warned="c|changes v|verbose",
    missing="from no-preserve-root preserve-root reference",
    least=2,
)
_CHANGED: Final = {"chmod": "permissions", "chown": "ownership", "chgrp": "group"}


async def chmod(ctx: ShellContext, argv: list[str]) -> int:
    """Change permissions, or who owns files."""
    tool = argv[0]
    # A mode such as -x is not an option; the comma, with which no mode begins, hides the dash.
    args = _SYNTAX.parse(
        [
            f",{word}" if tool == "chmod" and re.fullmatch("-[rwxXst]+(,.*)?", word) else word
            for word in argv
        ],
        ctx.err,
    )
    text, *names = args.operands
    if tool == "chmod":
        change = _mode_change(ctx, text.removeprefix(",") if text[:2] == ",-" else text)
    else:
        change = _owner_change(ctx, f":{text}" if tool == "chgrp" else text)
    problems: list[str] = []

    def attempt(what: str, name: str, work: Callable[[str], object]) -> bool:
        try:
            work(ctx.path(name))
        except OSError as error:
            subject = name if ctx.style == "busybox" else f"{what} '{name}'"
            problems.append(f"{tool}: {subject}: {os_error_text(error)}\n")
            return False
        return True

    def visit(name: str) -> None:
        if not attempt("cannot access", name, ctx.files.check_access):
            return
        attempt(f"changing {_CHANGED[tool]} of", name, change)
        is_deep = "R" in args and ctx.files.is_dir(ctx.path(name))
        if is_deep and attempt("cannot read directory", name, ctx.files.listdir):
            for entry in ctx.files.listdir(ctx.path(name)):
                visit(f"{name.rstrip('/')}/{entry}")

    for name in names:
        visit(name)
    ctx.err("" if "f" in args else "".join(problems))
    return int(bool(problems))


def _mode_change(ctx: ShellContext, text: str) -> Callable[[str], None]:
    """Return the function that applies a mode to a path; raises OptionError."""
    is_gnu = ctx.style != "busybox"
    if changed(0, text, is_dir=False) is None:
        raise OptionError(f"invalid mode: '{text}'" if is_gnu else f"invalid mode: {text}")

    def change(path: str) -> None:
        before, is_dir = ctx.files.mode_of(path), ctx.files.is_dir(path)
        mode = changed(before, text, is_dir=is_dir, umask=ctx.umask)
        assert mode is not None
        # GNU's keeps a directory's setuid and setgid, unless they are named or 5 digits are given.
        if is_gnu and is_dir and "s" not in text and not (text.isdecimal() and len(text) > 4):
            mode |= before & SET_ID
        ctx.files.set_mode(path, mode)

    return change


def _owner_change(ctx: ShellContext, text: str) -> Callable[[str], None]:
    """Return the function that gives a path to ``user:group``; raises OptionError."""
    user, _, group = text.replace(".", ":", 1).partition(":")

    def number_of(word: str, kind: str, known: str) -> int | None:
        number = int(word) if word.isdecimal() else numbers(ctx, known).get(word)
        if word and number is None:
            if ctx.style == "busybox":
                raise OptionError(f"unknown {kind} {word}")
            raise OptionError(f"invalid {kind}: '{text if kind == 'user' else word}'")
        return number if word else None

    uid, gid = number_of(user, "user", "/etc/passwd"), number_of(group, "group", "/etc/group")

    def change(path: str) -> None:
        old_uid, old_gid = ctx.files.owner_of(path)
        owner = (old_uid if uid is None else uid, old_gid if gid is None else gid)
        ctx.files.set_owner(path, owner)

    return change


COMMAND: Final = Command(chmod, usage="chmod MODE FILE...")
