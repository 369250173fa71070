"""Lookups of routes, addresses and device settings in a network namespace."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.net.addr import Prefix, format_ip
from podwire.emulator.net.stack.hooks import AddressType
from podwire.emulator.net.stack.ip.family import IPV4
from podwire.emulator.net.stack.ip.fib import Fib, Route, RouteType, path_hash
from podwire.emulator.net.stack.ip.path import REJECTING_ROUTES
from podwire.emulator.net.stack.packet import DropReason, Packet
from podwire.emulator.net.stack.sysctl import NEIGH, Sysctl
from podwire.emulator.net.wire.ipv4 import FRAGMENT_MASK

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.ip.addressing import Addressing
    from podwire.emulator.net.stack.ip.icmp import IcmpLayer
    from podwire.emulator.net.stack.ip.rules import RoutingPolicy
    from podwire.emulator.net.stack.kernel import Kernel

_ADDRESS_TYPES = {
    RouteType.UNICAST: AddressType.UNICAST,
    RouteType.LOCAL: AddressType.LOCAL,
    RouteType.BROADCAST: AddressType.BROADCAST,
    RouteType.BLACKHOLE: AddressType.BLACKHOLE,
    RouteType.UNREACHABLE: AddressType.UNREACHABLE,
    RouteType.PROHIBIT: AddressType.PROHIBIT,
}


class _CachedRoute(NamedTuple):
    dst: int
    generation: int
    route: Route | None
    source: int | None


class Lookups:
    """The base class of ``NetNs``, which creates these tables."""

    addressing: Addressing
    devices: dict[str, Device]
    icmp: IcmpLayer
    kernel: Kernel
    lo: Device
    local: Fib
    main: Fib
    policy: RoutingPolicy | None
    route_notes: dict[Prefix, str]
    sysctl: Sysctl

    def __init__(self) -> None:
        self._last_route = _CachedRoute(0, -1, None, None)
        # Varies the choice among next hops from machine to machine.
        self.hash_seed = 0

    def forwards(self, dev: str) -> bool:
        """True if packets that arrive by ``dev`` may be forwarded."""
        everywhere = self.sysctl.get(IPV4.forwarding_sysctl, 0)
        return bool(self.sysctl.get(f"net.ipv4.conf.{dev}.forwarding", everywhere))

    def device_sysctl(self, name: str, dev: str) -> int:
        """net.ipv4.conf.{all,DEV}.NAME: the larger of the two."""
        sysctl = self.sysctl
        if not sysctl:
            return 0
        return max(
            sysctl.get(f"net.ipv4.conf.all.{name}", 0), sysctl.get(f"net.ipv4.conf.{dev}.{name}", 0)
        )

    def neigh_sysctl(self, name: str, dev: str) -> int:
        """net.ipv4.neigh.DEV.NAME."""
        return self.sysctl.get(f"net.ipv4.neigh.{dev}.{name}", NEIGH[name])

    def is_local(self, ip: int) -> bool:
        """True for an address of this namespace, 127/8 included."""
        route = self.local.match(ip)
        return route is not None and route.type is RouteType.LOCAL

    def local_type(self, ip: int) -> RouteType | None:
        """LOCAL, BROADCAST or None by the local table."""
        route = self.local.match(ip)
        return None if route is None else route.type

    def route_output(
        self, dst: int, oif: str = "", flow_hash: int = 0, src: int = 0, mark: int = 0
    ) -> Route | None:
        """The route a locally generated packet to ``dst`` takes; None if there is none.

        ``flow_hash`` is the path_hash of its flow, for routes with several next hops.
        """
        if self.policy is not None:
            route = self.policy.lookup(dst, src, "lo", oif, mark)
            route = route.path(flow_hash) if route is not None else None
        else:
            route = self.local.lookup(dst)
            if route is not None and (not oif or route.type is RouteType.LOCAL or route.dev == oif):
                return route
            route = self.main.lookup(dst, oif, flow_hash)
        if route is None and oif and oif in self.devices:
            # A socket bound to a device takes anything as on link (ip_route_output_key).
            return Route(Prefix(dst, 32), dev=oif, scope="link")
        return route

    def route_input(self, dst: int, src: int, iif: str, mark: int = 0) -> Route | None:
        """The route of a packet that arrived by ``iif``, with all its next hops."""
        if self.policy is not None:
            return self.policy.lookup(dst, src, iif, "", mark)
        return self.local.lookup(dst) or self.main.match(dst)

    def passes_rp_filter(
        self, src: int, dst: int, iif: str, route: Route | None, mark: int
    ) -> bool:
        """Apply rp_filter to a packet that takes ``route`` (__fib_validate_source)."""
        mode = self.device_sysctl("rp_filter", iif)
        if not mode:
            return True
        if self.policy is None:
            back = self.main.match(src)
        else:
            out = route.dev if route is not None and route.type is RouteType.UNICAST else ""
            mark = mark if self.device_sysctl("src_valid_mark", iif) else 0
            back = self.policy.lookup(src, dst, out or "lo", "", mark)
        return back is not None and back.type is RouteType.UNICAST and (mode != 1 or back.uses(iif))

    def path_hash(self, packet: Packet) -> int:
        """The path_hash of a packet: of its addresses, with ports if the policy is 1 (layer 4)."""
        if self.sysctl.get("net.ipv4.fib_multipath_hash_policy"):
            if packet.flow is not None:
                packet.flow.is_general = False
            # All fragments of a packet take one path, although only the first has ports.
            ports = 0 if packet.frag & FRAGMENT_MASK else packet.sport << 16 | packet.dport
            more = packet.proto << 32 | ports
            return self.flow_hash(packet.src, packet.dst, more)
        return self.flow_hash(packet.src, packet.dst)

    def flow_hash(self, src: int, dst: int, more: int = 0) -> int:
        """This namespace's path_hash of a flow."""
        return path_hash(src, dst, more ^ self.hash_seed)

    def source_address(self, dst: int) -> int | None:
        """The source address of a packet to ``dst``; None if there is no route."""
        return self._cached_route(dst).source

    def _cached_route(self, dst: int) -> _CachedRoute:
        """Look up the route for a socket's datagram; the last result is cached until a change."""
        cached = self._last_route
        if cached.dst != dst or cached.generation != self.kernel.generation:
            route = self.route_output(dst)
            source = None
            if route is not None and route.type not in REJECTING_ROUTES:
                source = self.preferred_source(route, dst)
            cached = self._last_route = _CachedRoute(dst, self.kernel.generation, route, source)
        return cached

    def route_rejection(self, dst: int, src: int = 0) -> DropReason | None:
        """Why packets to ``dst`` cannot be sent from here; None if they can."""
        route = self.route_output(dst, src=src)
        if route is None:
            return DropReason.NO_ROUTE
        rejection = REJECTING_ROUTES.get(route.type)
        return rejection[0] if rejection is not None else None

    def preferred_source(self, route: Route, dst: int) -> int | None:
        """The source a route gives to packets for ``dst``."""
        if route.type is RouteType.LOCAL:
            return dst
        if route.src is not None:
            return route.src
        if route.gateway is None:
            return self.select_address(self.devices[route.dev], dst)
        return self.addressing.select(self.devices[route.dev], route.gateway)

    def select_address(self, dev: Device, dst: int) -> int | None:
        """inet_select_addr for a neighbor on a device; addresses of scope link qualify."""
        return self.addressing.select(dev, dst, "link")

    def address_on(self, dev: Device) -> int | None:
        """The primary address of a device itself; None if it has none."""
        found = self.addressing.of(dev.name)
        return found[0].ip if found else None

    def route_mtu(self, dst: int, src: int = 0) -> int:
        """The MTU of the route to ``dst``, in bytes; 576 without a route."""
        policy = self.policy
        route = self._cached_route(dst).route if policy is None else self.route_output(dst, src=src)
        if route is None or not route.dev:
            return 576
        if route.type is RouteType.LOCAL:
            # A super-segment's length field is 16 bits, lo's MTU is one more than fits.
            return min(self.lo.mtu, 65535)
        mtu = route.mtu or self.devices[route.dev].mtu
        return min(mtu, self.path_mtu(dst) or mtu)

    def path_mtu(self, dst: int) -> int | None:
        """The path MTU to ``dst`` that a router reported; None if there is none."""
        return self.icmp.path_mtu(dst)

    def address_type(self, ip: int) -> AddressType:
        """inet_addr_type: what an address is to this namespace."""
        if ip >> 28 == 0xE:
            return AddressType.MULTICAST
        if ip in (0, 0xFFFFFFFF):
            return AddressType.BROADCAST
        route = self.local.lookup(ip)
        return AddressType.UNICAST if route is None else _ADDRESS_TYPES[route.type]

    def address_type_on(self, ip: int, dev: str) -> AddressType:
        """inet_dev_addr_type: an address of another device counts as unicast."""
        kind = self.address_type(ip)
        route = self.local.lookup(ip)
        return kind if route is None or route.dev == dev else AddressType.UNICAST

    def reverse_path_ok(
        self, src: int, dev: str, *, loose: bool, accept_local: bool, dst: int = 0, mark: int = 0
    ) -> bool:
        """rpfilter_lookup_reverse."""
        route = self.route_input(src, dst, "lo", mark)
        if route is None:
            return False
        if route.type is RouteType.LOCAL:
            if not accept_local:
                return False
        elif route.type is not RouteType.UNICAST:
            return False
        return loose or route.uses(dev)

    def primary_address(self, dev: str, dst: int) -> int | None:
        """The address MASQUERADE takes on ``dev`` for a packet to ``dst``; None if it has none."""
        device = self.devices.get(dev)
        if device is None:
            return None
        route = self.route_output(dst)
        nexthop = dst
        if route is not None and route.dev == dev and route.gateway is not None:
            nexthop = route.gateway
        return self.addressing.select(device, nexthop)

    def route_text(self, route: Route, dst: int) -> str:
        """A route in one line, for traces."""
        text = f"{format_ip(dst)}: {'' if route.type is RouteType.UNICAST else route.type + ' '}"
        text += "default" if route.dst.length == 0 else str(route.dst)
        if route.gateway is not None:
            text += f" via {format_ip(route.gateway)}"
        if route.dev:
            text += f" dev {route.dev}"
        text += "" if route.table in ("main", "local") else f" table {route.table}"
        text += " onlink" if route.onlink else ""
        note = self.route_notes.get(route.dst)
        return f"{text}  # {note}" if note else text
