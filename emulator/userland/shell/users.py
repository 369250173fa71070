"""Looks up users and groups by name in /etc/passwd and /etc/group."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.userland.program_io import read_text

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.context import ShellContext


def numbers(ctx: ShellContext, path: str) -> dict[str, int]:
    """Name → number of ``/etc/passwd`` or ``/etc/group``; root is always there."""
    found = {"root": 0}
    for line in read_text(ctx.files.read, path).splitlines():
        name, *fields = line.split(":")
        if len(fields) > 1 and fields[1].isdecimal():
            found[name] = int(fields[1])
    return found


def names(ctx: ShellContext, path: str) -> dict[int, str]:
    """Number → the first name it has."""
    found: dict[int, str] = {}
    for name, number in numbers(ctx, path).items():
        found.setdefault(number, name)
    return found
