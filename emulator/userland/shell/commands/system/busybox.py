"""busybox: runs the command in its first argument."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from podwire.emulator.userland.shell.commands.table import image_commands
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.run import run_command


def with_style_of(ctx: ShellContext, name: str) -> ShellContext:
    """Return the context for a command whose applet a package may have replaced."""
    return replace(ctx, style="gnu") if ctx.commands.has_full_version(name) else ctx


async def busybox(ctx: ShellContext, argv: list[str]) -> int:
    """Run an applet."""
    if len(argv) < 2:
        ctx.out("BusyBox v1.36.1 (2024-06-10 07:11:47 UTC) multi-call binary.\n")
        return 0
    if argv[1] in ("ip", "ping", "ping6"):
        ctx = replace(ctx, style="busybox", commands=image_commands(["busybox"]))
    return await run_command(ctx, list(argv[1:]))


COMMAND: Final = Command(busybox, usage="busybox [COMMAND [ARGUMENT]...]")
