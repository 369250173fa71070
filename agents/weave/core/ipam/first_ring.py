"""A peer's part in creating the first ring: when it proposes, and where it sends its vote."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.agents.weave.core.ipam.messages import NodeClaims, NodeId
    from podwire.agents.weave.core.ipam.vote import Vote


class Owner(Protocol):
    """What the vote needs of its allocator."""

    @property
    def has_ring(self) -> bool: ...

    def announce(self) -> None:
        """Broadcast the full state."""

    def send_claims(self, peer: int, claims: Mapping[NodeId, NodeClaims]) -> bool:
        """Send claims to one peer; False if it cannot be reached."""

    def found_ring(self, peers: tuple[int, ...]) -> None:
        """These peers were chosen."""


class FirstRing:
    """``vote`` is None for a peer that has none, and waits for a ring.

    ``soon`` calls a function within moments: changes until then are batched.
    """

    def __init__(
        self, owner: Owner, vote: Vote | None, soon: Callable[[Callable[[], None]], None]
    ) -> None:
        self.vote = vote
        self.is_wanted = False
        self._owner = owner
        self._soon = soon
        self._is_untold = self._is_undecided = False

    def want(self) -> None:
        """A local request needs a ring."""
        if not self.is_wanted:
            self.is_wanted = True
            # Proposals that compete cost many messages; ``propose`` comes again if that one fails.
            if self.vote is None or not self.vote.has_proposal:
                self.propose()

    def propose(self) -> None:
        """Propose a ring; a peer that does not vote requests one from the voters."""
        if self.vote is not None:
            self.vote.propose()
        self._broadcast()
        self._check()

    def learn(self, vote: Vote, claims: Mapping[NodeId, NodeClaims]) -> None:
        """Take in what another peer knows of the vote."""
        if not vote.learn(claims):
            return
        if vote.proposer != vote.node:
            self._decide()
        elif not self._is_undecided:
            # Who is heard of soon will be in the ring as well.
            self._is_undecided = True
            self._soon(self._decide)

    def _decide(self) -> None:
        self._is_undecided = False
        vote = self.vote
        if vote is None or self._owner.has_ring:
            return
        if vote.decide() and not self._notify_proposer(vote):
            self._broadcast()
        self._check()

    def _notify_proposer(self, vote: Vote) -> bool:
        """Notify the proposer; False if that is this peer, or out of reach."""
        if vote.proposer == vote.node or vote.own is None:
            return False
        return self._owner.send_claims(vote.proposer.name, {vote.node: vote.own})

    def _broadcast(self) -> None:
        if not self._is_untold:
            self._is_untold = True
            self._soon(self._broadcast_now)

    def _broadcast_now(self) -> None:
        self._is_untold = False
        if not self._owner.has_ring:
            self._owner.announce()

    def _check(self) -> None:
        chosen = None if self.vote is None else self.vote.chosen()
        if chosen is not None:
            self._owner.found_ring(chosen)
