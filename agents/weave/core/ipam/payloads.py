"""Caches payloads, so that the same one is not encoded, parsed or relayed twice."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Final

from podwire.agents.weave.core.ipam.messages import GossipState, emit_state

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.agents.weave.core.ipam.messages import NodeClaims, NodeId, RingState

# Each of up to 200 peers sends its ring repeatedly: this many are recognized without parsing.
MAX_KNOWN_RINGS: Final = 512


class Payloads:
    """The local state as last sent, and rings that had nothing new."""

    def __init__(self, wall_time: Callable[[], float]) -> None:
        self._wall_time = wall_time
        self._sent: tuple[GossipState, bytes] | None = None
        self._passed_on = b""
        # Digests, the last one at the end.
        self._known_rings: dict[bytes, None] = {}

    def emit(
        self,
        nicknames: Mapping[int, str],
        votes: Mapping[NodeId, NodeClaims] | None,
        ring: RingState | None,
    ) -> bytes:
        """Return the payload of the own state; its time is that of the last change."""
        if self._sent is None or self._sent[0][1:] != (nicknames, votes, ring):
            copy = None if votes is None else dict(votes)
            state = GossipState(int(self._wall_time()), dict(nicknames), copy, ring)
            self._sent = state, emit_state(state)
        return self._sent[1]

    def to_pass_on(self, state: bytes) -> bytes | None:
        """The state, if it was not the last one that was passed on.

        While peers see different topologies a broadcast can return again and again.
        """
        if state == self._passed_on:
            return None
        self._passed_on = state
        return state

    def knows_ring(self, data: bytes) -> bool:
        """True for a payload that ``ring_merged`` was called for."""
        return _digest(data) in self._known_rings

    def ring_merged(self, data: bytes) -> None:
        """Record that this payload's ring has been merged into the local one."""
        self._known_rings[_digest(data)] = None
        if len(self._known_rings) > MAX_KNOWN_RINGS:
            del self._known_rings[next(iter(self._known_rings))]


def _digest(data: bytes) -> bytes:
    return hashlib.blake2b(data, digest_size=16).digest()
