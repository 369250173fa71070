"""The proposer of a large cluster's first ring waits for slow peers, but not forever."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.weave.core.ipam.first_ring import LARGE_VOTE, FirstRing
from podwire.agents.weave.core.ipam.messages import NodeId
from podwire.agents.weave.core.ipam.vote import NO_CLAIMS, Vote

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from podwire.agents.weave.core.ipam.messages import NodeClaims

PEERS = 2 * LARGE_VOTE


class Proposer:
    has_ring = False
    peer_count = PEERS

    def __init__(self) -> None:
        self.due: list[Callable[[], None]] = []
        self.vote = Vote(NodeId(0, 1), PEERS // 2 + 1)
        self.first = FirstRing(self, self.vote, self.due.append)
        self.first.want()

    @property
    def claims(self) -> NodeClaims:
        assert self.vote.own is not None
        return self.vote.own

    def announce(self) -> None:
        pass

    def send_claims(self, peer: int, claims: Mapping[NodeId, NodeClaims]) -> bool:
        return True

    def found_ring(self, peers: tuple[int, ...]) -> None:
        raise AssertionError("no peer has accepted")

    def hear(self, names: Iterable[int], moments: int) -> None:
        promise = NO_CLAIMS._replace(promise=self.claims.promise)
        self.first.learn(self.vote, {NodeId(name, 1): promise for name in names})
        for _ in range(moments):
            if self.due:
                self.due.pop(0)()


def test_slow_peers_are_in_the_ring() -> None:
    proposer = Proposer()
    proposer.hear(range(1, PEERS - 2), moments=5)
    proposer.hear(range(PEERS - 2, PEERS), moments=1)
    assert len(proposer.claims.accepted_value.peers) == PEERS


def test_a_silent_peer_is_left_out() -> None:
    proposer = Proposer()
    proposer.hear(range(1, PEERS - 1), moments=2 * PEERS)
    assert len(proposer.claims.accepted_value.peers) == PEERS - 1


def test_a_retry_does_not_interrupt_a_vote_that_makes_progress() -> None:
    proposer = Proposer()
    proposer.hear(range(1, PEERS - 2), moments=0)
    proposer.first.retry()
    assert proposer.claims.promise.round == 1
    proposer.first.retry()
    assert proposer.claims.promise.round == 2
