"""hostname: prints the host name or addresses."""

from __future__ import annotations

from typing import Final

from podwire.emulator.net.addr import format_ip
from podwire.emulator.userland.shell.context import Command, ShellContext


async def hostname(ctx: ShellContext, argv: list[str]) -> int:
    """Print the name of the node or pod, with -i or -I its addresses."""
    if argv[1:2] in (["-i"], ["-I"]):
        found = [format_ip(each.ip) for each in ctx.ns.addrs() if each.dev != "lo"]
        ctx.out(" ".join(found) + ("\n" if argv[1] == "-i" else " \n"))
    elif argv[1:2] in (["-s"],):
        ctx.out(ctx.hostname.partition(".")[0] + "\n")
    else:
        ctx.out(ctx.hostname + "\n")
    return 0


COMMAND: Final = Command(hostname, usage="hostname [-i|-I|-f|-s]")
