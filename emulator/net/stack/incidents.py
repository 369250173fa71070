"""Well-known kernel bugs that a node has while they are injected as faults.

Both races need two CPUs that handle packets at the same moment.  This stack handles one packet at
a time, so it recognizes the packets that could lose a race, and draws which of them do.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.faults import DNS_RACE, SNAT_RACE, VXLAN_CHECKSUM
from podwire.emulator.net.stack.devices.qdisc import TX_CHECKSUM, is_on
from podwire.emulator.net.stack.netfilter.conntrack.connection import (
    DST_NAT,
    SEEN_REPLY,
    UDP_STREAM_AFTER_S,
    Connection,
    tuple_of,
)
from podwire.emulator.net.stack.packet import UDP, Packet
from podwire.emulator.net.wire.ethernet import ETHERTYPE_IPV4

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.skb import Skb

_DNS_PORT: Final = 53
# Queries count as parallel within this time: long enough for a busy host, shorter than any retry.
PARALLEL_S: Final = 0.5


class Incidents:
    """The bugs of a node's root namespace, as percentages by name."""

    def __init__(self, ns: NetNs, probabilities: dict[str, float]) -> None:
        self._ns = ns
        self.probabilities = probabilities
        # The latest connection whose source was translated without --random-fully.
        self.predictable_port: Connection | None = None

    def _occurs(self, name: str) -> bool:
        percent = self.probabilities.get(name)
        return percent is not None and self._ns.kernel.rng.random() * 100 < percent

    def loses_dns_race(self, connection: Connection, packet: Packet, now: float) -> bool:
        """Decide on a packet of a known connection: the second query of a socket can lose."""
        return (
            connection.proto == UDP
            and connection.original.dport == _DNS_PORT
            and connection.status & (DST_NAT | SEEN_REPLY) == DST_NAT
            and connection.packets[0] == 1
            and now - (connection.stream_at - UDP_STREAM_AFTER_S) < PARALLEL_S
            and tuple_of(packet) == connection.original
            and self._occurs(DNS_RACE)
        )

    def loses_snat_race(self, connection: Connection) -> bool:
        """Decide on a connection that is about to be confirmed."""
        return connection is self.predictable_port and self._occurs(SNAT_RACE)

    def breaks_checksum(self, device: Device, skb: Skb) -> bool:
        """Decide on a frame that enters a VXLAN device: those from the node to a Service can."""
        if VXLAN_CHECKSUM not in self.probabilities or skb.ethertype != ETHERTYPE_IPV4:
            return False
        key = tuple_of(Packet(skb.data))
        if key is None or not is_on(device, TX_CHECKSUM):
            return False
        # After NAT, a packet of the original direction is the inverse of the reply tuple.
        found = self._ns.netfilter.conntrack.lookup(key.inverse())
        if found is None or not found[1] or not found[0].status & DST_NAT:
            return False
        if not self._ns.is_local(found[0].original.src):
            return False
        if skb.flow is not None:
            skb.flow.cacheable = False
        return self._occurs(VXLAN_CHECKSUM)


def apply(ns: NetNs, probabilities: dict[str, float]) -> None:
    """Replace the incidents of a namespace."""
    table = ns.netfilter.conntrack
    if table.incidents is None or table.incidents.probabilities != probabilities:
        table.incidents = Incidents(ns, probabilities) if probabilities else None
        ns.kernel.invalidate_flows()
