"""Resolves host names for commands: IP addresses, /etc/hosts, then the pod network's names."""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import unbracketed
from podwire.emulator.userland.dns.resolver import Resolver, addresses_in, host_entries
from podwire.emulator.userland.program_io import read_text

if TYPE_CHECKING:
    from collections.abc import Container

    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.emulator.userland.shell.options import Arguments

_FAMILIES: Final = {0: 0, 4: socket.AF_INET, 6: socket.AF_INET6}


class ResolveError(Exception):
    """The name has no address."""


def version_of(flags: Container[str] | Arguments) -> int:
    """Return the IP version that the flags ``-4`` and ``-6`` select; 0 without them."""
    return 6 if "6" in flags else 4 if "4" in flags else 0


def busybox_connect_error(address: str, reason: str) -> str:
    """Return busybox's message for a failed connect(2), which names only IPv4 addresses."""
    return f"can't connect to remote host{'' if ':' in address else f' ({address})'}: {reason}"


def libc_of(ctx: ShellContext) -> str:
    """Return ``glibc`` or ``musl``, which order addresses differently."""
    return str(getattr(getattr(ctx.network, "resolver", None), "libc", "glibc"))


def hosts_text(ctx: ShellContext) -> str:
    """Return the text of /etc/hosts, or "" if it cannot be read."""
    return read_text(ctx.files.read, "/etc/hosts")


def name_in_hosts(ctx: ShellContext, address: str) -> str:
    """Return the first name that /etc/hosts has for an address in canonical form, or ""."""
    return next((names[0] for ip, names in host_entries(hosts_text(ctx)) if ip == address), "")


async def resolve(ctx: ShellContext, host: str, *, version: int = 0) -> str:
    """Return the best address of ``host``; see ``resolve_all``."""
    return (await resolve_all(ctx, host, version=version))[0]


async def busybox_resolve(ctx: ShellContext, host: str, *, version: int = 0) -> str:
    """Return the only address that busybox tries, IPv4 if possible; raises ResolveError."""
    found = await resolve_all(ctx, unbracketed(host), version=version)
    return min(found, key=lambda address: ":" in address)


async def resolve_all(ctx: ShellContext, host: str, *, version: int = 0) -> list[str]:
    """Return the addresses of ``host`` in the order of the libc; raises ResolveError without any.

    ``version`` is a command's ``-4`` or ``-6``.  A literal address keeps its zone.
    """
    network = ctx.network
    resolver = getattr(network, "resolver", None)
    if found := addresses_in(hosts_text(ctx), host, version):
        return network.sort_addresses(found, libc_of(ctx))
    if isinstance(resolver, Resolver):
        own = resolver.for_process(ctx.env, version=version)
        network = network.with_resolver(lambda _: own)
    try:
        return await network.getaddrinfo(host, family=_FAMILIES[version])
    except OSError:
        raise ResolveError(host) from None
