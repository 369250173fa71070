"""busybox: runs the command in its first argument."""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.run import run_command


async def busybox(ctx: ShellContext, argv: list[str]) -> int:
    """Run an applet."""
    if len(argv) < 2:
        ctx.out("BusyBox v1.36.1 (2024-06-10 07:11:47 UTC) multi-call binary.\n")
        return 0
    return await run_command(ctx, list(argv[1:]))


COMMAND: Final = Command(busybox, usage="busybox [COMMAND [ARGUMENT]...]")
