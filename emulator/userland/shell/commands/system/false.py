"""false."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext


async def false(ctx: ShellContext, argv: list[str]) -> int:
    """Fail."""
    return 1


COMMAND: Final = Command(false, usage="false")
