"""conntrack."""

from __future__ import annotations

from typing import Final

from podwire.emulator.net.stack.netfilter.conntrack.command import run_conntrack
from podwire.emulator.userland.shell.commands.netfilter.iptables import print_result
from podwire.emulator.userland.shell.context import Command, ShellContext


async def conntrack(ctx: ShellContext, argv: list[str]) -> int:
    """List, count or delete tracked connections."""
    return print_result(ctx, run_conntrack(ctx.ns.netfilter, argv[1:]))


COMMAND: Final = Command(conntrack, usage="conntrack -L|-D|-F|-C [OPTION]...")
