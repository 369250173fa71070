"""hostname: prints the host name or addresses."""

from __future__ import annotations

from typing import Final

from podwire.emulator.net.addr import format_ip, needs_scope
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.options import Syntax, not_emulated

_SYNTAX: Final = Syntax(
    "i|ip-address I|all-ip-addresses s|short f|fqdn|long|A|all-fqdns d|domain",
    missing="a b F y",
    most=1,
)


async def hostname(ctx: ShellContext, argv: list[str]) -> int:
    """Print the name of the node or pod, with -i or -I its addresses."""
    args = _SYNTAX.parse(argv)
    if args.operands:
        raise not_emulated("setting the host name")
    if "i" in args or "I" in args:
        ipv4, ipv6 = (
            [
                format_ip(a.ip)
                for a in ctx.ns.addrs(version)
                if a.dev != "lo" and not needs_scope(a.ip)
            ]
            for version in (4, 6)
        )
        found = ipv4 + ipv6
        if "i" in args:
            # busybox resolves its name for one family, and glibc prefers IPv6.
            found = (ipv4 or ipv6) if ctx.style == "busybox" else ipv6 + ipv4
        ctx.out(" ".join(found) + ("\n" if "i" in args else " \n"))
    elif "s" in args:
        ctx.out(ctx.hostname.partition(".")[0] + "\n")
    elif "f" in args or "d" in args:
        hosts = ctx.files.read("/etc/hosts") if ctx.files.exists("/etc/hosts") else b""
        words = hosts.decode("utf-8", "replace").split()
        name = next((word for word in words if word.startswith(f"{ctx.hostname}.")), ctx.hostname)
        ctx.out((name if "f" in args else name.partition(".")[2]) + "\n")
    else:
        ctx.out(ctx.hostname + "\n")
    return 0


COMMAND: Final = Command(hostname, usage="hostname [-i|-I|-f|-s]")
