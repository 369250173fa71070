"""Paxos on the first ring, and when a peer sends its part of it."""

from __future__ import annotations

import random

import pytest

from podwire.agents.weave.core.ipam import vote as vote_module
from podwire.agents.weave.core.ipam.first_ring import FirstRing
from podwire.agents.weave.core.ipam.messages import AcceptedValue, NodeClaims, NodeId, ProposalId
from podwire.agents.weave.core.ipam.vote import NO_CLAIMS, Vote


def voter(number: int) -> NodeId:
    return NodeId(number, 100 + number)


def proposal(round_number: int, proposer: int) -> ProposalId:
    return ProposalId(round_number, voter(proposer))


def promised(promise: ProposalId) -> NodeClaims:
    return NO_CLAIMS._replace(promise=promise)


def accepted(accepted_proposal: ProposalId, *peers: int) -> NodeClaims:
    return NodeClaims(accepted_proposal, accepted_proposal, AcceptedValue(peers, accepted_proposal))


def test_all_nodes_choose_the_same_peers_whatever_the_order_of_proposals_and_messages() -> None:
    rng, decided = random.Random(0), 0
    for _ in range(40):
        votes = [Vote(voter(number), quorum=3) for number in range(1, 6)]
        chosen = set()
        for _ in range(50):
            vote, sender = rng.sample(votes, 2)
            if rng.random() < 0.15:
                vote.propose()
            elif vote.learn(sender.claims):
                vote.decide()
            chosen.add(vote.chosen())
        chosen.discard(None)
        assert len(chosen) <= 1
        decided += len(chosen)
    assert decided > 10


def test_a_proposal_follows_all_known_ones() -> None:
    vote = Vote(voter(1), quorum=2)
    vote.learn({voter(3): NO_CLAIMS})
    assert (vote.has_proposal, vote.own) == (False, None)
    vote.learn({voter(2): promised(proposal(4, 2))})
    assert (vote.has_proposal, vote.proposer) == (True, voter(2))
    vote.propose()
    assert (vote.own, vote.proposer) == (promised(proposal(5, 1)), voter(1))


def test_promises_and_acceptances_only_grow_and_only_growth_is_new() -> None:
    vote, first, second = Vote(voter(1), quorum=2), proposal(1, 2), proposal(2, 3)
    reports = [promised(first), promised(first), promised(second), accepted(first, 2), NO_CLAIMS]
    is_new = [vote.learn({voter(2): claims}) for claims in reports]
    assert is_new == [True, False, True, True, False]
    assert vote.claims == {voter(2): accepted(first, 2)._replace(promise=second)}


def test_a_vote_has_a_limit_of_nodes(monkeypatch) -> None:
    monkeypatch.setattr(vote_module, "MAX_NODES", 2)
    vote = Vote(voter(1), quorum=2)
    assert [vote.learn({voter(number): NO_CLAIMS}) for number in (2, 3, 4)] == [True, True, False]


def test_the_proposer_accepts_all_known_nodes_once_a_quorum_has_promised() -> None:
    vote, own = Vote(voter(1), quorum=2), proposal(1, 1)
    vote.propose()
    vote.learn({voter(3): NO_CLAIMS})
    assert not vote.decide()
    vote.learn({voter(2): promised(own)})
    assert (vote.decide(), vote.own, vote.chosen()) == (True, accepted(own, 1, 3, 2), None)
    vote.learn({voter(2): vote.own})
    assert vote.chosen() == (1, 3, 2)


def test_the_proposer_adopts_the_value_that_was_accepted_last() -> None:
    old, newer, own = accepted(proposal(1, 2), 2), accepted(proposal(2, 3), 3), proposal(3, 1)
    vote = Vote(voter(1), quorum=3, own=promised(own))
    vote.learn({voter(2): old._replace(promise=own), voter(3): newer._replace(promise=own)})
    vote.decide()
    assert vote.own == NodeClaims(own, own, newer.accepted_value)


def test_a_node_accepts_only_the_latest_proposal_and_only_after_its_proposer() -> None:
    vote, latest = Vote(voter(1), quorum=2), proposal(2, 3)
    vote.learn({voter(2): accepted(proposal(1, 2), 2)})
    vote.learn({voter(3): promised(latest), voter(4): promised(latest)})
    assert (vote.decide(), vote.own) == (True, promised(latest))
    vote.learn({voter(3): accepted(latest, 3)})
    assert (vote.decide(), vote.own) == (True, accepted(latest, 3))


