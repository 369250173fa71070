"""arp of net-tools."""

from __future__ import annotations

from typing import Final

from podwire.emulator.net.addr import format_ip, format_mac
from podwire.emulator.net.stack.records import NeighState
from podwire.emulator.net.stack.show.neigh import render_arp
from podwire.emulator.userland.shell.context import Command, ShellContext


async def arp(ctx: ShellContext, argv: list[str]) -> int:
    """Print the neighbour table, with -a in BSD's format."""
    entries = ctx.ns.neighs()
    if "-a" in argv[1:]:
        for entry in entries:
            mac = format_mac(entry.mac) if entry.mac else "<incomplete>"
            flag = " PERM" if entry.state is NeighState.PERMANENT else ""
            ctx.out(f"? ({format_ip(entry.ip)}) at {mac} [ether]{flag} on {entry.dev}\n")
        return 0
    ctx.out(render_arp(entries) if entries else "")
    return 0


COMMAND: Final = Command(arp, usage="arp [-n] [-a]")
