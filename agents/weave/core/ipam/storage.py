"""The state that a node stores on disk: the ring, the containers' addresses, and its vote.

A node that forgot its vote could help to choose two rings.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.weave.core.ipam.messages import (
    AcceptedValue,
    AddressRange,
    Entry,
    NodeClaims,
    NodeId,
    ProposalId,
    RingState,
)
from podwire.agents.weave.core.mesh.names import format_name
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, parse_ip

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

# The file, relative to the node's root directory.
STORE: Final = "var/lib/weave/addresses.json"


class Address(NamedTuple):
    """An address with the length of its subnet."""

    ip: int
    length: int

    def __str__(self) -> str:
        return f"{format_ip(self.ip)}/{self.length}"


class Stored(NamedTuple):
    """The content of the file; ``owned`` has the addresses of each container.

    ``voter`` is the node's identity in the vote, and ``vote`` what it has promised and accepted.
    """

    ring: RingState
    owned: Mapping[str, tuple[Address, ...]]
    voter: NodeId
    vote: NodeClaims | None


def emit_stored(stored: Stored) -> str:
    """Return the text of the file."""
    ring = stored.ring
    content = {
        "peer": format_name(ring.peer),
        "range": [format_ip(ring.start), format_ip(ring.end - 1)],
        "seeds": [format_name(peer) for peer in ring.seeds],
        "ring": [
            [format_ip(entry.token), format_name(entry.peer), entry.version, entry.free]
            for entry in ring.entries
        ],
        "owned": {ident: [*map(str, owned)] for ident, owned in stored.owned.items()},
        "voter": stored.voter,
        "vote": stored.vote,
    }
    # One line for each key keeps the file readable; with ``indent``, json is ten times as slow.
    lines = (f" {json.dumps(name)}: {json.dumps(value)}" for name, value in content.items())
    return "{\n" + ",\n".join(lines) + "\n}\n"


def parse_stored(text: str, peer: int | None, addresses: AddressRange) -> Stored:
    """Read the file; raises UsageError if it is damaged, or of another peer or range.

    With None for ``peer``, the file may be any peer's.
    """
    try:
        content = json.loads(text)
        start, end = (parse_ip(ip) for ip in content["range"])
        stored = Stored(
            RingState(
                start,
                end + 1,
                _name(content["peer"]),
                tuple(
                    Entry(parse_ip(token), _name(owner), int(version), int(free))
                    for token, owner, version, free in content["ring"]
                ),
                tuple(_name(seed) for seed in content["seeds"]),
            ),
            {
                str(ident): tuple(_address(address) for address in owned)
                for ident, owned in content["owned"].items()
            },
            NodeId(*map(int, content["voter"])),
            None if content["vote"] is None else _claims(*content["vote"]),
        )
    except (ValueError, TypeError, KeyError, AttributeError, RecursionError, UsageError) as error:
        raise UsageError(f"damaged: {type(error).__name__}: {error}") from None
    if peer not in (None, stored.ring.peer):
        raise UsageError(f"it belongs to another peer, {format_name(stored.ring.peer)}")
    if (stored.ring.start, stored.ring.end) != addresses:
        raise UsageError(f"it covers another range, {format_ip(start)} to {format_ip(end)}")
    return stored


def _name(text: str) -> int:
    return int(text.replace(":", ""), 16)


def _address(text: str) -> Address:
    ip, _, length = text.partition("/")
    return Address(parse_ip(ip), int(length))


def _claims(promise: Sequence[Any], accepted: Sequence[Any], value: Sequence[Any]) -> NodeClaims:
    peers, origin = value
    return NodeClaims(
        _proposal(*promise),
        _proposal(*accepted),
        AcceptedValue(tuple(map(int, peers)), _proposal(*origin)),
    )


def _proposal(number: int, proposer: Sequence[int]) -> ProposalId:
    return ProposalId(int(number), NodeId(*map(int, proposer)))
