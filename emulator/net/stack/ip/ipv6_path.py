"""The parts of the network layer that are specific to IPv6 (net/ipv6/ip6_input.c, ip6_output.c)."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import LOOPBACK6, V6, format_ip, is_link_local, is_multicast
from podwire.emulator.net.stack.ip.fib import Route, RouteType
from podwire.emulator.net.stack.ip.ndp import is_discovery
from podwire.emulator.net.stack.ip.path import IpPath
from podwire.emulator.net.stack.packet import TCP, Drop, DropReason, IcmpError, Packet
from podwire.emulator.net.wire import ipv6
from podwire.emulator.net.wire.ipv4 import FRAGMENT_MASK

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.ip.ipv6_layer import Ipv6Layer


class Ipv6Path(IpPath):
    """Adds IPv6's header, scopes and multicast groups, and fragmentation by the sender alone."""

    def __init__(self, layer: Ipv6Layer) -> None:
        super().__init__(layer)
        self._ndp = layer.ndp

    def _validate(self, data: bytes) -> bytes:
        return ipv6.validate(data)

    def _decrement_ttl(self, data: bytes) -> bytes:
        return ipv6.decrement_ttl(data)

    def _send_redirect(self, packet: Packet, route: Route) -> None:
        """Redirects are not emulated."""

    # -- fragments -------------------------------------------------------------------------------

    def _fragment(self, data: bytes, mtu: int) -> list[bytes]:
        try:
            return ipv6.fragment(data, mtu, self._ns.kernel.rng.getrandbits(32))
        except WireError as error:
            self._ns.count_drop(Drop(DropReason.TOO_BIG, str(error)), Packet(data))
            return []

    def _ignores_df(self, packet: Packet, mtu: int) -> bool:
        """A host fragments its own datagrams, a router only what it has reassembled."""
        if packet.frag & FRAGMENT_MASK:
            return False
        if packet.in_dev:
            return 0 < packet.frag_size <= mtu
        return packet.proto != TCP

    def _transmit(self, out: Device, packet: Packet, route: Route) -> Drop | None:
        """Forwarded fragments are no larger than those that were reassembled."""
        mtu = packet.frag_size if packet.in_dev else 0
        if mtu and max(mtu, ipv6.MIN_MTU) < (route.mtu or out.mtu):
            route = replace(route, mtu=max(mtu, ipv6.MIN_MTU))
        return super()._transmit(out, packet, route)

    def split_fragment(self, packet: Packet) -> tuple[int, bytes, bytes]:
        fragment = ipv6.fragment_of(packet.data)
        assert fragment is not None
        header, body = ipv6.split_fragment(packet.data)
        return fragment[0], header, body

    def join_fragments(self, header: bytes, body: bytes) -> bytes:
        return ipv6.with_payload_length(header, len(header) - ipv6.HEADER_LEN + len(body)) + body

    # -- routing ---------------------------------------------------------------------------------

    def _route_input(self, dev: Device, packet: Packet) -> Drop | None:
        src, dst = packet.src, packet.dst
        if is_multicast(src) or src == LOOPBACK6 or dst in (LOOPBACK6, V6):
            self._layer.count("Ip", "InHdrErrors")
            detail = f"{format_ip(src)} > {format_ip(dst)} is invalid on dev {dev.name}"
            return Drop(DropReason.MARTIAN, detail)
        if self._ndp.intercepts(dev, packet):
            return self._deliver(dev, packet)
        if not is_multicast(dst):
            return self._route_unicast(dev, packet, dev.name if is_link_local(dst) else "")
        if packet.flow is not None:
            packet.flow.cacheable = False
        if self._ndp.has_joined(dev, dst):
            return self._deliver(dev, packet)
        if is_discovery(packet):
            # Bridges flood solicitations for other hosts, which are as normal as ARP requests.
            return None
        return self._to_other_group(dev, packet)

    def _validate_source(self, dev: Device, packet: Packet, route: Route | None) -> Drop | None:
        """IPv6 has no rp_filter, and accepts local source addresses."""
        return None

    def _not_forwarded(self, packet: Packet, route: Route | None) -> Drop:
        """Unlike in IPv4, a host also reports that it has no route."""
        return self._rejection(packet, route) or super()._not_forwarded(packet, route)

    def _forward(self, dev: Device, packet: Packet, route: Route) -> Drop | None:
        drop = self._rejection(packet, route)
        if drop is not None:
            return drop
        src = packet.src
        if src == V6 or (is_link_local(src) and route.dev != dev.name):
            detail = f"the source {format_ip(src)} is only valid on dev {dev.name}"
            return Drop(DropReason.MARTIAN, detail, icmp=IcmpError.BEYOND_SCOPE)
        return super()._forward(dev, packet, route)

    def _rejection(self, packet: Packet, route: Route | None) -> Drop | None:
        """A unicast route through lo rejects packets; an unreachable one reports "no route"."""
        if route is not None and route.dev == "lo" and route.type is RouteType.UNICAST:
            route = None
        drop = super()._rejection(packet, route)
        if drop is None or drop.icmp is None:
            return drop
        self._layer.count("Ip", "InNoRoutes" if packet.in_dev else "OutNoRoutes")
        return (
            drop._replace(icmp=IcmpError.NO_ROUTE)
            if drop.reason is DropReason.UNREACHABLE
            else drop
        )

    def _to_other_protocol(self, packet: Packet) -> Drop | None:
        if packet.proto == ipv6.NO_NEXT_HEADER:
            return None
        if packet.proto in ipv6.EXTENSIONS:
            self._layer.count("Ip", "InHdrErrors")
            return Drop(DropReason.BAD_HEADER, f"invalid extension header {packet.proto}")
        self._layer.count("Ip", "InUnknownProtos")
        detail = f"protocol {packet.proto} has no receiver"
        drop = Drop(DropReason.UNKNOWN_PROTOCOL, detail, icmp=IcmpError.PROTOCOL_UNREACHABLE)
        return self._to_raw_receiver(packet, drop)

    def _gets_copy(self, dev: Device, packet: Packet) -> bool:
        return not is_discovery(packet) and self._ndp.has_joined(dev, packet.dst)

    def _group_mac(self, dst: int, route: Route) -> bytes | None:
        return ipv6.multicast_mac(dst) if is_multicast(dst) else None
