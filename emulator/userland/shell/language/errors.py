"""Shell error messages, as printed by busybox ash and by dash (Debian's sh)."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.userland.shell.context import os_error_text
from podwire.emulator.userland.shell.language.tokens import ScriptSyntaxError

if TYPE_CHECKING:
    from podwire.emulator.base.errors import UsageError
    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.emulator.userland.shell.language.redirection import RedirectionError

# The interpreter's messages are ash's.
_DASH: Final = (
    (r"syntax error: unexpected ([^(]+?)( \(.*)?", r"Syntax error: \1 unexpected\2"),
    (r"syntax error: u(.*)", r"Syntax error: U\1"),
    (r"syntax error: (.*)", r"Syntax error: \1"),
    (r"divide by zero", "arithmetic expression: division by zero"),
    (r"arithmetic syntax error(.*)", r"arithmetic expression: syntax error\1"),
)


def report(ctx: ShellContext, error: UsageError) -> None:
    """Print an error that aborts a script or its command."""
    if isinstance(error, ScriptSyntaxError):
        ctx.line = error.line
    ctx.complain(error_text(ctx.style, str(error)))


def error_text(style: str, text: str) -> str:
    """The message of this style's shell that corresponds to ash's ``text``."""
    if style == "busybox":
        return text
    for pattern, words in _DASH:
        if match := re.fullmatch(pattern, text):
            return match.expand(words)
    return text


def report_redirection(ctx: ShellContext, error: RedirectionError) -> None:
    """Print that the file of a redirection cannot be opened."""
    why = os_error_text(error.error)
    if ctx.shell == "bash" and ctx.style != "busybox":
        ctx.complain(f"{error.name}: {why}")
        return
    if linux.errno_of(error.error) in (linux.ENOENT, linux.ENOTDIR):
        why = "No such file" if error.reads else "Directory nonexistent"
        if ctx.style == "busybox":
            why = "no such file" if error.reads else "nonexistent directory"
    word = "can't" if ctx.style == "busybox" else "cannot"
    ctx.complain(f"{word} {'open' if error.reads else 'create'} {error.name}: {why}")
