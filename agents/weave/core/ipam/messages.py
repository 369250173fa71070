"""IPAM messages between peers: the payloads of the channel ``IPallocation``.

Gossip and broadcasts are a ``GossipState``; a unicast begins with a type octet.  Addresses are
numbers, and peers are their names' numbers.
"""

from __future__ import annotations

import enum
import functools
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.weave.core.gob import (
    INT,
    STRING,
    UINT,
    Decoder,
    Map,
    Pointer,
    Slice,
    Struct,
    encode,
    unsigned,
)

if TYPE_CHECKING:
    from collections.abc import Mapping


# The size of the cache of parsed states: peers in one process receive the same state in a row.
MAX_REMEMBERED: Final = 8


class NodeId(NamedTuple):
    """Identifies one run of a peer; a restart gives it a new identity."""

    name: int
    uid: int


class ProposalId(NamedTuple):
    """A proposal; later ones are greater.  Round 0 means none."""

    round: int
    proposer: NodeId


class AcceptedValue(NamedTuple):
    """The peers of the first ring, and the proposal that first named them."""

    peers: tuple[int, ...]
    origin: ProposalId


class NodeClaims(NamedTuple):
    """How one node votes: it accepts no proposal below ``promise``."""

    promise: ProposalId
    accepted: ProposalId
    accepted_value: AcceptedValue


class Entry(NamedTuple):
    """``peer`` owns the addresses from ``token`` to the token of the next entry."""

    token: int
    peer: int
    version: int
    free: int


class RingState(NamedTuple):
    """A ring as ``peer`` sends it; ``end`` is the first address after its range."""

    start: int
    end: int
    peer: int
    entries: tuple[Entry, ...]
    seeds: tuple[int, ...]


class GossipState(NamedTuple):
    """All that a node knows: the votes until there is a ring, then the ring.

    ``now`` is the sender's time in seconds since 1970.
    """

    now: int
    nicknames: Mapping[int, str] | None
    votes: Mapping[NodeId, NodeClaims] | None
    ring: RingState | None


class AddressRange(NamedTuple):
    """The addresses from ``start`` to the one before ``end``."""

    start: int
    end: int


class UnicastKind(enum.IntEnum):
    """The first octet of a unicast."""

    SPACE_REQUEST = 0
    RING_UPDATE = 1
    SPACE_REQUEST_DENIED = 2


_ADDRESS: Final = unsigned(32)
_NODE_ID: Final = Struct(NodeId, {"Name": UINT, "UID": UINT}, "")
_PROPOSAL: Final = Struct(ProposalId, {"Round": UINT, "Proposer": _NODE_ID}, "ProposalID")
_PEERS: Final = Slice(UINT, "[]mesh.PeerName")
_VALUE: Final = Struct(AcceptedValue, {"Value": _PEERS, "Origin": _PROPOSAL}, "AcceptedValue")
_CLAIMS: Final = Struct(
    NodeClaims,
    {"Promise": _PROPOSAL, "Accepted": _PROPOSAL, "AcceptedVal": _VALUE},
    "",
)
_ENTRY: Final = Struct(
    Entry, {"Token": _ADDRESS, "Peer": UINT, "Version": _ADDRESS, "Free": _ADDRESS}, ""
)
_RING: Final = Struct(
    RingState,
    {
        "Start": _ADDRESS,
        "End": _ADDRESS,
        "Peer": UINT,
        "Entries": Slice(_ENTRY, "entries"),
        "Seeds": _PEERS,
    },
    "Ring",
)
_STATE: Final = Struct(
    GossipState,
    {
        "Now": INT,
        "Nicknames": Map(UINT, STRING, "map[mesh.PeerName]string"),
        "Paxos": Map(_NODE_ID, _CLAIMS, "GossipState"),
        "Ring": Pointer(_RING),
    },
    "gossipState",
)
_RANGE: Final = Struct(AddressRange, {"Start": _ADDRESS, "End": _ADDRESS}, "Range")


def emit_state(state: GossipState) -> bytes:
    """Return the payload of gossip and broadcasts."""
    return encode((_STATE, state))


@functools.lru_cache(MAX_REMEMBERED)
def parse_state(data: bytes) -> GossipState:
    """Read the payload of gossip and broadcasts; raises GobError."""
    return Decoder(data).read(_STATE)


def emit_range(requested: AddressRange) -> bytes:
    """Return the rest of a request for space, or of its denial."""
    return encode((_RANGE, requested))


def parse_range(data: bytes) -> AddressRange:
    """Read the rest of a request for space, or of its denial; raises GobError."""
    return Decoder(data).read(_RANGE)
