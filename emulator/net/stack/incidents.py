"""Well-known kernel bugs that a node has while they are injected as faults.

The DNS and SNAT races need two CPUs that handle packets at the same moment.  This stack handles one
packet at a time, so it recognizes the packets that could lose a race, and draws which of them do.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.faults import DNS_RACE, INVALID_RESET, SNAT_RACE, VXLAN_CHECKSUM
from podwire.emulator.net.stack.devices.qdisc import TX_CHECKSUM, is_on
from podwire.emulator.net.stack.netfilter.conntrack import settings
from podwire.emulator.net.stack.netfilter.conntrack.connection import (
    DST_NAT,
    SEEN_REPLY,
    UDP_STREAM_AFTER_S,
    Connection,
    tuple_of,
)
from podwire.emulator.net.stack.packet import TCP, UDP, Packet
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.wire import ip, tcp
from podwire.emulator.net.wire.ethernet import IP_ETHERTYPES
from podwire.emulator.net.wire.tcp_segment import SEQ_MASK, Segment, emit_packet

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.netns import NetNs

_DNS_PORT: Final = 53
# Queries count as parallel within this time: long enough for a busy host, shorter than any retry.
PARALLEL_S: Final = 0.5
# How far ahead a stray segment is: the largest window that TCP can offer.
STRAY_OFFSET: Final = 1 << 30


class Incidents:
    """The bugs of a node's root namespace, as percentages by name."""

    def __init__(self, ns: NetNs, probabilities: dict[str, float]) -> None:
        self._ns = ns
        self.probabilities = probabilities
        # The latest connection whose source was translated without --random-fully.
        self.predictable_port: Connection | None = None
        # For each bug, the latest connection that it affected, and when.
        self.affected: dict[str, tuple[Connection, float]] = {}

    def _occurs(self, name: str, connection: Connection) -> bool:
        percent, kernel = self.probabilities.get(name), self._ns.kernel
        if percent is None:
            return False
        if kernel.fault_observer is not None and kernel.sandbox is None:
            kernel.fault_observer.susceptible(name, percent)
        if kernel.rng.random() * 100 >= percent:
            return False
        self.affected[name] = connection, kernel.clock()
        return True

    def loses_dns_race(self, connection: Connection, packet: Packet, now: float) -> bool:
        """Return whether a packet loses the DNS race; only a socket's second query can."""
        return (
            connection.proto == UDP
            and connection.original.dport == _DNS_PORT
            and connection.status & (DST_NAT | SEEN_REPLY) == DST_NAT
            and connection.packets[0] == 1
            and now - (connection.stream_at - UDP_STREAM_AFTER_S) < PARALLEL_S
            and tuple_of(packet) == connection.original
            and self._occurs(DNS_RACE, connection)
        )

    def loses_snat_race(self, connection: Connection) -> bool:
        """Return whether a connection that is about to be confirmed loses the SNAT race."""
        return connection is self.predictable_port and self._occurs(SNAT_RACE, connection)

    def add_stray_segment(self, connection: Connection, packet: Packet, reply: bool) -> None:
        """Draw whether data from a Service's endpoint is followed by a stray segment; queue it.

        The rest is the stack's ordinary behavior.  Outside the window, the segment is INVALID and
        keeps the endpoint's address, and the client answers that unknown connection with a RST.
        """
        if INVALID_RESET not in self.probabilities or connection.proto != TCP:
            return
        if not connection.status & DST_NAT:
            return
        if packet.flow is not None:
            # In both directions: cached ACKs would overtake the client's RST.
            packet.flow.cacheable = False
        device = self._ns.devices.get(packet.in_dev)
        if device is None or not reply:
            return
        seq, ack, _, window, length = tcp.window_fields(packet.data, packet.header_len)
        if length and self._occurs(INVALID_RESET, connection):
            stray = Segment((seq + STRAY_OFFSET) & SEQ_MASK, ack, tcp.ACK, window)
            data = emit_packet(packet.src, packet.dst, packet.sport, packet.dport, 0, stray)
            self._ns.kernel.backlog(
                device, Skb(device.mac, device.mac, ip.ethertype_of(data), data)
            )

    def breaks_checksum(self, device: Device, skb: Skb) -> bool:
        """Return whether VXLAN gives a frame from the node to a Service a bad outer checksum.

        On the affected systems, a connection's first packet keeps kube-proxy's mark, so its outer
        UDP flow is masqueraded, which breaks the checksum.  Later packets have no mark, but share
        that flow until its conntrack entry expires: in the 32 s before the seventh SYN.
        """
        if VXLAN_CHECKSUM not in self.probabilities or skb.ethertype not in IP_ETHERTYPES:
            return False
        key = tuple_of(Packet(skb.data))
        if key is None or not is_on(device, TX_CHECKSUM):
            return False
        # After NAT, a packet of the original direction is the inverse of the reply tuple.
        found = self._ns.netfilter.conntrack.lookup(key.inverse())
        if found is None or not found[1] or not found[0].status & DST_NAT:
            return False
        connection, now = found[0], self._ns.kernel.clock()
        if now >= connection.bad_checksum_until and not (
            connection.packets[0] == 1
            and self._ns.is_local(connection.original.src)
            and self._occurs(VXLAN_CHECKSUM, connection)
        ):
            return False
        timeout_s = self._ns.netfilter.conntrack.timeout(settings.UDP_TIMEOUT)
        connection.bad_checksum_until = now + timeout_s
        if skb.flow is not None:
            skb.flow.cacheable = False
        return True


def apply(ns: NetNs, probabilities: dict[str, float]) -> None:
    """Replace the incidents of a namespace."""
    table = ns.netfilter.conntrack
    if table.incidents is None or table.incidents.probabilities != probabilities:
        table.incidents = Incidents(ns, probabilities) if probabilities else None
        ns.kernel.invalidate_flows()
