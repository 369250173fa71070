"""nslookup of busybox up to 1.28, which most of Kubernetes' documentation uses.

It resolves through libc with the full search list; later versions query the servers and exit with 1
if a single name of the list does not exist.
"""

from __future__ import annotations

import socket
from typing import Final

from podwire.emulator.userland.shell.commands.dns.getent import look_up
from podwire.emulator.userland.shell.commands.dns.query import config_of
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.names import ResolveError, resolve

USAGE: Final = """\
BusyBox v1.28.4 (2018-05-22 17:00:17 UTC) multi-call binary.

Usage: nslookup [HOST] [SERVER]

Query the nameserver for the IP address of the given HOST
optionally using a specified DNS server
"""


async def nslookup(ctx: ShellContext, argv: list[str]) -> int:
    """Print the addresses of a host, each with its name."""
    if not 2 <= len(argv) <= 3 or any(word.startswith("-") for word in argv):
        ctx.err(USAGE)
        return 1
    server = argv[2] if len(argv) > 2 else (config_of(ctx).nameservers or ("127.0.0.1",))[0]
    await _print_host(ctx, server, "Server:")
    ctx.out("\n")
    try:
        address = await resolve(ctx, server) if len(argv) > 2 else ""
    except ResolveError:
        ctx.err(f"nslookup: bad address '{server}'\n")
        return 1
    if await _print_host(ctx, argv[1], "Name:", address):
        return 0
    ctx.err(f"nslookup: can't resolve '{argv[1]}'\n")
    return 1


async def _print_host(ctx: ShellContext, host: str, title: str, server: str = "") -> bool:
    """Print a host with its addresses and their names; False if it has none."""
    try:
        _, addresses = await look_up(ctx, host, server)
    except socket.gaierror, OSError:
        if title == "Name:":
            return False
        addresses = [host]  # a server without a name
    ctx.out(f"{title:<10} {host}\n")
    for number, address in enumerate(addresses, 1):
        try:
            name, _ = await look_up(ctx, address, server)
        except socket.gaierror, OSError:
            name = ""
        ctx.out(f"Address {number}: {address}{f' {name}' if name else ''}\n")
    return True


NSLOOKUP: Final = Command(nslookup, usage=USAGE, in_images=(), interruptible=True)
