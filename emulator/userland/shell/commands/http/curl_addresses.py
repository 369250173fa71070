"""The addresses that curl connects to, and those that it connects from."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.addr import address_or_none, format_ip, needs_scope, unbracketed
from podwire.emulator.userland.shell.names import resolve_all

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.commands.http.curl_options import Options
    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.emulator.userland.shell.http import Url


async def addresses_of(ctx: ShellContext, options: Options, url: Url) -> list[str]:
    """Return a URL's addresses, which -4 or -6 can leave empty; raises ResolveError."""
    found = _given(options, url)
    if not found:
        is_literal = address_or_none(url.host.partition("%")[0]) is not None
        found = await resolve_all(ctx, url.host, version=0 if is_literal else options.version)
    if url.host == "localhost":
        found.sort(key=lambda address: ":" in address)  # curl's built-in order
    return [each for each in found if options.version in (0, 6 if ":" in each else 4)]


def _given(options: Options, url: Url) -> list[str]:
    """Return the addresses of the first --resolve that matches."""
    for entry in options.resolve:
        host, port, addresses = [*entry.split(":", 2), "", ""][:3]
        if host.lower() in (url.host, "*") and port == str(url.port):
            return [unbracketed(each) for each in addresses.split(",")]
    return []


def sources_of(ctx: ShellContext, interface: str) -> list[str]:
    """Return the addresses for --interface, which names an address or a device."""
    if not interface:
        return []
    own = [each.ip for each in (*ctx.ns.addrs(), *ctx.ns.addrs(6)) if each.dev == interface]
    return [format_ip(ip) for ip in own if not needs_scope(ip)] or [interface]