# -- what is sent ----------------------------------------------------------------------------------


class Owner:
    """Records what the vote of peer 1 asks of its allocator."""

    def __init__(self, quorum: int = 2, peer_count: int = 3) -> None:
        self.has_ring, self.peer_count, self.has_route = False, peer_count, True
        self.calls, self.scheduled = [], []
        self.vote = Vote(voter(1), quorum) if quorum else None
        self.first = FirstRing(self, self.vote, self.scheduled.append)

    def announce(self) -> None:
        self.calls.append("announce")

    def send_claims(self, peer, claims) -> bool:
        self.calls.append((peer, claims))
        return self.has_route

    def found_ring(self, peers) -> None:
        self.calls.append(peers)

    def learn(self, numbers, claims: NodeClaims) -> None:
        self.first.learn(self.vote, dict.fromkeys(map(voter, numbers), claims))

    def settle(self) -> list:
        """Run what is scheduled, count it in ``moments``, and take the calls."""
        self.moments = 0
        while self.scheduled:
            self.moments += 1
            self.scheduled.pop(0)()
        calls, self.calls = self.calls, []
        return calls


@pytest.mark.parametrize("quorum", [0, 2])
def test_a_wanted_ring_is_requested_once_and_again_with_each_retry(quorum) -> None:
    owner = Owner(quorum)
    owner.first.want()
    assert owner.settle() == ["announce"]
    owner.first.want()
    assert owner.settle() == []
    owner.first.retry()
    owner.first.retry()
    assert owner.settle() == ["announce"]


def test_a_peer_that_is_its_own_quorum_creates_the_ring_and_sends_no_proposal() -> None:
    owner = Owner(quorum=1)
    owner.first.want()
    owner.has_ring = True
    assert owner.settle() == [(1,)]


@pytest.mark.parametrize("has_route", [True, False])
def test_a_promise_goes_to_the_proposer_and_is_broadcast_only_without_a_route(has_route) -> None:
    owner, claims = Owner(), promised(proposal(1, 2))
    owner.has_route = has_route
    owner.learn([2], claims)
    owner.first.want()
    assert owner.settle() == [(2, {voter(1): claims})] + ([] if has_route else ["announce"])
    owner.learn([3], claims)
    assert owner.settle() == []


def test_the_proposer_decides_once_for_the_promises_that_arrive_together() -> None:
    owner, own = Owner(), proposal(1, 1)
    owner.first.want()
    owner.settle()
    owner.learn([2], promised(own))
    owner.learn([3], promised(own))
    assert (owner.settle(), owner.moments) == (["announce"], 2)
    owner.learn([2], promised(own))
    assert owner.scheduled == []
    owner.learn([2], owner.vote.own)
    assert owner.settle() == [(1, 2, 3)]


def test_a_ring_that_arrives_before_the_decision_ends_the_vote() -> None:
    owner = Owner()
    owner.first.want()
    owner.learn([2], promised(proposal(1, 1)))
    owner.has_ring = True
    assert (owner.settle(), owner.vote.own) == ([], promised(proposal(1, 1)))


@pytest.mark.parametrize(
    ("peers", "heard", "waits"), [(16, 2, 0), (17, 16, 17), (17, 17, 0), (300, 2, 200)]
)
def test_a_large_vote_waits_for_silent_peers_for_one_moment_for_each_peer(
    peers, heard, waits
) -> None:
    owner = Owner(peer_count=peers)
    owner.first.want()
    owner.settle()
    owner.learn(range(2, heard + 1), promised(proposal(1, 1)))
    # One moment passes before the decision, and one before its broadcast.
    assert (owner.settle(), owner.moments) == (["announce"], waits + 2)


@pytest.mark.parametrize(("heard", "rounds"), [(16, [2, 3]), (17, [1, 2])])
def test_a_large_vote_that_makes_progress_skips_one_retry(heard, rounds) -> None:
    owner, seen = Owner(quorum=20), []
    owner.first.want()
    owner.learn(range(2, heard + 1), promised(proposal(1, 1)))
    for _ in rounds:
        owner.first.retry()
        seen.append(owner.vote.own.promise.round)
    assert seen == rounds
