"""Resolves host names for commands: IP addresses, /etc/hosts, then the pod network's names."""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, parse_ip
from podwire.emulator.userland.dns.resolver import Resolver

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.context import ShellContext


class ResolveError(Exception):
    """The name has no address."""


def parse_hosts(text: str) -> dict[str, str]:
    """Read /etc/hosts: name → first IPv4 address."""
    table: dict[str, str] = {}
    for line in text.splitlines():
        address, *names = line.partition("#")[0].split() or [""]
        if ":" in address:
            continue
        for name in names:
            table.setdefault(name.lower(), address)
    return table


async def resolve(ctx: ShellContext, host: str, *, ipv4_only: bool = False) -> str:
    """Return the address of ``host`` as text; raises ResolveError if it has none.

    ``ipv4_only`` is a command's ``-4``, which sends no AAAA query.
    """
    try:
        return format_ip(parse_ip(host))
    except UsageError:
        pass
    try:
        table = parse_hosts(ctx.files.read("/etc/hosts").decode("utf-8", "replace"))
    except OSError:
        table = {}
    if host.lower() in table:
        return table[host.lower()]
    network = ctx.network
    if isinstance(resolver := getattr(network, "resolver", None), Resolver):
        own = resolver.for_process(ctx.env, ipv4_only=ipv4_only)
        network = network.with_resolver(lambda _: own)
    try:
        return (await network.getaddrinfo(host))[0]
    except (socket.gaierror, OSError):
        raise ResolveError(host) from None
