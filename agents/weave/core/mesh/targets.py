"""Chooses the addresses to connect to, and the times of retries."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.weave.core.channel import MeshError
from podwire.emulator.base.backoff import Backoff, BackoffPolicy, Jitter

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Iterable, Sequence

RETRY: Final = BackoffPolicy(2.0, 360.0, factor=1.5, jitter=Jitter(least=0.5, spread=1.0))
# The time that a newly found peer gets to open the connection, if that is its responsibility.
DEFER_S: Final = 0.5
# A connection that lived for this long is reopened immediately.
STABLE_S: Final = 60.0
# Addresses that are tried at a time.  Peers report each other's, two for each peer at most.
MAX_TARGETS: Final = 8192
# The limit of concurrent connection attempts, because peers can advertise many addresses without a
# listener.  Upstream has no limit.  It equals a peer's limit of connections (200): peers that are
# not dialed at the start are reached through relays, and their votes on the first ring then
# circulate.
MAX_ATTEMPTS: Final = 256


class TargetState(Enum):
    """The state of the attempts to connect to an address."""

    WAITING = "waiting"
    ATTEMPTING = "attempting"
    CONNECTED = "connected"
    # A configured peer that has connected to us itself.
    SUSPENDED = "suspended"


@dataclass(slots=True)
class Target:
    """An address; ``try_at`` is None for one that is never tried again."""

    state: TargetState
    try_at: float | None
    backoff: Backoff
    error: str = ""


class Address(NamedTuple):
    """Where a peer listens; port 0: none was given."""

    host: str
    port: int

    @classmethod
    def parse(cls, text: str) -> Address:
        """Read ``HOST[:PORT]``; raises MeshError."""
        host, colon, port = text.rpartition(":")
        if not colon:
            host, port = port, "0"
        if not (host and ":" not in host and port.isascii() and port.isdigit() and len(port) < 6):
            raise MeshError(f'invalid peer name "{text[:80]}", should be host[:port]')
        if int(port) >= 1 << 16:
            raise MeshError(f'invalid peer name "{text[:80]}", should be host[:port]')
        return cls(host, int(port))

    def text(self, default_port: int) -> str:
        """Write it with a port."""
        return f"{self.host}:{self.port or default_port}"


class Link(NamedTuple):
    """A connection of this peer."""

    address: str
    is_outbound: bool


class Targets:
    """``peers`` are the configured ones, by the text they were given as."""

    def __init__(self, port: int, rng: random.Random) -> None:
        self._port = port
        self._rng = rng
        self.peers: dict[str, Address] = {}
        self.by_address: dict[str, Target] = {}

    def add(self, text: str, address: Address, now: float) -> None:
        """Configure a peer; it is tried immediately, even if that has failed lately."""
        self.peers[text] = address
        target = self.by_address.get(address.text(self._port))
        if target is not None:
            target.try_at = now
            target.backoff.reset()

    def forget(self, text: str) -> None:
        """Remove a configured peer; connections stay."""
        self.peers.pop(text, None)

    def is_configured(self, address: str) -> bool:
        """True if the operator named this address."""
        return any(each.text(self._port) == address for each in self.peers.values())

    # -- deciding ----------------------------------------------------------------------------------

    def choose(
        self,
        links: Sequence[Link],
        discovered: Iterable[str],
        now: float,
        opens_first: Callable[[str], bool],
    ) -> list[str]:
        """The addresses to connect to now.

        ``discovered`` have peers we have no connection with; ``opens_first`` is the mesh's.
        """
        connected = {link.address for link in links}
        inbound_hosts = {link.address.rpartition(":")[0] for link in links if not link.is_outbound}
        wanted = set(discovered)
        configured = set()
        for each in self.peers.values():
            address = each.text(self._port)
            configured.add(address)
            if each.port or each.host not in inbound_hosts:
                wanted.add(address)
        wanted -= connected
        for address in sorted(wanted - self.by_address.keys()):
            if len(self.by_address) < MAX_TARGETS:
                when = now if opens_first(address) else now + DEFER_S
                self.by_address[address] = Target(
                    TargetState.WAITING, when, Backoff(RETRY, self._rng)
                )
        attempts = sum(
            target.state is TargetState.ATTEMPTING for target in self.by_address.values()
        )
        chosen: list[str] = []
        for address, target in list(self.by_address.items()):
            if target.state not in (TargetState.WAITING, TargetState.SUSPENDED):
                continue
            if address not in wanted:
                if address in configured:
                    target.state = TargetState.SUSPENDED
                else:
                    del self.by_address[address]
            elif target.try_at is not None:
                target.state = TargetState.WAITING
                if target.try_at <= now and attempts + len(chosen) < MAX_ATTEMPTS:
                    target.state = TargetState.ATTEMPTING
                    chosen.append(address)
        return chosen

    def next_at(self) -> float | None:
        """When to choose again, if nothing changes before."""
        return min(
            (
                target.try_at
                for target in self.by_address.values()
                if target.state is TargetState.WAITING and target.try_at is not None
            ),
            default=None,
        )

    # -- what became of it -------------------------------------------------------------------------

    def connected(self, address: str) -> None:
        """The peer at this address has introduced itself, and the connection is kept."""
        target = self.by_address.get(address)
        if target is not None:
            target.state = TargetState.CONNECTED

    def ended(self, address: str, error: str, now: float, *, forever: bool = False) -> None:
        """Record a failed attempt or a closed connection; with ``forever``, never retry."""
        target = self.by_address.get(address)
        if target is None:
            return
        target.state, target.error = TargetState.WAITING, error
        if forever:
            target.try_at = None
        elif target.try_at is not None and now > target.try_at + STABLE_S:
            target.try_at = now
            target.backoff.reset()
        else:
            target.try_at = now + target.backoff.next_delay_s()
