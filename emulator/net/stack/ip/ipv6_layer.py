"""The IPv6 half of a namespace, which ``NetNs.ipv6`` creates on first use."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.addr import needs_scope
from podwire.emulator.net.stack.ip.addrconf import Addrconf
from podwire.emulator.net.stack.ip.family import IPV6
from podwire.emulator.net.stack.ip.fib import Route, RouteType
from podwire.emulator.net.stack.ip.ipv6_icmp import Ipv6Icmp
from podwire.emulator.net.stack.ip.ipv6_path import Ipv6Path
from podwire.emulator.net.stack.ip.layer import IpLayer
from podwire.emulator.net.stack.ip.ndp import NdpLayer
from podwire.emulator.net.wire.ipv4 import DEFAULT_TTL

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs


class Ipv6Layer(IpLayer):
    """Adds scopes: a link-local address means something only together with a device."""

    def __init__(self, ns: NetNs) -> None:
        super().__init__(ns, IPV6)
        self.addrconf = Addrconf(self)
        self.addressing = self.addrconf
        self.ndp = NdpLayer(self)
        self.resolver = self.ndp
        self.icmp = Ipv6Icmp(self)
        self.ip = Ipv6Path(self)

    def forwards(self, dev: str) -> bool:
        """A device's own setting only determines whether it acts as a router on its link."""
        return bool(self.sysctl.get(IPV6.forwarding_sysctl))

    def hop_limit(self, dst: int, oif: str = "") -> int:
        route = self.cached_route(dst, oif).route if self.sysctl.has_hop_limits else None
        if route is None:
            return DEFAULT_TTL
        return self.sysctl.ipv6_conf(self.ip.out_device(route).name, "hop_limit")

    def route_through(self, dst: int, oif: str) -> Route | None:
        route = self.local.match(dst)
        if route is not None and route.type is RouteType.LOCAL and not needs_scope(dst):
            return route
        return self.local.lookup(dst, oif) or self.main.lookup(dst, oif)

    def preferred_source(self, route: Route, dst: int) -> int | None:
        if route.src is not None:
            return route.src
        return self.addrconf.select(self.ns.devices[route.dev], dst)

    def primary_address(self, dev: str, dst: int) -> int | None:
        device = self.ns.devices.get(dev)
        return None if device is None else self.addrconf.select(device, dst)
