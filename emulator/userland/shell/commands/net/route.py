"""route, of net-tools."""

from __future__ import annotations

from typing import Final

from podwire.emulator.net.addr import format_ip, mask_of
from podwire.emulator.net.stack.ip.fib import RouteType
from podwire.emulator.userland.shell.context import Command, ShellContext


async def route(ctx: ShellContext, argv: list[str]) -> int:
    """Print the routes; ``netstat -r`` has other columns."""
    numeric = any("n" in word for word in argv[1:] if word.startswith("-"))
    of_netstat = argv[0] == "netstat"
    columns = "  MSS Window  irtt" if of_netstat else "Metric Ref    Use"
    lines = [
        "Kernel IP routing table\n",
        f"Destination     Gateway         Genmask         Flags {columns} Iface\n",
    ]
    for each in ctx.ns.routes():
        flags = "U" if each.type is RouteType.UNICAST else "!"
        flags += "G" if each.gateway is not None else ""
        flags += "H" if each.dst.length == 32 else ""
        target, gateway = format_ip(each.dst.network), format_ip(each.gateway or 0)
        if not numeric:
            target = "default" if not each.dst.length else target
            gateway = "*" if each.gateway is None and ctx.style == "busybox" else gateway
        numbers = f"{each.metric:<6d} {0:<2d} {0:>7d}"
        if of_netstat:
            numbers = f"{0:>5d} {0:<6d} {0:>5d}"
        mask = format_ip(mask_of(each.dst.length))
        start = f"{target:<15} {gateway:<15} {mask:<15} {flags:<5}"
        lines.append(f"{start} {numbers} {each.dev or '*'}\n")
    ctx.out("".join(lines))
    return 0


COMMAND: Final = Command(route, usage="route [-n]")
