"""What one allocator sends, stores and answers.  It is peer 1; the addresses are 16 to 31."""

from __future__ import annotations

import random

import pytest

from podwire.agents.weave.core.channel import MeshError
from podwire.agents.weave.core.ipam import allocator as allocator_module
from podwire.agents.weave.core.ipam.allocator import Allocator
from podwire.agents.weave.core.ipam.messages import (
    AcceptedValue,
    AddressRange,
    Entry,
    GossipState,
    NodeClaims,
    NodeId,
    ProposalId,
    RingState,
    UnicastKind,
    emit_range,
    emit_state,
    parse_range,
    parse_state,
)
from podwire.agents.weave.core.ipam.payloads import MAX_KNOWN_RINGS, Payloads
from podwire.agents.weave.core.ipam.ring import RingError
from podwire.agents.weave.core.ipam.storage import Address, parse_stored
from podwire.emulator.net.addr import Prefix
from tests.support.networks.weave_values import peer

POOL = Prefix(16, 28)
REQUEST, RING, DENIED = UnicastKind
# Entries as (token, peer, version, free).
HALVES = ((16, 1, 0, 8), (24, 2, 0, 8))
ALL_FOREIGN = ((16, 2, 0, 8), (24, 3, 0, 8))


def state_of(*entries, nicknames=None, votes=None, seeds=()) -> bytes:
    ring = RingState(16, 32, 2, tuple(Entry(*entry) for entry in entries), seeds)
    return emit_state(GossipState(0, nicknames, votes, ring if entries else None))


class Node:
    """An allocator that has received a ring with ``entries``, and its side of the mesh."""

    def __init__(self, *entries, quorum: int = 0, stored: str | None = None, uid: int = 7) -> None:
        self.peers = self
        self.reachable, self.relays_for = {2, 3}, set()
        self.unicasts, self.broadcasts, self.saved, self.answers, self.lost = [], [], [], [], []
        self.allocator = Allocator(
            NodeId(1, uid),
            "n1",
            POOL,
            quorum=quorum,
            rng=random.Random(0),
            wall_time=lambda: 1000.5,
            save=self.saved.append,
            stored=stored,
        )
        self.allocator.connect(self)
        self.allocator.on_lost = self.lost.append
        if entries:
            self.hear(*entries, nicknames={2: "n2"})

    # -- the mesh ----------------------------------------------------------------------------------

    def get(self, name):
        return peer(name) if name in self.reachable else None

    def all(self):
        return map(peer, sorted({1, *self.reachable}))

    def passes_on(self, origin) -> bool:
        return origin in self.relays_for

    def broadcast(self, data) -> None:
        state = parse_state(data)
        # Nothing is announced before it is stored.
        if state.ring is not None:
            assert self.on_disk.ring == state.ring
        self.broadcasts.append(state)

    def unicast(self, name, data) -> bool:
        if name in self.reachable:
            kind = UnicastKind(data[0])
            content = parse_state(data[1:]) if kind is RING else parse_range(data[1:])
            self.unicasts.append((name, kind, content))
        return name in self.reachable

    # -- what tests do -----------------------------------------------------------------------------

    @property
    def on_disk(self):
        return parse_stored(self.saved[-1], 1, AddressRange(16, 32))

    def hear(self, *entries, **fields) -> None:
        self.allocator.merge_gossip(state_of(*entries, **fields), now=0.0)

    def receive(self, kind: UnicastKind, start: int, end: int) -> None:
        data = bytes([kind]) + emit_range(AddressRange(start, end))
        self.allocator.receive_unicast(2, data, now=0.0)

    def answer(self, error) -> None:
        self.answers.append(str(error or "ok"))

    def allocate(self, ident: str, subnet: Prefix = POOL):
        return self.allocator.allocate(ident, subnet, self.answer)

    def claim(self, ident: str, ip: int, **options):
        return self.allocator.claim(ident, Address(ip, 28), self.answer, **options)

    def held(self) -> dict[str, list[int]]:
        """Return the addresses of each container, which must be the stored ones."""
        assert self.on_disk.owned == self.allocator.owned
        return {ident: [ip for ip, _ in held] for ident, held in self.allocator.owned.items()}


