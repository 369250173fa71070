"""Seeds: how a node joins through them, and which addresses of members they confirm."""

from __future__ import annotations

import itertools

import pytest

from podwire.agents.gossip.core.broadcasts import BroadcastQueue
from podwire.agents.gossip.core.events import MemberMoved, NameTaken, Refuted
from podwire.agents.gossip.core.joiner import Joiner
from podwire.agents.gossip.core.membership import PORT
from podwire.agents.gossip.core.messages import Ping
from podwire.agents.gossip.core.outbox import Outbox
from podwire.agents.gossip.core.packets import parse_packet
from podwire.agents.gossip.core.seeds import Seed, Seeds
from tests.support.networks.gossip_values import ALIVE, DEAD, LEFT, SUSPECT, Members, node, record


class Node(Members):
    """Node 1 with its joiner; ``places`` has the address of each seed, by its node's number."""

    def __init__(self, *known, seeds: tuple[int, ...] = (2, 3), can_move: bool = True) -> None:
        self.places = {number: number for number in (1, *seeds)}
        self.seeds = Seeds(
            lambda: [Seed(f"n{n}", ip, PORT, n) for n, ip in self.places.items()], can_move=can_move
        )
        self.seeds.refresh()
        super().__init__(*known, own=node(1), seeds=self.seeds)
        self.joined: list[tuple[float, int]] = []
        self.seqs: dict[int, int] = {}
        self.outbox = Outbox(self.updates, BroadcastQueue(lambda: 3), keys=None, label=b"")
        self.joiner = Joiner(
            self.table,
            self.seeds,
            self.outbox,
            next_seq=itertools.count(1).__next__,
            join=lambda ip, port, now: self.joined.append((now, ip)),
            now=0.0,
        )

    def run_to(self, end: float) -> list[tuple[float, int]]:
        """Run the timers; return the times and addresses of the pings."""
        pings = []
        while (now := self.joiner.get_timer()) <= end:
            self.joiner.handle_timer(now)
            assert self.joiner.get_timer() > now
            for datagram in self.outbox.take():
                self.seqs[datagram.ip] = parse_packet(datagram.data)[0].seq
                pings.append((now, datagram.ip))
        return pings


@pytest.mark.parametrize("state", [ALIVE, SUSPECT, DEAD, LEFT])
def test_a_node_moves_to_its_seed_and_its_old_records_are_ignored(state) -> None:
    own = Node(node(2, state, incarnation=7))
    own.places[2] = 8
    moved = node(2)._replace(ip=8)
    own.learn(moved)
    assert own.outputs()[0][0] == MemberMoved("n2", 8)
    own.table.merge([node(2, state, incarnation=9)], 1.0)
    assert (own.table.get("n2"), own.outputs()) == (moved, ([], []))


def test_a_member_fails_when_a_node_starts_at_its_address() -> None:
    own = Node(node(2), node(3))
    own.places = {1: 1, 2: 3}
    own.learn(node(2)._replace(ip=3))
    own.learn(node(3, incarnation=2))
    assert [each.state for each in own.table.records()] == [ALIVE, ALIVE, DEAD]


def test_a_node_supersedes_the_record_of_its_old_address_once() -> None:
    own = Node()
    for _ in range(2):
        own.learn(node(1)._replace(ip=8))
    assert (own.table.own, own.outputs()[0]) == (node(1, incarnation=2), [Refuted("")])


@pytest.mark.parametrize("number", [1, 2])
@pytest.mark.parametrize("other", [record(8), node(8)], ids=["agent", "node"])
def test_another_member_with_a_known_name_is_still_a_conflict(number: int, other) -> None:
    own = Node(node(2))
    own.learn(other._replace(name=f"n{number}"))
    assert own.outputs() == ([NameTaken(f"n{number}", number, PORT, (8, PORT))], [])


def test_a_member_that_a_peer_only_assumes_is_not_adopted() -> None:
    own = Node()
    own.table.merge([record(4, incarnation=0), record(5)], 0.0)
    assert own.table.names() == ["n1", "n5"]


def test_only_missing_seeds_are_pinged_with_a_backoff() -> None:
    own = Node(node(2, LEFT), node(3), node(4, DEAD), seeds=(2, 3, 4))
    assert own.run_to(12) == [(at, 2) for at in (0, 0.25, 0.75, 1.75, 3.75, 7.75, 11.75)]
    assert own.joined == []
    own.table.leave(12)
    assert own.run_to(60) == []


def test_responding_seeds_are_joined_in_turn_unless_they_have_become_known() -> None:
    own = Node(seeds=(2, 3, 4, 5, 6))
    own.run_to(0)
    for ip in (3, 4, 5, 6):
        own.joiner.acked(own.seqs[ip], 0.125)
    assert (0.625, 3) in own.run_to(0.7)
    own.learn(node(5))
    own.joiner.merged(0.75)
    own.run_to(10)
    assert own.joined == [(0.125, 3), (0.625, 4), (0.75, 6)]


def test_a_seed_that_moves_gets_time_to_join_by_itself() -> None:
    own = Node(node(2), node(3))
    own.run_to(0)
    own.places[2] = 8
    assert own.run_to(1.5) == [(1.5, 8)]


@pytest.mark.parametrize("seeds", [(2,), (2, 3)], ids=["new", "listed"])
@pytest.mark.parametrize("joins_by_itself", [True, False])
def test_a_newcomer_acts_first_however_slowly_it_starts(seeds, joins_by_itself: bool) -> None:
    own = Node(node(2), seeds=seeds)
    own.run_to(0)
    own.places[3] = 3
    own.run_to(10)
    # It responds to several pings that have waited in its socket.
    for now in (10, 10.5):
        own.joiner.acked(own.seqs[3], now)
        own.run_to(now + 0.5)
    if joins_by_itself:
        own.learn(node(3))
    own.run_to(20)
    assert own.joined == ([] if joins_by_itself else [(12, 3)])


def test_a_fixed_seed_is_pinged_again_only_when_its_member_is_forgotten() -> None:
    own = Node(node(2), node(3, LEFT), can_move=False)
    assert own.run_to(1) == []
    own.table.forget("n3")
    assert own.run_to(30.5) == [(30.5, 3)]


def test_a_lone_node_joins_a_sender_that_is_no_seed() -> None:
    own = Node()
    own.places[4] = 4
    for number in (0, 4, 8, 9):
        own.joiner.pinged(Ping(1, "n1", number, PORT, f"n{number}"), 0.0)
    own.learn(node(8))
    own.joiner.pinged(Ping(1, "n1", 9, PORT, "n9"), 5.0)
    assert own.joined == [(0.0, 8)]


def test_only_a_failed_member_that_is_no_longer_a_seed_counts_as_left() -> None:
    own = Node(node(2, DEAD), node(3), node(4, DEAD), record(5, DEAD), seeds=(2, 3, 4))
    own.run_to(0)
    own.places = {1: 1, 4: 4}
    own.run_to(1)
    assert [each.state for each in own.table.records()] == [ALIVE, LEFT, ALIVE, DEAD, DEAD]


def test_a_members_ping_causes_a_lookup_only_if_it_is_from_a_new_address() -> None:
    own = Node(node(2))
    own.places[2] = 8
    for source in (2, 8):
        own.joiner.pinged(Ping(1, "n1", source, PORT, "n2"), 0.0)
        assert own.seeds.by_name["n2"].ip == source
