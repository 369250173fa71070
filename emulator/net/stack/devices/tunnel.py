"""The vxlan and ipip tunnel devices, which encapsulate traffic in IP packets.

A tunnel's own MTU never changes, but each packet is compared with the path MTU to the far end.
For one that does not fit, the tunnel lowers the path MTU to the inner destination, which limits
this namespace's own packets and forwarded IPv6.  IP in IP and a bridge's VXLAN port also send the
ICMP error themselves.

Source: drivers/net/vxlan/vxlan_core.c, net/ipv4/ipip.c.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar, Final

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import IP_MAX, V6, ZERO_MAC, format_ip, format_mac
from podwire.emulator.net.stack import gso
from podwire.emulator.net.stack.devices.base import Device
from podwire.emulator.net.stack.devices.fdb import AGEING_S, Fdb
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.ip.fib import Route, RouteType
from podwire.emulator.net.stack.packet import Drop, DropReason, IcmpError, Packet
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.stack.trace_headers import is_error
from podwire.emulator.net.wire import ethernet, icmpv4, ip, ipip, ipv4, udp, vxlan
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV4, IP_ETHERTYPES

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.steps import Facts

# udp_flow_src_port with no range given takes net.ipv4.ip_local_port_range.
DEFAULT_SOURCE_PORTS: Final = (32768, 60999)
OVERHEAD: Final = 50  # VXLAN_HEADROOM
OVERHEAD6: Final = 70  # VXLAN6_HEADROOM
# How deep tunnels may be nested (XMIT_RECURSION_LIMIT of net/core/dev.h).
MAX_NESTED: Final = 8
# With more source ports, connections rarely share one, and so cannot share a flow cache entry.
MAX_SHARED_PORTS: Final = 16


def flow_hash(data: bytes) -> int:
    """Hash the addresses, protocol and ports of a packet to 32 bits, deterministically."""
    value = 0x811C9DC5
    for byte in ip.flow_key(data):
        value = (value ^ byte) * 0x01000193 & 0xFFFFFFFF
    return value


def dead_loop(device: Device) -> Drop:
    """Return the drop of a packet that is already nested in MAX_NESTED tunnels."""
    return Drop(DropReason.LOOP, f"{device.name}: dead loop, {MAX_NESTED} tunnels deep")


def _circular_route(device: Device, remote: int) -> Drop:
    """Return the drop of a packet whose outer packet would enter the same tunnel (ELOOP)."""
    endpoint = f"the remote endpoint {format_ip(remote)}"
    return Drop(DropReason.LOOP, f"{device.name}: {endpoint} is routed through the tunnel itself")


def _send_outer(device: Vxlan | Ipip, packet: Packet) -> Drop | None:
    """Send an outer packet; its route may lead into another tunnel, MAX_NESTED deep."""
    kernel = device.ns.kernel
    if kernel.nested_tunnels >= MAX_NESTED:
        return dead_loop(device)
    kernel.nested_tunnels += 1
    try:
        return device.link_ns.layer(packet.dst).ip.output_packet(packet)
    finally:
        kernel.nested_tunnels -= 1


def _exceeded_mtu(device: Vxlan | Ipip, skb: Skb, remote: int, route: Route, overhead: int) -> int:
    """Return the MTU that the outer path leaves for inner packets; 0 if this one fits."""
    if route.type is not RouteType.UNICAST:
        return 0
    mtu = device.link_ns.layer(remote).ip.path_mtu(remote, route, skb.trace) - overhead
    length = gso.segment_length(skb.data, skb.gso_size) if skb.gso_size else len(skb.data)
    return max(mtu, 1) if length > mtu else 0


def _inner_packet(skb: Skb) -> Packet | None:
    """Return the IP packet of a frame; None if it has none."""
    return skb.as_packet() if skb.ethertype in IP_ETHERTYPES and ip.has_header(skb.data) else None


def _lower_inner_mtu(device: Device, skb: Skb, mtu: int) -> None:
    """Note the path MTU to the destination of a packet that was routed into the tunnel."""
    if (inner := _inner_packet(skb)) is not None:
        device.ns.layer(inner.dst).icmp.learn_path_mtu(inner.dst, mtu, device.name, skb.trace)


def _drop_oversized(device: Device, skb: Skb, remote: int, mtu: int) -> None:
    """Count the drop of a packet that does not fit the outer path."""
    detail = f"{len(skb.data)} bytes, the path of {device.name} to {format_ip(remote)}"
    device.count_tx_drop(skb, Drop(DropReason.TOO_BIG, f"{detail} has room for {mtu}", mtu=mtu))


def _bridged_error(skb: Skb, mtu: int) -> Skb | None:
    """Return the frame that reports an MTU in the name of the destination, if one is allowed."""
    inner = _inner_packet(skb)
    if inner is None or ethernet.is_group(skb.dst) or inner.frag != ipv4.DF or is_error(inner):
        return None
    family = family_of(inner.dst)
    # No MTU is reported below the size that every host must accept, which also limits errors.
    if mtu < family.max_error_length or inner.src == family.any:
        return None
    quoted = inner.data[: family.max_error_length - family.header_len - icmpv4.HEADER_LEN]
    message = icmpv4.Icmp(*family.icmp_errors[IcmpError.TOO_BIG], mtu, quoted)
    reply = Skb(skb.src, skb.dst, skb.ethertype, ip.build_icmp(inner.dst, inner.src, message))
    reply.trace = skb.trace
    return reply


class Vxlan(Device):
    """A VTEP.  ``srcport`` (0, 0) takes the local port range.

    ``version`` is that of the outer packets, which in IPv6 always have a UDP checksum.
    """

    kind: ClassVar[str] = "vxlan"
    default_mtu: ClassVar[int] = 1500
    rx_header: ClassVar[int] = 0

    def __init__(
        self,
        ns: NetNs,
        name: str,
        mac: bytes,
        *,
        vni: int,
        local: int,
        lower: str,
        port: int,
        learning: bool,
        srcport: tuple[int, int],
        ttl: int = 0,
        ageing_s: int = AGEING_S,
        version: int = 4,
    ) -> None:
        super().__init__(ns, name, mac)
        self.version = version
        self.vni = vni
        self.local = local
        self.remote = 0
        self.lower = lower
        self.port = port
        self.learning = learning
        self.srcport = srcport
        self.ttl = ttl
        self.udp_checksum = False
        self.fdb = Fdb(ns.kernel)
        self.fdb.ageing_s = float(ageing_s)
        self._header = vxlan.header(vni)
        self._ident = 0
        # Outer packets stay in the namespace where the tunnel was made, also if the device is
        # moved.
        self.link_ns = ns

    def destroy(self) -> None:
        """Stop receiving outer packets."""
        self.link_ns.layer_of(self.version).vteps.pop((self.port, self.vni), None)
        self.fdb.close()

    def _fields(self) -> dict[str, object]:
        fields = super()._fields()
        fields |= {
            "vni": self.vni,
            "local": self.local,
            "remote": self.remote,
            "ttl": self.ttl,
            "dev": self.lower,
            "port": self.port,
            "learning": self.learning,
            "srcport": self.srcport,
            "udp_checksum": self.udp_checksum,
            "ageing_s": int(self.fdb.ageing_s),
        }
        return fields

    def mtu_limit(self) -> int:
        """The largest MTU that the lower device can carry."""
        lower = self.link_ns.devices.get(self.lower)
        if lower is None:
            return self.max_mtu
        return lower.mtu - (OVERHEAD6 if self.version == 6 else OVERHEAD)

    def next_ident(self) -> int:
        """Return the identification of the next outer packet."""
        self._ident = (self._ident + 1) & 0xFFFF
        return self._ident

    def source_port(self, data: bytes) -> int:
        """Return the outer source port for an IP packet."""
        low, high = self.srcport if self.srcport[1] else DEFAULT_SOURCE_PORTS
        return low + (flow_hash(data) * (high - low + 1) >> 32)

    def _source_port(self, skb: Skb) -> int:
        low, high = self.srcport if self.srcport[1] else DEFAULT_SOURCE_PORTS
        if skb.ethertype not in IP_ETHERTYPES or not ip.has_header(skb.data):
            return low + (skb.src[5] * (high - low + 1) >> 32)
        flow = skb.flow
        if flow is not None:
            if flow.vxlan is not None or high - low >= MAX_SHARED_PORTS:
                flow.is_general = False
            flow.vxlan = self
        return self.source_port(skb.data)

    def _xmit(self, skb: Skb) -> Drop | None:
        entry = self.fdb.entries.get(skb.dst) or self.fdb.entries.get(ZERO_MAC)
        if entry is None:
            self.tx.add(-1, -skb.length)  # counted as dropped only
            return Drop(
                DropReason.FDB_MISS,
                f"bridge fdb of {self.name}: no entry for {format_mac(skb.dst)}",
            )
        for remote in entry.more:
            if (drop := self._send_to(skb.copy(), remote)) is not None:
                self.count_tx_drop(skb, drop)
        return self._send_to(skb, entry.dst)

    def _admits(self, skb: Skb, remote: int, route: Route) -> bool:
        """Apply the outer path's MTU (skb_tunnel_check_pmtu); False if the frame is dropped.

        The outer packet has no DF in IPv4, so it can be fragmented; in IPv6 it never is.
        """
        is_ipv6 = remote > IP_MAX
        mtu = _exceeded_mtu(self, skb, remote, route, OVERHEAD6 if is_ipv6 else OVERHEAD)
        if not mtu:
            return True
        reply = None
        if self.master is None or skb.src == self.master.mac:
            _lower_inner_mtu(self, skb, mtu)
        if self.master is not None:
            reply = _bridged_error(skb, mtu)
        if reply is None and not is_ipv6:
            return True
        _drop_oversized(self, skb, remote, mtu)
        if reply is not None:
            self.ns.kernel.backlog(self, reply)
        return False

    def _send_to(self, skb: Skb, remote: int) -> Drop | None:
        if skb.trace is not None:
            detail = f"{self.name}: {format_mac(skb.dst)} is at {format_ip(remote)}"
            self.trace(
                skb, "fdb", detail, {"mac": format_mac(skb.dst), "next_hop": format_ip(remote)}
            )
        ns = self.link_ns
        src = ns.source_address(remote) if self.local in (0, V6) else self.local
        if src is None:
            return Drop(DropReason.NO_ROUTE, f"{self.name}: no route to {format_ip(remote)}")
        route = ns.route_output(remote, src=src, mark=skb.mark)
        if route is not None and route.dev == self.name and ns is self.ns:
            return _circular_route(self, remote)
        is_ipv6 = remote > IP_MAX
        if route is not None and not self._admits(skb, remote, route):
            return None
        payload = self._header + skb.frame()
        # IPv6's length field does not count its header.
        total = (0 if is_ipv6 else ipv4.HEADER_LEN) + udp.HEADER_LEN + len(payload)
        if total > ipv4.MAX_LENGTH:
            return Drop(DropReason.TOO_BIG, f"{self.name}: outer packet of {total} bytes")
        sport = self._source_port(skb)
        if is_ipv6:
            ttl, has_checksum = self.ttl or ns.hop_limit(remote), not skb.gso_size
        else:
            ttl, has_checksum = self.ttl or ns.sockets.settings.default_ttl, self.udp_checksum
            if has_checksum and skb.flow is not None:
                skb.flow.cacheable = False  # the flow cache repeats IPv4's outer UDP header
        datagram = udp.build(src, remote, sport, self.port, payload, with_checksum=has_checksum)
        incidents = ns.netfilter.conntrack.incidents
        if incidents is not None and incidents.breaks_checksum(self, skb):
            # The checksum is for another address, as if NAT had not updated it.
            datagram = udp.build(src ^ 1, remote, sport, self.port, payload)
        data = ip.build(src, remote, udp.PROTO, datagram, ttl=ttl, ident=self.next_ident())
        self._ident += gso.further_segments(skb.data, skb.gso_size)
        packet = Packet(data, gso_size=skb.gso_size)
        packet.mark, packet.flow, packet.trace = skb.mark, skb.flow, skb.trace
        if skb.trace is not None:
            detail = f"{self.name}: vni {self.vni} to {format_ip(remote)} port {self.port}"
            facts: Facts = {"device": self.name, "next_hop": format_ip(remote)}
            skb.trace.step(self.ns.name, "encap", detail, packet, facts)
        return _send_outer(self, packet)

    def receive_encapsulated(self, packet: Packet, frame: bytes) -> None:
        """Take the frame of a VXLAN datagram addressed to this VTEP."""
        try:
            dst, src, ethertype, data = ethernet.Frame.parse(frame)
        except WireError as error:
            self.link_ns.count_drop(Drop(DropReason.BAD_HEADER, str(error)), packet)
            return
        skb = Skb(dst, src, ethertype, data, gso_size=packet.gso_size)
        skb.flow, skb.trace = packet.flow, packet.trace
        if self.learning:
            self.fdb.learn(skb, dst=packet.src)
        if skb.trace is not None:
            detail = f"{self.name}: vni {self.vni} from {format_ip(packet.src)}"
            self.trace(skb, "decap", detail, {"next_hop": format_ip(packet.src)})
        # A loop instead of a recursion (gro_cells_receive): a datagram may have a thousand nested
        # in it.
        self.ns.kernel.backlog(self, skb)


class Ipip(Device):
    """An IP-in-IP tunnel.  With ``remote`` 0 the far end is the nexthop of the route.

    ``ttl`` 0 and DF are inherited from the packet inside, as ``ip tunnel`` has it by default.
    ``fwmark`` is the mark with which the tunnel looks up the route to the far end.
    """

    kind: ClassVar[str] = "ipip"
    arp: ClassVar[bool] = False
    ethernet: ClassVar[bool] = False
    default_mtu: ClassVar[int] = 1480
    rx_header: ClassVar[int] = 0

    def __init__(self, ns: NetNs, name: str, *, local: int, remote: int, ttl: int = 0) -> None:
        super().__init__(ns, name, b"")
        self.local = local
        self.remote = remote
        self.ttl = ttl
        self.fwmark = 0
        self.link_ns = ns
        self._ident = ns.next_ident()

    def destroy(self) -> None:
        """Stop receiving outer packets."""
        if self in self.link_ns.tunnels:
            self.link_ns.tunnels.remove(self)

    def _fields(self) -> dict[str, object]:
        ends = {"local": self.local, "remote": self.remote}
        return super()._fields() | ends | {"ttl": self.ttl, "fwmark": self.fwmark}

    def next_ident(self) -> int:
        """The identification of the next outer packet."""
        self._ident = (self._ident + 1) & 0xFFFF
        return self._ident

    def _xmit(self, skb: Skb) -> Drop | None:
        """ip_tunnel_xmit: find the far end and our address towards it, encapsulate, send."""
        # The IPv4 layer left the nexthop where an Ethernet device has the destination address.
        far = self.remote or int.from_bytes(skb.dst, "big")
        ns = self.link_ns
        route = ns.route_output(far, mark=self.fwmark)
        src = self.local or ns.source_address(far)
        if not far or route is None or src is None:
            return Drop(DropReason.NO_ROUTE, f"{self.name}: no route to {format_ip(far)}")
        if route.dev == self.name and ns is self.ns:
            return _circular_route(self, far)
        mtu = _exceeded_mtu(self, skb, far, route, ipv4.HEADER_LEN)
        if mtu and (inner := skb.as_packet()).frag & ipv4.DF:  # tnl_update_pmtu
            _lower_inner_mtu(self, skb, mtu)
            _drop_oversized(self, skb, far, mtu)
            self.ns.icmp.send_error(inner, IcmpError.TOO_BIG, mtu)
            return None
        try:
            data = ipip.encapsulate(skb.data, src, far, ttl=self.ttl, ident=self.next_ident())
        except WireError as error:
            return Drop(DropReason.TOO_BIG, f"{self.name}: {error}")
        self._ident += gso.further_segments(skb.data, skb.gso_size)
        packet = Packet(data, gso_size=skb.gso_size)
        packet.mark, packet.trace = skb.mark, skb.trace
        flow = packet.flow = skb.flow
        if flow is not None:
            # The flow cache writes one outer header; a tunnel in a tunnel takes the slow path.
            flow.cacheable = flow.cacheable and flow.tunnel is None
            flow.tunnel = self
        if skb.trace is not None:
            detail = f"{self.name}: IP in IP to {format_ip(far)}"
            facts: Facts = {"device": self.name, "next_hop": format_ip(far)}
            skb.trace.step(self.ns.name, "encap", detail, packet, facts)
        return _send_outer(self, packet)

    def receive_encapsulated(self, packet: Packet) -> Drop | None:
        """Take a packet of protocol 4 addressed to this tunnel."""
        try:
            inner = ipip.decapsulate(packet.data)
        except WireError as error:
            return Drop(DropReason.BAD_HEADER, str(error))
        if ipv4.tos_of(packet.data) & ipip.ECN_MASK == ipip.CE:
            tos = ipv4.tos_of(inner)
            if not tos & ipip.ECN_MASK:
                detail = (
                    f"{self.name}: the outer header is marked CE, but the inner packet is not "
                    "ECN-capable"
                )
                return Drop(DropReason.BAD_HEADER, detail)
            inner = ipv4.with_tos(inner, tos | ipip.CE)
        skb = Skb(b"", b"", ETHERTYPE_IPV4, inner, gso_size=packet.gso_size)
        skb.mark, skb.flow, skb.trace = packet.mark, packet.flow, packet.trace
        if skb.trace is not None:
            far = format_ip(packet.src)
            self.trace(skb, "decap", f"{self.name}: from {far}", {"next_hop": far})
        self.ns.kernel.backlog(self, skb)
        return None