def test_the_lowest_free_address_is_given_but_neither_end_of_a_subnet() -> None:
    node = Node((16, 1, 0, 16))
    for ident in ("a", "_", "a", "b"):
        node.allocate(ident, Prefix(20, 30))
    node.allocate("a", Prefix(24, 29))
    assert node.held() == {"a": [21, 25], "0.0.0.22": [22]}
    assert (node.answers, node.on_disk.ring.entries) == (["ok"] * 4, ((16, 1, 3, 13),))
    assert [node.allocator.can_give(ip) for ip in (21, 23, 25)] == [False, True, False]


@pytest.mark.parametrize(
    "release", [Allocator.delete, lambda allocator, ident: allocator.free(ident, 21)]
)
def test_a_freed_address_goes_to_a_waiting_request(release) -> None:
    node = Node((16, 1, 0, 16))
    for ident in "abc":
        node.allocate(ident, Prefix(20, 30))
    release(node.allocator, "a")
    assert (node.held(), node.allocator.waiting) == ({"b": [22], "c": [21]}, [])


def test_freeing_one_address_keeps_the_others() -> None:
    node = Node(*HALVES)
    node.claim("a", 17)
    node.claim("a", 18)
    node.allocator.free("a", 17)
    assert node.held() == {"a": [18]}


def test_space_is_requested_from_one_reachable_donor_until_a_denial_or_a_retry() -> None:
    node, request = Node(*ALL_FOREIGN), (REQUEST, (16, 32))
    node.allocate("a")
    node.allocate("b")
    assert [message[1:] for message in node.unicasts] == [request]
    for number, trigger in ((3, node.allocator.retry), (2, lambda: node.receive(DENIED, 16, 32))):
        node.unicasts.clear()
        node.reachable = {number}
        trigger()
        node.allocate("c")
        assert node.unicasts == [(number, *request)]


def test_a_gift_serves_claims_first_and_the_next_shortage_causes_a_new_request() -> None:
    node = Node((16, 2, 0, 16))
    node.allocate("a")
    node.claim("b", 20)
    assert node.unicasts == [(2, REQUEST, (16, 32)), (2, REQUEST, (20, 21))]
    assert not node.allocator.can_give(20)
    gift = state_of((16, 2, 1, 4), (20, 1, 1, 2), (22, 2, 0, 10))
    node.allocator.receive_unicast(2, bytes([RING]) + gift, now=0.0)
    assert (node.held(), node.allocator.claims) == ({"b": [20], "a": [21]}, [])
    node.allocate("c")
    assert node.unicasts[2:] == [(2, REQUEST, (16, 32))]


def test_a_request_for_space_gets_a_gift_or_a_denial_and_then_the_ring() -> None:
    node = Node(*HALVES)
    node.receive(REQUEST, 16, 32)
    [announced] = node.broadcasts
    assert [entry[:2] for entry in announced.ring.entries] == [(16, 1), (20, 2), (24, 2)]
    assert not node.allocator.space.owns(20)
    node.receive(REQUEST, 20, 32)
    assert node.unicasts == [(2, RING, announced), (2, DENIED, (20, 32)), (2, RING, announced)]


def test_a_request_for_space_is_ignored_without_a_ring_and_rejected_if_it_is_empty() -> None:
    node = Node()
    node.receive(REQUEST, 16, 32)
    assert node.unicasts == []
    with pytest.raises(MeshError, match="a request for an empty range"):
        node.receive(REQUEST, 20, 20)


@pytest.mark.parametrize(
    ("ip", "error"), [(17, "is already owned by a"), (99, "already in use by a")]
)
def test_a_claim_succeeds_for_a_free_address_and_for_its_holder(ip, error) -> None:
    node = Node(*HALVES)
    for ident in "aab":
        node.claim(ident, ip)
    assert node.answers == ["ok", "ok", f"address 0.0.0.{ip} {error}"]
    assert (node.held(), node.allocator.claims) == ({"a": [ip]}, [])


def test_a_denial_fails_only_the_claims_in_its_range() -> None:
    node = Node(*HALVES)
    node.claim("a", 25)
    node.claim("b", 25)
    other = node.claim("c", 26, later=True)
    assert (node.answers, len(node.unicasts)) == (["ok"], 2)
    node.receive(DENIED, 25, 26)
    error = "address 0.0.0.25 is owned by other peer 00:00:00:00:00:02 (n2)"
    assert (node.answers[1:], node.allocator.claims) == ([error] * 2, [other])


