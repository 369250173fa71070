"""eth0: the node's NIC, whose wire is real UDP datagrams to the other nodes.

To the namespace it is an Ethernet device like any other.  The drivers of two nodes exchange IP
packets, not frames: a VXLAN datagram is sent as it is, any other packet as the payload of a
datagram to the carrier port.  The device itself answers ARP for the peers set with ``peer_set``,
unless the wire would lose the request or the reply.

Packets to send collect in ``egress``; received ones are given to ``receive_vxlan`` and
``receive_carrier``.  Both are batches of equal datagrams back to back, as UDP_SEGMENT and UDP_GRO
carry them.  ``vxlan_port`` is 4789 on nodes with Calico's VXLAN; datagrams to any other VXLAN port
go to the carrier port.

A TCP super-segment is cut here, unless ``takes_gso`` allows it for its peer and the wire has no
fault.  Then ``egress`` has a ``GsoPacket``, which that peer gives to ``receive_gso``.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, ClassVar, Final, NamedTuple

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import BROADCAST_MAC, ZERO_MAC, format_mac
from podwire.emulator.net.stack import gso
from podwire.emulator.net.stack.devices.base import Device
from podwire.emulator.net.stack.flow_cache.log import FlowLog, FlowOutput
from podwire.emulator.net.stack.packet import IPIP, UDP, Drop, DropReason
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.wire import arp, ipv4, udp, vxlan
from podwire.emulator.net.wire.ethernet import ETHERTYPE_ARP, ETHERTYPE_IPV4

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.devices.link_impairments import LinkImpairments
    from podwire.emulator.net.stack.netns import NetNs

# Batches waiting for the driver, which takes them in every iteration of its loop; Linux's
# txqueuelen is 1000 packets.  More are dropped, as by a full transmit ring.
MAX_EGRESS: Final = 4096
_UDP_HEADER: Final = 8
# VXLAN header and inner Ethernet header: what precedes the inner packet.
VXLAN_PREFIX: Final = gso.VXLAN_PREFIX
# The longest UDP payload, less room for what the driver writes before it.
MAX_GSO_BYTES: Final = 65507 - 8


class Egress(NamedTuple):
    """Datagrams to the node ``dst_ip``, ``segment_size`` bytes each (0: one datagram).

    ``kind`` is ``vxlan`` or ``carrier``, ``src_port`` the source port of VXLAN.
    """

    dst_ip: int
    kind: str
    payload: bytes
    segment_size: int
    src_port: int = 0


class GsoPacket(NamedTuple):
    """An ``Egress`` that is not cut yet: a TCP super-segment, which has no checksum."""

    dst_ip: int
    kind: str
    payload: bytes
    gso_size: int
    src_port: int = 0

    def segmented(self) -> Egress:
        """The same as a wire carries it: within the MTU, and with checksums."""
        payload = self.payload
        if self.kind == "vxlan":
            pieces = gso.segments(payload[VXLAN_PREFIX:], self.gso_size, payload[:VXLAN_PREFIX])
        else:
            pieces = gso.outer_segments(payload, self.gso_size)
        size = len(pieces[0]) if len(pieces) > 1 else 0
        return Egress(self.dst_ip, self.kind, b"".join(pieces), size, self.src_port)

    def is_plain(self) -> bool:
        """Whether ``receive_gso`` takes it."""
        payload = self.payload
        if len(payload) > MAX_GSO_BYTES:
            return False
        if self.kind == "vxlan":
            is_ipv4 = payload[VXLAN_PREFIX - 2 : VXLAN_PREFIX] == b"\x08\x00"
            return is_ipv4 and gso.is_super_segment(payload, VXLAN_PREFIX, self.gso_size)
        if gso.has_plain_header(payload, 0) and payload[9] == IPIP:
            return gso.is_super_segment(payload, ipv4.HEADER_LEN, self.gso_size)
        return gso.is_super_segment(payload, 0, self.gso_size)


def _never(what: object) -> bool:
    return False


class Underlay(Device):
    """The NIC; see the module's text."""

    kind: ClassVar[str] = "underlay"
    reports_carrier: ClassVar[bool] = True
    qdisc: ClassVar[str] = "fq_codel"

    def __init__(
        self, ns: NetNs, name: str, mac: bytes, *, vxlan_port: int = vxlan.PORT_LINUX
    ) -> None:
        super().__init__(ns, name, mac)
        self.vxlan_port = vxlan_port
        self.egress: list[Egress | GsoPacket] = []
        self.peers: dict[int, bytes] = {}
        self._by_mac: dict[bytes, int] = {}
        # None while all packets arrive at once.
        self.impairments: LinkImpairments | None = None
        # Whether a peer can be sent super-segments now.
        self.takes_gso: Callable[[int], bool] = _never
        # Takes what would be the first in ``egress``, if it need not wait there for others.
        self.send_now: Callable[[Egress | GsoPacket], bool] = _never

    # -- peers -----------------------------------------------------------------------------------

    def peer_set(self, ip: int, mac: bytes) -> None:
        """Make a node reachable by its address and MAC."""
        self.peer_del(ip)
        self.peers[ip] = mac
        self._by_mac[mac] = ip
        self.ns.kernel.invalidate_flows()

    def peer_del(self, ip: int) -> None:
        """Forget a node; unknown ones are ignored."""
        mac = self.peers.pop(ip, None)
        if mac is not None:
            self._by_mac.pop(mac, None)
            self.ns.kernel.invalidate_flows()

    # -- out -------------------------------------------------------------------------------------

    def take_egress(self) -> list[Egress | GsoPacket]:
        """Return what waits to be sent, and empty the queue."""
        taken = list(self.egress)
        self.egress.clear()
        return taken

    def push(self, item: Egress, skb: Skb | None = None) -> Drop | None:
        """Queue a batch for the driver.  What gets lost on the wire was sent all the same."""
        if self.impairments is None:
            return self._queue(item)
        kernel = self.ns.kernel
        now = kernel.clock()
        arriving = self.impairments.carry(item, now)
        if isinstance(arriving, Drop):
            self.ns.count_drop(arriving, skb)
            return None
        for at, batch in arriving:
            if at > now:
                kernel.timers.at(at, partial(self._queue_late, batch))
            elif drop := self._queue(batch):
                return drop
        return None

    def push_gso(self, item: GsoPacket, skb: Skb | None = None) -> Drop | None:
        """Queue a super-segment, or its pieces."""
        if self.impairments is None and item.is_plain() and self.takes_gso(item.dst_ip):
            return self._queue(item)
        return self.push(item.segmented(), skb)

    def _queue_late(self, item: Egress) -> None:
        if drop := self._queue(item):
            self.ns.count_drop(drop, None)

    def _queue(self, item: Egress | GsoPacket) -> Drop | None:
        if not self.egress and self.send_now(item):
            return None
        if len(self.egress) >= MAX_EGRESS:
            return Drop(DropReason.QUEUE_FULL, f"{self.name}: {MAX_EGRESS} batches are queued")
        self.egress.append(item)
        self.ns.kernel.wake()
        return None

    def _tap(self, skb: Skb, outbound: bool) -> None:
        """Show captures what the wire carries: a super-segment in pieces."""
        if skb.gso_size:
            for data in gso.outer_segments(skb.data, skb.gso_size):
                super()._tap(Skb(skb.dst, skb.src, skb.ethertype, data), outbound)
        else:
            super()._tap(skb, outbound)

    def _xmit(self, skb: Skb) -> Drop | None:
        if skb.ethertype == ETHERTYPE_ARP:
            return self._answer_arp(skb)
        if skb.ethertype != ETHERTYPE_IPV4:
            detail = f"{self.name}: ethertype {skb.ethertype:#06x} is not carried"
            return Drop(DropReason.UNKNOWN_PROTOCOL, detail)
        if skb.dst == BROADCAST_MAC:
            if skb.flow is not None:
                skb.flow.cacheable = False
            for peer in list(self.peers):
                self._carry(skb, peer)
            return None
        peer_ip = self._by_mac.get(skb.dst)
        if peer_ip is None:
            return Drop(
                DropReason.UNDERLAY_UNKNOWN_PEER,
                f"{self.name}: no node has the address {format_mac(skb.dst)}",
            )
        return self._carry(skb, peer_ip)

    def _carry(self, skb: Skb, peer: int) -> Drop | None:
        data = skb.data
        header_len = (data[0] & 15) * 4
        start = header_len + _UDP_HEADER
        src_port = 0
        kind = "carrier"
        if data[9] == UDP and not (data[6] & 0x3F or data[7]) and len(data) >= start + VXLAN_PREFIX:
            src_port = data[header_len] << 8 | data[header_len + 1]
            dst_port = data[header_len + 2] << 8 | data[header_len + 3]
            # A VXLAN datagram to the peer's own address can be sent as a real one.
            if dst_port == self.vxlan_port and int.from_bytes(data[16:20], "big") == peer:
                kind = "vxlan"
        if kind == "carrier":
            src_port, start = 0, 0
        flow = skb.flow
        if flow is not None:
            # VXLAN may carry anything; only IPv4 packets behind plain headers can be cached.
            cut = start + VXLAN_PREFIX if kind == "vxlan" else 0
            if flow.tunnel is not None and data[9] == IPIP and header_len == ipv4.HEADER_LEN:
                cut = header_len
            if len(data) - cut >= ipv4.HEADER_LEN:
                flow.outputs.append(
                    FlowOutput(kind, self, data[cut:], data[start:cut], peer, src_port)
                )
            else:
                flow.cacheable = False
        if skb.gso_size:
            return self.push_gso(GsoPacket(peer, kind, data[start:], skb.gso_size, src_port), skb)
        return self.push(Egress(peer, kind, data[start:], 0, src_port), skb)

    def broken_link(self, ip: int) -> str:
        """See ``Device``."""
        return "" if self.impairments is None else self.impairments.broken(ip)

    def _answer_arp(self, skb: Skb) -> Drop | None:
        try:
            asked = arp.Arp.parse(skb.data)
        except WireError as error:
            return Drop(DropReason.BAD_HEADER, str(error))
        mac = self.peers.get(asked.target_ip)
        if asked.op == arp.REQUEST and mac is not None and skb.dst in (BROADCAST_MAC, mac):
            loss = None if self.impairments is None else self.impairments.ask(asked.target_ip)
            if loss is not None:
                self.ns.count_drop(Drop(DropReason.LINK_BROKEN, loss.reason), skb)
                return None
            answer = arp.Arp(arp.REPLY, mac, asked.target_ip, asked.sender_mac, asked.sender_ip)
            self.ns.kernel.backlog(self, Skb(skb.src, mac, ETHERTYPE_ARP, answer.emit()))
        return None

    # -- in --------------------------------------------------------------------------------------

    def receive_vxlan(self, src_ip: int, src_port: int, payload: bytes, segment_size: int) -> None:
        """Take VXLAN datagrams from the node ``src_ip``, by the flow cache where it can."""
        kernel = self.ns.kernel
        kernel.enter()
        try:
            kernel.flows.receive_vxlan(self, src_ip, src_port, payload, segment_size)
        finally:
            kernel.leave()

    def receive_gso(self, src_ip: int, item: GsoPacket) -> None:
        """Take a super-segment; captures and traces see it as if the sender had cut it."""
        kernel = self.ns.kernel
        if not item.is_plain():
            detail = f"{self.name}: {len(item.payload)} bytes are not a TCP super-segment"
            self.ns.count_drop(Drop(DropReason.BAD_HEADER, detail), None)
        elif kernel.observed:
            _, kind, payload, size, src_port = item.segmented()
            if kind == "vxlan":
                self.receive_vxlan(src_ip, src_port, payload, size)
            else:
                self.receive_carrier(payload, size)
        else:
            kernel.enter()
            try:
                kernel.flows.receive_gso(self, src_ip, item)
            finally:
                kernel.leave()

    def receive_vxlan_slow_path(
        self, src_ip: int, src_port: int, payload: bytes, flow: FlowLog | None, gso_size: int = 0
    ) -> None:
        """Take one VXLAN datagram through every layer."""
        ip = self.ns.address_on(self)
        if ip is None:
            detail = f"{self.name} has no address"
            self.ns.count_drop(Drop(DropReason.NOT_FOR_US, detail), None)
            return
        length = _UDP_HEADER + len(payload)
        if ipv4.HEADER_LEN + length > ipv4.MAX_LENGTH:
            self.ns.count_drop(Drop(DropReason.BAD_HEADER, f"{length} bytes of VXLAN"), None)
            return
        datagram = udp.Udp(src_port, self.vxlan_port, payload).emit(src_ip, ip, with_checksum=False)
        data = ipv4.build(src_ip, ip, UDP, datagram)
        self._receive_packet(data, self.peers.get(src_ip, ZERO_MAC), flow, gso_size)

    def receive_carrier(self, payload: bytes, segment_size: int) -> None:
        """Take whole IPv4 packets."""
        kernel = self.ns.kernel
        kernel.enter()
        try:
            kernel.flows.receive_carrier(self, payload, segment_size)
        finally:
            kernel.leave()

    def receive_carrier_slow_path(
        self, data: bytes, flow: FlowLog | None, gso_size: int = 0
    ) -> None:
        """Take one packet of the carrier through every layer."""
        if len(data) < ipv4.HEADER_LEN:
            detail = f"{self.name}: {len(data)} bytes on the raw IP tunnel port"
            self.ns.count_drop(Drop(DropReason.BAD_HEADER, detail), None)
            return
        mac = self.peers.get(int.from_bytes(data[12:16], "big"), ZERO_MAC)
        self._receive_packet(data, mac, flow, gso_size)

    def _receive_packet(
        self, data: bytes, src_mac: bytes, flow: FlowLog | None, gso_size: int
    ) -> None:
        skb = Skb(self.mac, src_mac, ETHERTYPE_IPV4, data, gso_size=gso_size)
        skb.flow = flow
        tracer = self.ns.kernel.tracer
        if tracer is not None and len(data) >= ipv4.HEADER_LEN:
            skb.trace = tracer.match(data)
        self.receive(skb)
