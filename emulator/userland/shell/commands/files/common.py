"""Shared by touch, mkdir, rm and rmdir; and by ls and stat."""

from __future__ import annotations

import stat
from typing import TYPE_CHECKING

from podwire.emulator.userland.shell.context import ShellContext, os_error_text

if TYPE_CHECKING:
    from collections.abc import Callable


def for_each_file(
    ctx: ShellContext, tool: str, names: list[str], work: Callable[[str], None]
) -> int:
    """Call ``work(name)`` for each file; prints errors and then returns 1, else 0."""
    status = 0
    for name in names:
        try:
            work(name)
        except OSError as error:
            ctx.err(f"{tool}: {name}: {os_error_text(error)}\n")
            status = 1
    return status


def mode_text(ctx: ShellContext, path: str) -> str:
    """The type and permissions of a file: ``-rw-r--r--``."""
    kind = stat.S_IFDIR if ctx.files.is_dir(path) else stat.S_IFREG
    return stat.filemode(kind | ctx.files.mode_of(path))
