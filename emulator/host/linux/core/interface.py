"""The configuration that a host network namespace shares with its emulated one."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.emulator.net.addr import format_ip, is_loopback
from podwire.emulator.net.stack.ip.fib import RouteType

if TYPE_CHECKING:
    from podwire.emulator.net.stack.ip.fib import Route
    from podwire.emulator.net.stack.netns import NetNs


class Interface(NamedTuple):
    """The one real interface, which represents all emulated ones of the namespace."""

    name: str
    mac: str
    mtu: int
    # (address, prefix length)
    addresses: tuple[tuple[str, int], ...]
    # (destination, prefix length, gateway or "", preferred source or ""), in an order in which
    # they can be added.
    routes: tuple[tuple[str, int, str, str], ...]

    def message(self) -> dict[str, Any]:
        """The same for JSON."""
        return self._asdict()


def interface_of(ns: NetNs, name: str) -> Interface:
    """The real interface for a namespace, called ``name`` like the emulated one.

    The emulated side forwards every packet, so what the real one needs to know is only which source
    address a destination gets.  Raises UsageError if there is no such interface.
    """
    link = ns.link(name)
    addresses = tuple(
        (format_ip(each.ip), each.length if each.dev == name else 32)
        for each in ns.addrs()
        if not is_loopback(each.ip)
    )
    routes: dict[tuple[str, int], tuple[str, int, str, str]] = {}
    for route in ns.routes():
        if route.type is RouteType.UNICAST:
            found = _route(ns, route, name)
            routes.setdefault(found[:2], found)  # the best one is first
    ordered = sorted(routes.values(), key=lambda route: bool(route[2]))
    return Interface(name, link.mac.hex(), link.mtu, addresses, tuple(ordered))


def _route(ns: NetNs, route: Route, name: str) -> tuple[str, int, str, str]:
    hop = route.path(0)
    gateway = hop.gateway if hop.dev == name else None
    source = ns.preferred_source(hop, route.dst.network)
    return (
        format_ip(route.dst.network),
        route.dst.length,
        "" if gateway is None else format_ip(gateway),
        "" if source is None else format_ip(source),
    )
