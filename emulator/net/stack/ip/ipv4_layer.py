"""The IPv4 half of a namespace."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.addr import IP_MAX, Prefix
from podwire.emulator.net.stack.hooks import AddressType
from podwire.emulator.net.stack.ip.arp import ArpLayer
from podwire.emulator.net.stack.ip.family import IPV4
from podwire.emulator.net.stack.ip.fib import Route, RouteType
from podwire.emulator.net.stack.ip.ipv4_addressing import Ipv4Addressing
from podwire.emulator.net.stack.ip.ipv4_icmp import Ipv4Icmp
from podwire.emulator.net.stack.ip.ipv4_path import Ipv4Path
from podwire.emulator.net.stack.ip.layer import IpLayer

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs


class Ipv4Layer(IpLayer):
    """Adds IPv4's choice of a source address, and forwarding by device."""

    def __init__(self, ns: NetNs) -> None:
        super().__init__(ns, IPV4)
        self.addressing = Ipv4Addressing(self)
        self.arp = ArpLayer(self)
        self.resolver = self.arp
        self.icmp = Ipv4Icmp(self)
        self.ip = Ipv4Path(self)

    def forwards(self, dev: str) -> bool:
        everywhere = self.sysctl.get(IPV4.forwarding_sysctl, 0)
        return bool(self.sysctl.get(f"net.ipv4.conf.{dev}.forwarding", everywhere))

    def hop_limit(self, dst: int, oif: str = "") -> int:
        return self.ns.sockets.settings.default_ttl

    def route_through(self, dst: int, oif: str) -> Route | None:
        route = self.local.lookup(dst)
        if route is not None and (route.type is RouteType.LOCAL or route.dev == oif):
            return route
        return self.main.lookup(dst, oif)

    def _bound_route(self, dst: int, oif: str) -> Route | None:
        """Any destination counts as on link (ip_route_output_key)."""
        return Route(Prefix(dst, 32), dev=oif, scope="link") if oif in self.ns.devices else None

    def preferred_source(self, route: Route, dst: int) -> int | None:
        if route.type is RouteType.LOCAL:
            return dst
        if route.src is not None:
            return route.src
        device = self.ns.devices[route.dev]
        if route.gateway is None:
            return self.addressing.select(device, dst, "link")
        return self.addressing.select(device, route.gateway)

    def primary_address(self, dev: str, dst: int) -> int | None:
        device = self.ns.devices.get(dev)
        if device is None:
            return None
        route = self.route_output(dst)
        nexthop = dst
        if route is not None and route.dev == dev and route.gateway is not None:
            nexthop = route.gateway
        return self.addressing.select(device, nexthop)

    def address_type(self, ip: int) -> AddressType:
        return AddressType.BROADCAST if ip in (0, IP_MAX) else super().address_type(ip)
