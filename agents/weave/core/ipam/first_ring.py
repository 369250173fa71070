"""A peer's part in creating the first ring: when it proposes, and where it sends its vote."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.agents.weave.core.ipam.messages import NodeClaims, NodeId
    from podwire.agents.weave.core.ipam.vote import Vote

# A vote of more nodes takes long enough to be interrupted by a retry, or to leave out slow nodes,
# each of which then requests addresses and causes a broadcast of the ring.
LARGE_VOTE: Final = 16
MAX_WAITS: Final = 200


class Owner(Protocol):
    """What the vote needs of its allocator."""

    @property
    def has_ring(self) -> bool: ...

    @property
    def peer_count(self) -> int:
        """The number of reachable peers, including this one."""

    def announce(self) -> None:
        """Broadcast the full state."""

    def send_claims(self, peer: int, claims: Mapping[NodeId, NodeClaims]) -> bool:
        """Send claims to one peer; False if it cannot be reached."""

    def found_ring(self, peers: tuple[int, ...]) -> None:
        """Create the first ring from the peers that the vote has chosen."""


class FirstRing:
    """``vote`` is None for a peer that has none, and waits for a ring.

    ``soon`` schedules a function after a short delay, so that changes until then are batched.
    """

    def __init__(
        self, owner: Owner, vote: Vote | None, soon: Callable[[Callable[[], None]], None]
    ) -> None:
        self.vote = vote
        self.is_wanted = False
        self._owner = owner
        self._soon = soon
        self._is_broadcast_pending = self._is_undecided = self._has_progress = False
        # How often the proposer has postponed its decision.
        self._waits = 0

    def want(self) -> None:
        """Start the vote if necessary, because a local request needs a ring."""
        if not self.is_wanted:
            self.is_wanted = True
            # Proposals that compete cost many messages; ``propose`` comes again if that one fails.
            if self.vote is None or not self.vote.has_proposal:
                self.propose()

    def retry(self) -> None:
        """Propose again, unless a large vote has made progress since the last call."""
        has_progress, self._has_progress = self._has_progress, False
        if not has_progress:
            self.propose()

    def propose(self) -> None:
        """Propose a ring; a peer that does not vote requests one from the voters."""
        if self.vote is not None:
            self.vote.propose()
        self._broadcast()
        self._check()

    def learn(self, vote: Vote, claims: Mapping[NodeId, NodeClaims]) -> None:
        """Merge another peer's claims into the vote."""
        if not vote.learn(claims):
            return
        self._has_progress = len(vote.claims) > LARGE_VOTE
        if vote.proposer != vote.node:
            self._decide()
        elif not self._is_undecided:
            # Peers whose claims arrive during a short wait are included in the ring.
            self._is_undecided = True
            self._soon(self._decide_when_heard)

    def _decide_when_heard(self) -> None:
        """Wait for the promises of all peers of a large vote, for one moment per peer at most."""
        peers = self._owner.peer_count
        heard = 0 if self.vote is None else len(self.vote.claims)
        if peers > LARGE_VOTE and heard < peers and self._waits < min(peers, MAX_WAITS):
            self._waits += 1
            self._soon(self._decide_when_heard)
        else:
            self._decide()

    def _decide(self) -> None:
        self._is_undecided = False
        vote = self.vote
        if vote is None or self._owner.has_ring:
            return
        if vote.decide() and not self._notify_proposer(vote):
            self._broadcast()
        self._check()

    def _notify_proposer(self, vote: Vote) -> bool:
        """Notify the proposer; return False if it is this peer or unreachable."""
        if vote.proposer == vote.node or vote.own is None:
            return False
        return self._owner.send_claims(vote.proposer.name, {vote.node: vote.own})

    def _broadcast(self) -> None:
        if not self._is_broadcast_pending:
            self._is_broadcast_pending = True
            self._soon(self._broadcast_now)

    def _broadcast_now(self) -> None:
        self._is_broadcast_pending = False
        if not self._owner.has_ring:
            self._owner.announce()

    def _check(self) -> None:
        chosen = None if self.vote is None else self.vote.chosen()
        if chosen is not None:
            self._owner.found_ring(chosen)
