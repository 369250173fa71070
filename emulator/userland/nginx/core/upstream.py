"""Upstream groups: selects the next server and temporarily skips failed ones."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from collections.abc import Container, Sequence

MAX_FAILS: Final = 1
FAIL_TIMEOUT_S: Final = 10.0
# After so many servers that cannot be used, ip_hash falls back to round robin.
HASH_TRIES: Final = 20


@dataclass(slots=True)
class Peer:
    """One address of an upstream server, with nginx's account of it."""

    host: str
    port: int
    weight: int = 1
    max_fails: int = MAX_FAILS
    fail_timeout_s: float = FAIL_TIMEOUT_S
    max_conns: int = 0
    backup: bool = False
    down: bool = False
    # What the smooth weighted round robin counts.
    current: int = 0
    effective: int = field(init=False)
    fails: int = 0
    accessed_s: float = 0.0
    checked_s: float = 0.0
    connections: int = 0

    def __post_init__(self) -> None:
        self.effective = self.weight

    @property
    def address(self) -> str:
        """``10.2.1.4:80``, as in $upstream_addr."""
        return join_host_port(self.host, self.port)

    def usable(self, *, now_s: float, alone: bool = False) -> bool:
        """False while the server is left out after failures, and if it has all connections.

        One that is ``alone`` in its group is never left out.
        """
        if self.down or (self.max_conns and self.connections >= self.max_conns):
            return False
        failed = not alone and self.max_fails and self.fails >= self.max_fails
        return not failed or now_s - self.checked_s > self.fail_timeout_s


@dataclass(slots=True)
class Upstream:
    """A group of servers; ``method`` is "", ``ip_hash`` or ``least_conn``."""

    name: str
    peers: Sequence[Peer]
    method: str = ""

    def choose(
        self, tried: Container[int], client: str, *, now_s: float
    ) -> tuple[int, Peer] | None:
        """The next server that was not tried yet, and its number; None if there is none."""
        for backup in (False, True):
            usable = {
                number: peer
                for number, peer in enumerate(self.peers)
                if peer.backup == backup and number not in tried
                and peer.usable(now_s=now_s, alone=len(self.peers) == 1)
            }  # fmt: skip
            if usable:
                number = self._next(usable, client)
                peer = self.peers[number]
                if now_s - peer.checked_s > peer.fail_timeout_s:
                    peer.checked_s = now_s
                peer.connections += 1
                return number, peer
        return None

    def _next(self, usable: dict[int, Peer], client: str) -> int:
        if self.method == "ip_hash" and client.count(".") == 3:
            # The first three bytes of the address: a /24 network has one server.
            value = 89
            for _ in range(HASH_TRIES):
                for part in client.split(".")[:3]:
                    value = (value * 113 + int(part)) % 6271
                number = self._weighted(value)
                if number in usable:
                    return number
        if self.method == "least_conn":
            least = min(peer.connections / peer.weight for peer in usable.values())
            usable = {
                number: peer
                for number, peer in usable.items()
                if peer.connections / peer.weight == least
            }
        return self._round_robin(usable)

    def _weighted(self, value: int) -> int:
        """The server in whose share of all weights a hash falls."""
        left = value % sum(peer.weight for peer in self.peers)
        for number, peer in enumerate(self.peers):
            if left < peer.weight:
                return number
            left -= peer.weight
        raise AssertionError(value)

    def _round_robin(self, usable: dict[int, Peer]) -> int:
        total, best = 0, -1
        for number, peer in usable.items():
            peer.current += peer.effective
            total += peer.effective
            if peer.effective < peer.weight:
                peer.effective += 1
            if best < 0 or peer.current > self.peers[best].current:
                best = number
        self.peers[best].current -= total
        return best

    def report(self, peer: Peer, *, failed: bool, now_s: float) -> None:
        """Count the end of a request to a server."""
        peer.connections = max(0, peer.connections - 1)
        if failed:
            peer.fails += 1
            peer.accessed_s = peer.checked_s = now_s
            if peer.max_fails:
                peer.effective = max(0, peer.effective - peer.weight // peer.max_fails)
        elif peer.accessed_s < peer.checked_s:
            peer.fails = 0
