"""true."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext


async def true(ctx: ShellContext, argv: list[str]) -> int:
    """Succeed."""
    return 0


COMMAND: Final = Command(true, usage="true")
