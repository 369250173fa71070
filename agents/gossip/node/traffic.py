"""Counts the packets that this node exchanges with others, from the entries of conntrack."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final, Protocol

from podwire.agents.gossip.core.membership import PORT
from podwire.emulator.kube.metallb.roster import BUILT_IN_PORT
from podwire.emulator.net.stack.netfilter.conntrack.connection import DYING, Tuple
from podwire.emulator.net.stack.netfilter.conntrack.tcp_states import TcpState
from podwire.emulator.net.wire import ipip, tcp, udp

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Container, Iterator, Mapping

    from podwire.agents.gossip.core.routing import NodeIps
    from podwire.emulator.net.stack.netfilter.conntrack.connection import Connection
    from podwire.emulator.net.stack.netfilter.conntrack.table import ConntrackTable

# The ports of memberlist in gossip and in MetalLB's speakers.  Their probes never pause, so they
# would make every idle node read its counters and test its links like a busy one.
_PROBE_PORTS: Final = frozenset((PORT, PORT + 1, BUILT_IN_PORT))
# An entry stays in these states for up to two minutes, without further packets.
_CLOSED: Final = (TcpState.TIME_WAIT, TcpState.CLOSE)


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
    """The open connections that ``is_wanted`` selects; each entry is examined only once."""

    def __init__(self, conntrack: ConntrackTable, is_wanted: Callable[[Connection], bool]) -> None:
        self._conntrack = conntrack
        self._is_wanted = is_wanted
        self._next_ident = 0
        # The packets of each selected entry that have been counted.
        self._counted: dict[Connection, list[int]] = {}

    def select_again(self) -> None:
        """Add the examined entries that ``is_wanted`` now selects, without their past packets."""
        for connection in self._conntrack:
            if connection.ident < self._next_ident and self._is_wanted(connection):
                self._counted.setdefault(connection, [*connection.packets])

    def new_packets(self) -> Iterator[tuple[Connection, int, int]]:
        """Yield the entries with packets since the last call: original ones, and replies."""
        for connection in self._conntrack.newest(len(self._conntrack)):
            if connection.ident < self._next_ident:
                break
            if self._is_wanted(connection):
                self._counted.setdefault(connection, [0, 0])
        self._next_ident = self._conntrack.next_ident
        changed = [
            (connection, counted)
            for connection, counted in self._counted.items()
            if connection.packets != counted or connection.status & DYING
        ]
        for connection, counted in changed:
            original, replies = self._counted[connection] = [*connection.packets]
            if connection.status & DYING or connection.tcp_state in _CLOSED:
                del self._counted[connection]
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
    """The packets between the nodes' own addresses, except those of memberlist and the tunnels."""

    def __init__(
        self, conntrack: ConntrackTable, own_ips: Collection[int], vxlan_port: int
    ) -> None:
        self._own_ips = own_ips
        self._vxlan_port = vxlan_port
        self._search = _Search(conntrack, self._is_wanted)
        self._names: dict[int, str] = {}
        self._counts: dict[str, tuple[int, int]] = {}

    def set_nodes(self, nodes: Mapping[str, NodeIps]) -> None:
        """Set the nodes whose packets are counted."""
        self._names = {ip: name for name, ips in nodes.items() for ip in ips if ip}
        self._search.select_again()
        self._counts = {name: counts for name, counts in self._counts.items() if name in nodes}

    def _is_wanted(self, connection: Connection) -> bool:
        proto, _, _, sport, dport = connection.original
        if proto in (udp.PROTO, tcp.PROTO) and not _PROBE_PORTS.isdisjoint((sport, dport)):
            return False
        if proto == ipip.PROTO or (proto == udp.PROTO and dport == self._vxlan_port):
            return False
        return any(map(self._sender, (connection.original, connection.reply)))

    def _sender(self, arriving: Tuple) -> str | None:
        """Return the node that sends the packets with this tuple to this one, if any.

        Whatever NAT does, the tuple of the arriving packets has the addresses on the link.
        """
        return self._names.get(arriving.src) if arriving.dst in self._own_ips else None

    def read(self, relayed: Container[str]) -> Mapping[str, tuple[int, int]]:
        """Return the packets sent to and received from the nodes that had any.

        The packets for the ``relayed`` ones are left to the tunnel's counters.
        """
        for connection, original, replies in self._search.new_packets():
            for arriving, sent, received in (
                (connection.original, replies, original),
                (connection.reply, original, replies),
            ):
                if (name := self._sender(arriving)) and name not in relayed:
                    before = self._counts.get(name, (0, 0))
                    self._counts[name] = before[0] + sent, before[1] + received
        return self._counts