def test_a_claim_fails_after_five_retries_without_a_route_to_the_owner() -> None:
    node = Node(*ALL_FOREIGN)
    node.reachable.clear()
    node.claim("a", 25)
    for _ in range(5):
        assert node.answers == []
        node.allocator.retry()
    error = "address 0.0.0.25 is owned by other peer 00:00:00:00:00:03"
    assert (node.answers, node.allocator.claims) == ([error], [])


def test_waiting_requests_have_a_limit(monkeypatch) -> None:
    monkeypatch.setattr(allocator_module, "MAX_WAITING", 2)
    node = Node()
    for ident in "abc":
        node.allocate(ident)
    assert (len(node.allocator.waiting), node.answers) == (2, ["2 requests are waiting"])


# -- the first ring --------------------------------------------------------------------------------


def test_priming_asks_for_a_ring_with_each_retry_and_ends_when_one_arrives() -> None:
    node, heard = Node(), []
    node.allocator.prime(node.answer)
    node.allocator.when_heard(lambda: heard.append(node.allocator.has_ring))
    node.allocator.retry()
    assert node.broadcasts == [GossipState(1000, {1: "n1"}, None, None)] * 2
    assert (node.answers, node.allocator.is_voting) == ([], True)
    node.hear(*HALVES)
    node.hear(*HALVES, nicknames={3: "n3"})
    node.allocator.retry()
    assert (node.answers, heard, node.allocator.is_voting) == (["ok"], [True], False)
    assert len(node.broadcasts) == 2


def test_a_voter_starts_the_vote_for_a_peer_that_asks_for_a_ring() -> None:
    voter, bystander = Node(quorum=1), Node()
    voter.hear()
    assert not voter.allocator.has_ring
    for node in (voter, bystander):
        node.allocator.merge_broadcast(2, state_of(), now=0.0)
    assert (voter.broadcasts[-1].ring.entries, voter.broadcasts[-1].votes) == (
        ((16, 1, 0, 16),),
        None,
    )
    assert (voter.on_disk.vote, bystander.broadcasts) == (None, [])


def test_a_vote_is_stored_and_survives_a_restart_under_its_old_identity() -> None:
    node, proposal = Node(quorum=3), ProposalId(4, NodeId(2, 9))
    claims = NodeClaims(proposal, proposal, AcceptedValue((1, 2), proposal))
    node.hear(votes={NodeId(2, 9): claims})
    assert node.unicasts == [(2, RING, GossipState(1000, {1: "n1"}, {NodeId(1, 7): claims}, None))]
    restarted = Node(quorum=3, stored=node.saved[-1], uid=8)
    assert parse_state(restarted.allocator.full_state()).votes == {NodeId(1, 7): claims}
    observer = Node(stored=node.saved[-1])
    observer.hear(votes={NodeId(2, 9): claims})
    assert (observer.allocator.vote, observer.allocator.peer_count) == (None, 3)


def test_a_peer_without_a_ring_is_sent_one_once_between_two_retries() -> None:
    node = Node(*HALVES)
    node.hear()
    for _ in range(2):
        node.allocator.merge_broadcast(3, state_of(), now=0.0)
        node.allocator.merge_broadcast(3, state_of(), now=0.0)
        node.allocator.retry()
    node.allocator.send_ring(2)
    sent = [(name, state.ring.entries) for name, _, state in node.unicasts]
    assert (sent, len(node.saved)) == ([(3, HALVES), (3, HALVES), (2, HALVES)], 1)


# -- other peers' rings ----------------------------------------------------------------------------


def test_a_broadcast_is_relayed_as_the_own_state_and_only_once() -> None:
    node = Node()
    node.relays_for = {2}
    relayed = [
        node.allocator.merge_broadcast(name, state_of(*HALVES), now=0.0) for name in (3, 2, 2)
    ]
    assert relayed == [None, node.allocator.full_state(), None]
    assert node.allocator.merge_waiting(b"older", b"newer") == b"newer"


def test_a_conflict_is_remembered_until_a_ring_can_be_merged() -> None:
    node = Node()
    node.hear(*HALVES, seeds=(1, 2))
    with pytest.raises(RingError) as caught:
        node.hear(*HALVES, seeds=(3,), nicknames={3: "n3"})
    assert "(n3)], ours: [00:00:00:00:00:01(n1)" in node.allocator.conflict == str(caught.value)
    node.hear(*HALVES, seeds=(1, 2))
    assert node.allocator.conflict
    node.hear(*HALVES)
    assert node.allocator.conflict == ""


