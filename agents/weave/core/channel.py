"""The interface between the mesh and the protocols that it carries.

A protocol, such as the ring of addresses, implements ``Channel`` and sends through the
``ChannelSender`` that ``Mesh.add_channel`` returns.  All payloads are bytes as they travel.
Peer names are numbers of 48 bits, the peer's MAC address.

The mesh calls a ``Channel`` only from its own ``receive_data`` and ``handle_timer``.  A ``Channel``
may send from within these calls: what it sends waits in the connections until the call is over.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from podwire.emulator.base.errors import WireError

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator


class MeshError(WireError):
    """A peer sent invalid data; its connection is closed with this reason.

    Code that raises it must leave its state unchanged.
    """


class Channel(Protocol):
    """The receiving side of one gossip channel."""

    def full_state(self) -> bytes | None:
        """Return the whole state, for a new neighbour and the periodic gossip; None if empty."""

    def merge_gossip(self, data: bytes, *, now: float) -> bytes | None:
        """Merge a neighbour's gossip; return the new part to relay, or None if there is none."""

    def merge_broadcast(self, sender: int, data: bytes, *, now: float) -> bytes | None:
        """Merge a broadcast that ``sender`` started; return the part to relay, or None."""

    def receive_unicast(self, sender: int, data: bytes, *, now: float) -> None:
        """Handle a message that ``sender`` sent only to this peer."""

    def merge_waiting(self, waiting: bytes, newer: bytes) -> bytes:
        """Join two updates that wait for the same connection; ``newer`` if it replaces the other.

        Both came from this object's methods or went through its ``ChannelSender``.
        """


class PeerConnection(NamedTuple):
    """A connection as the peer at one end of it reports it."""

    peer: int
    # "IP:PORT" of the other end.
    address: str
    is_outbound: bool
    is_established: bool


class Connections(Sequence[PeerConnection]):
    """All connections of a peer, with derived sets; it compares equal to a tuple of them.

    The sets are computed once and shared, because in a simulation every peer holds every record.
    """

    def __init__(self, connections: Iterable[PeerConnection]) -> None:
        self._items = tuple(connections)

    @staticmethod
    def of(connections: Sequence[PeerConnection]) -> Connections:
        """The same connections, and the same object if it is one of these."""
        return connections if isinstance(connections, Connections) else Connections(connections)

    def items(self) -> tuple[PeerConnection, ...]:
        """Return the connections as a tuple."""
        return self._items

    def __iter__(self) -> Iterator[PeerConnection]:
        return iter(self.items())

    def __len__(self) -> int:
        return len(self.items())

    def __getitem__(self, index: Any) -> Any:
        return self.items()[index]

    def __eq__(self, other: object) -> bool:
        return isinstance(other, tuple | Connections) and self.items() == tuple(other)

    def __hash__(self) -> int:
        return hash(self.items())

    def __repr__(self) -> str:
        return repr(self.items())

    @cached_property
    def listening(self) -> dict[int, str]:
        """The peers' listening addresses; those that opened their connection have no port."""
        return {
            each.peer: each.address if each.is_outbound else each.address.rpartition(":")[0]
            for each in self
        }

    @cached_property
    def names(self) -> frozenset[int]:
        """The names of the connected peers."""
        return frozenset([each.peer for each in self])

    @cached_property
    def established(self) -> frozenset[int]:
        """The names of the peers whose connections carry frames."""
        return frozenset([each.peer for each in self if each.is_established])


class Peer(NamedTuple):
    """What this node knows of a peer.

    ``uid`` is random and new at each start of the peer.  It is 0 for a peer that others have named,
    but that has not sent its record yet.  ``version`` grows with each change of the record.
    """

    name: int
    nickname: str = ""
    uid: int = 0
    version: int = 0
    short_id: int | None = None
    connections: Sequence[PeerConnection] = ()


class Peers(Protocol):
    """The peers of the mesh, this one included; a view that is always current."""

    @property
    def own(self) -> Peer:
        """This peer."""

    def get(self, name: int) -> Peer | None:
        """Return a peer, or None if it is unknown or no longer reachable."""

    def all(self) -> Iterable[Peer]:
        """Every peer that can be reached, in the order of names."""


class ChannelSender(Protocol):
    """The sending side of one gossip channel."""

    @property
    def peers(self) -> Peers: ...

    def broadcast(self, data: bytes) -> None:
        """Send to all other peers."""

    def passes_on(self, origin: int) -> bool:
        """True if any neighbour gets the broadcasts of ``origin`` from this peer."""

    def unicast(self, peer: int, data: bytes) -> bool:
        """Send to one peer; return False, and send nothing, if there is no route to it."""
