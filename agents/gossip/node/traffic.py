"""Counts the packets that a tunnel exchanges with each node, from the entries of conntrack."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final, Protocol

from podwire.emulator.net.stack.netfilter.conntrack.connection import Tuple
from podwire.emulator.net.wire import ipip, udp

if TYPE_CHECKING:
    from collections.abc import Collection

    from podwire.emulator.net.stack.netfilter.conntrack.connection import Connection
    from podwire.emulator.net.stack.netfilter.conntrack.table import ConntrackTable

# The entries of conntrack that are searched for each reading of VXLAN's counters, on average.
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


class VxlanCounters:
    """VXLAN has an entry for each direction and source port, which only a search finds.

    A large table is searched less often; in between, the known entries are read.
    """

    def __init__(self, conntrack: ConntrackTable, own_ip: int, port: int) -> None:
        self._conntrack = conntrack
        self._own_ip = own_ip
        self._port = port
        self._budget = 0
        # The packets of each known entry that have been counted.
        self._counted: dict[Connection, int] = {}
        self._sent: Counter[int] = Counter()
        self._received: Counter[int] = Counter()

    def read(self, peers: Collection[int]) -> dict[int, tuple[int, int]]:
        """See ``Counters``."""
        self._budget += SEARCHED_ENTRIES
        if self._budget >= len(self._conntrack):
            self._budget = 0
            self._counted = {
                connection: self._counted.get(connection, 0)
                for connection in self._conntrack
                if connection.proto == udp.PROTO and connection.original.dport == self._port
            }
        for connection, counted in self._counted.items():
            _, source, destination, _, _ = connection.original
            packets = self._counted[connection] = connection.packets[0]
            if source == self._own_ip and destination in peers:
                self._sent[destination] += packets - counted
            elif source in peers:
                self._received[source] += packets - counted
        active = sorted(self._sent.keys() | self._received.keys())
        return {peer: (self._sent[peer], self._received[peer]) for peer in active}
