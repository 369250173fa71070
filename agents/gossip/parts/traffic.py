"""Finds nodes that get packets through the tunnel and send none back."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.netfilter.conntrack.connection import Tuple
from podwire.emulator.net.stack.packet import IPIP

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from podwire.emulator.net.stack.netfilter.conntrack.table import ConntrackTable

# How often to look while packets are sent, and for how long after the last one: programs that talk
# to each other often pause for a second.  How long a node may be silent.
CHECK_S: Final = 0.2
BUSY_S: Final = 2.0
SILENT_S: Final = 0.15


@dataclass(slots=True)
class _Peer:
    heard: int = 0
    # What had been sent when it was last heard, or returned as silent.
    sent: int = 0
    silent_since: float | None = None


class TunnelTraffic:
    """Compares the counters that conntrack has for IP in IP with each node."""

    def __init__(
        self, conntrack: ConntrackTable, own_ip: int, count_sent: Callable[[], int]
    ) -> None:
        """``count_sent`` returns how many packets the tunnel has sent in all."""
        self._conntrack = conntrack
        self._own_ip = own_ip
        self._count_sent = count_sent
        self._sent = 0
        self._busy_until = 0.0
        # True if packets were sent lately or an answer is waited for: look again soon.
        self.is_busy = False
        self._peers: dict[int, _Peer] = {}

    def silent(self, ips: Iterable[int], now: float) -> list[int]:
        """Return the nodes of ``ips`` that have been silent for SILENT_S since a packet to them."""
        sent_before, self._sent = self._sent, self._count_sent()
        if self._sent == sent_before and not self.is_busy:
            return []
        if self._sent != sent_before:
            self._busy_until = now + BUSY_S
        self.is_busy = now < self._busy_until
        found = []
        for ip in ips:
            entry = self._conntrack.lookup(Tuple(IPIP, self._own_ip, ip, 0, 0))
            if entry is None:
                self._peers.pop(ip, None)
                continue
            connection, is_reply = entry
            sent, heard = connection.packets[is_reply], connection.packets[not is_reply]
            peer = self._peers.setdefault(ip, _Peer())
            if heard == peer.heard and sent != peer.sent:
                if peer.silent_since is None:
                    peer.silent_since = now
                if now - peer.silent_since < SILENT_S:
                    self.is_busy = True
                    continue
                found.append(ip)
            peer.heard, peer.sent, peer.silent_since = heard, sent, None
        return found