def test_only_owners_get_a_nickname_beyond_the_limit(monkeypatch) -> None:
    monkeypatch.setattr(allocator_module, "MAX_NICKNAMES", 2)
    node = Node()
    node.hear(*HALVES, nicknames={4: "n4", 5: "n5", 2: "n2"})
    assert node.allocator.nicknames == {1: "n1", 4: "n4", 2: "n2"}


def test_a_peer_whose_used_range_was_taken_over_loses_the_addresses_in_it() -> None:
    node = Node((16, 1, 0, 4), (20, 1, 0, 4), (24, 2, 0, 8))
    node.claim("a", 17)
    node.claim("b", 21)
    node.hear((16, 2, 10_000, 4), (20, 1, 0, 4), (24, 2, 0, 8))
    assert (node.lost, node.held(), 21 in node.allocator.space) == ([["a"]], {"b": [21]}, True)


def test_a_takeover_counts_the_addresses_that_stay_free_and_serves_waiting_requests() -> None:
    node = Node(*HALVES)
    node.reachable.clear()
    node.claim("a", 25)
    assert [node.allocator.take_over(name) for name in ("n1", "n3", "stranger")] == [0, 0, 0]
    assert node.broadcasts == []
    assert (node.allocator.take_over("n2"), node.held()) == (7, {"a": [25]})
    assert [{entry.peer for entry in state.ring.entries} for state in node.broadcasts] == [{1}]


@pytest.mark.parametrize(("reachable", "heir"), [({2, 3}, 2), ({3}, 3), (set(), 2)])
def test_a_peer_that_leaves_prefers_a_reachable_heir(reachable, heir) -> None:
    node = Node(*HALVES)
    node.hear(*HALVES, nicknames={3: "n3"})
    node.reachable = reachable
    node.claim("a", 17)
    node.claim("b", 25)
    node.allocator.leave()
    assert (node.answers, node.allocator.claims, node.lost) == (["ok", "cancelled"], [], [["a"]])
    assert (node.broadcasts[0].ring.entries[0].peer, node.allocator.space.owns(17)) == (heir, False)


def test_a_peer_without_an_heir_or_without_ranges_leaves_silently() -> None:
    alone, empty = Node(), Node(*ALL_FOREIGN)
    alone.hear((16, 1, 0, 16))
    for node in (alone, empty):
        node.allocator.leave()
        assert node.broadcasts == []


def test_a_restart_restores_the_ring_with_its_seeds_and_the_addresses_in_use() -> None:
    node = Node()
    node.hear(*HALVES, seeds=(1, 2))
    node.allocate("a")
    restarted = Node(stored=node.saved[-1])
    assert restarted.allocator.ring.state() == node.allocator.ring.state()
    restarted.allocate("b")
    assert restarted.held() == {"a": [17], "b": [18]}


def test_a_payload_has_the_time_of_the_last_change() -> None:
    payloads, votes = Payloads(iter(range(9)).__next__), {}
    times = [parse_state(payloads.emit({1: "n1"}, votes, None)).now for _ in range(2)]
    none = ProposalId(0, NodeId(0, 0))
    votes[NodeId(1, 7)] = NodeClaims(none, none, AcceptedValue((), none))
    times.append(parse_state(payloads.emit({1: "n1"}, votes, None)).now)
    assert times == [0, 0, 1]


def test_only_the_latest_merged_rings_are_recognized() -> None:
    payloads = Payloads(float)
    for number in range(MAX_KNOWN_RINGS + 1):
        payloads.ring_merged(b"%d" % number)
    assert (payloads.knows_ring(b"0"), payloads.knows_ring(b"1")) == (False, True)


def test_a_claim_also_starts_the_vote() -> None:
    node = Node(quorum=1)
    node.claim("a", 20)
    assert (node.answers, node.held()) == (["ok"], {"a": [20]})


def test_a_claim_that_fails_after_it_succeeded_in_advance_is_reported_as_lost() -> None:
    node = Node(*HALVES)
    node.reachable.clear()
    node.claim("a", 25, later=True)
    while node.allocator.claims:
        node.allocator.retry()
    assert node.lost == [["a"]]
