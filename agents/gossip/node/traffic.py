"""Counts the packets that this node exchanges with others, from the entries of conntrack."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final, Protocol

from podwire.agents.gossip.core.membership import PORT
from podwire.emulator.net.stack.netfilter.conntrack.connection import Tuple
from podwire.emulator.net.wire import ipip, tcp, udp

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Container, Iterator, Mapping

    from podwire.agents.gossip.core.routing import NodeIps
    from podwire.emulator.net.stack.netfilter.conntrack.connection import Connection
    from podwire.emulator.net.stack.netfilter.conntrack.table import ConntrackTable

# The entries of conntrack that are searched for each reading of a set of counters, on average.
SEARCHED_ENTRIES: Final = 2000


class Counters(Protocol):
    """The packet counters of one tunnel."""

    def read(self, peers: Collection[int]) -> dict[int, tuple[int, int]]:
        """Return the packets sent to and received from the peers that had any."""


class IpipCounters:
    """IP in IP has one entry for each pair of nodes."""

    def __init__(self, conntrack: ConntrackTable, own_ip: int) -> None:
        self._conntrack = conntrack
        self._own_ip = own_ip

    def read(self, peers: Collection[int]) -> dict[int, tuple[int, int]]:
        """See ``Counters``."""
        counters = {}
        for peer in peers:
            entry = self._conntrack.lookup(Tuple(ipip.PROTO, self._own_ip, peer, 0, 0))
            if entry is not None:
                connection, is_reply = entry
                counters[peer] = connection.packets[is_reply], connection.packets[not is_reply]
        return counters


class _Search:
    """The entries that ``is_wanted`` selects.

    A large table is searched less often; in between, the known entries are read.
    """

    def __init__(self, conntrack: ConntrackTable, is_wanted: Callable[[Connection], bool]) -> None:
        self._conntrack = conntrack
        self._is_wanted = is_wanted
        self._budget = 0
        # The packets of each known entry that have been counted.
        self._counted: dict[Connection, tuple[int, int]] = {}

    def new_packets(self) -> Iterator[tuple[Connection, int, int]]:
        """Yield each entry with its packets since the last call: original ones, and replies."""
        self._budget += SEARCHED_ENTRIES
        if self._budget >= len(self._conntrack):
            self._budget = 0
            self._counted = {
                connection: self._counted.get(connection, (0, 0))
                for connection in filter(self._is_wanted, self._conntrack)
            }
        for connection, counted in self._counted.items():
            original, replies = connection.packets
            self._counted[connection] = original, replies
            yield connection, original - counted[0], replies - counted[1]


class VxlanCounters:
    """VXLAN has an entry for each direction and source port, which only a search finds."""

    def __init__(self, conntrack: ConntrackTable, own_ip: int, port: int) -> None:
        self._own_ip = own_ip
        self._search = _Search(
            conntrack, lambda each: each.proto == udp.PROTO and each.original.dport == port
        )
        self._sent: Counter[int] = Counter()
        self._received: Counter[int] = Counter()

    def read(self, peers: Collection[int]) -> dict[int, tuple[int, int]]:
        """See ``Counters``."""
        for connection, packets, _ in self._search.new_packets():
            _, source, destination, _, _ = connection.original
            if source == self._own_ip and destination in peers:
                self._sent[destination] += packets
            elif source in peers:
                self._received[source] += packets
        active = sorted(self._sent.keys() | self._received.keys())
        return {peer: (self._sent[peer], self._received[peer]) for peer in active}


class DirectCounters:
    """The packets between the nodes' own addresses, except those of gossip and the tunnels."""

    def __init__(
        self, conntrack: ConntrackTable, own_ips: Collection[int], vxlan_port: int
    ) -> None:
        self._own_ips = own_ips
        self._vxlan_port = vxlan_port
        self._search = _Search(conntrack, self._is_wanted)
        self._counts: dict[str, tuple[int, int]] = {}

    def _is_wanted(self, connection: Connection) -> bool:
        proto, _, destination, sport, dport = connection.original
        if proto in (udp.PROTO, tcp.PROTO) and PORT in (sport, dport):
            return False
        if proto == ipip.PROTO or (proto == udp.PROTO and dport == self._vxlan_port):
            return False
        return destination in self._own_ips or connection.reply.dst in self._own_ips

    def read(
        self, nodes: Mapping[str, NodeIps], relayed: Container[str]
    ) -> dict[str, tuple[int, int]]:
        """Return the packets sent to and received from the ``nodes`` that had any.

        The packets for the ``relayed`` ones are left to the tunnel's counters.
        """
        counts = self._counts = {name: n for name, n in self._counts.items() if name in nodes}
        names = {ip: name for name, ips in nodes.items() if name not in relayed for ip in ips}
        for connection, original, replies in self._search.new_packets():
            # Whatever NAT does, the tuple of the arriving packets has the addresses on the link.
            for arriving, sent, received in (
                (connection.original, replies, original),
                (connection.reply, original, replies),
            ):
                if arriving.dst in self._own_ips and (name := names.get(arriving.src)):
                    before = counts.get(name, (0, 0))
                    counts[name] = before[0] + sent, before[1] + received
        return dict(counts)
