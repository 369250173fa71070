"""Which members get the next probe, gossip, request for an indirect ping or state exchange."""

from __future__ import annotations

import random

import pytest

from podwire.agents.gossip.core.membership import PORT
from podwire.agents.gossip.core.seeker import Seeker
from podwire.agents.gossip.core.selection import LinkKnowledge, Selection
from tests.support.networks.gossip_values import (
    DEAD,
    LAN,
    LEFT,
    PLAIN,
    SUSPECT,
    KnownLinks,
    Members,
    addresses,
    fixed_random,
    record,
)

MIXED = (record(2), record(3), record(4), record(5, SUSPECT), record(6, DEAD), record(7, LEFT))


def selection_of(members: Members, settings=LAN, seed: int = 0) -> Selection:
    selection = Selection(members.table, settings, random.Random(seed))
    selection.links = KnownLinks()
    return selection


def probed(selection: Selection, count: int, now: float = 0.0) -> list[int]:
    return [selection.next_to_probe(now).ip for _ in range(count)]


def test_without_routing_all_links_count_as_healthy() -> None:
    links, member = LinkKnowledge(), record(2)
    assert (links.is_healthy(member), links.may_reach(member, record(3))) == (True, True)
    assert not links.is_down(member)
    assert not links.is_unreliable(member)
    assert not links.is_probed_by_others(member, 0.0)


def test_helpers_are_other_live_members_with_links_to_both_ends() -> None:
    selection = selection_of(Members(*MIXED, record(8), record(9)))
    assert (len(selection.helpers(record(2))), len(selection.live(2))) == (3, 2)
    assert addresses(selection.live(9, besides="n3")) == [2, 4, 8, 9]
    selection.links.down.add(3)
    selection.links.useless_helpers.add(4)
    assert addresses(selection.helpers(record(2))) == [8, 9]


def test_the_state_is_exchanged_over_a_link_that_is_down_only_if_all_are() -> None:
    selection = selection_of(Members(*MIXED))
    selection.links.down.update([2, 3])
    assert {tuple(addresses(selection.partners())) for _ in range(20)} == {(4,)}
    selection.links.down.add(4)
    assert {tuple(addresses(selection.partners())) for _ in range(20)} == {(2,), (3,), (4,)}


@pytest.mark.parametrize("settings", [LAN, PLAIN])
def test_gossip_reaches_suspects_and_the_recently_dead_but_none_that_left(settings) -> None:
    selection = selection_of(Members(*MIXED), settings)
    selection.links.down.update([2, 3])
    assert addresses(selection.listeners(30.0)) == [4, 5, 6]
    assert addresses(selection.listeners(30.5)) == [4, 5]


def test_gossip_reaches_every_member_before_any_gets_it_twice() -> None:
    orders = set()
    for seed in range(10):
        selection = selection_of(Members(*map(record, range(2, 9))), seed=seed)
        rounds = [[member.ip for member in selection.listeners(0.0)] for _ in range(7)]
        assert [len(set(targets)) for targets in rounds] == [3] * 7
        order = (*rounds[0], *rounds[1], rounds[2][0])
        assert sorted(order) == list(range(2, 9))
        orders.add(order)
    assert len(orders) > 1


def test_memberlist_probes_each_live_member_once_in_each_shuffled_round() -> None:
    selection = selection_of(Members(*MIXED), PLAIN)
    rounds = {tuple(probed(selection, 4)) for _ in range(10)}
    assert {tuple(sorted(targets)) for targets in rounds} == {(2, 3, 4, 5)}
    assert len(rounds) > 1


def test_a_member_that_arrives_is_probed_once_in_the_current_round() -> None:
    members = Members(record(2), record(3))
    selection = selection_of(members, PLAIN)
    first = probed(selection, 1)
    members.learn(record(4))
    selection.member_arrived("n4")
    selection.member_arrived("n4")
    assert sorted(first + probed(selection, 2)) == [2, 3, 4]
    assert sorted(probed(selection, 3)) == [2, 3, 4]


def test_every_second_probe_goes_to_the_next_live_member_by_name() -> None:
    members = Members(record(7), record(2), record(3), record(5, DEAD), own=record(4))
    selection = selection_of(members)
    assert probed(selection, 6)[::2] == [7, 7, 7]
    members.learn(record(6))
    selection.member_arrived("n6")
    assert probed(selection, 6)[::2] == [6, 6, 6]
    selection.links.probed_by_others.update([6, 7])
    assert probed(selection, 6)[::2] == [2, 2, 2]


def test_a_new_round_of_probes_forgets_members_that_died_a_day_ago() -> None:
    members = Members(record(2, DEAD))
    assert selection_of(members, PLAIN).next_to_probe(25 * 3600.0) is None
    assert members.table.names() == ["n1"]


def test_a_seeker_tries_other_seeds_that_are_unknown_and_members_that_failed() -> None:
    def tried(*, is_informed: bool) -> set[int]:
        seeds = [(number, PORT) for number in (1, 2, 8)]
        table, rng = Members(*MIXED).table, random.Random(0)
        seekers = [Seeker(table, seeds, rng, 0.0) for _ in range(30)]
        return {seeker.next_address(0.0, is_informed=is_informed)[0] for seeker in seekers}

    assert tried(is_informed=True) == {6, 8}
    assert tried(is_informed=False) == {2, 6, 8}


def test_a_seeker_backs_off_to_thirty_seconds_and_asks_all_seeds_after_four_attempts() -> None:
    seeker = Seeker(Members().table, [], random.Random(0), 5.0)
    waits, asks_all, is_new = [], [], []
    for _ in range(12):
        now = seeker.next_at
        assert seeker.next_address(now, is_informed=True) is None
        waits.append(seeker.next_at - now)
        asks_all.append(seeker.should_ask_all)
        is_new.append(seeker.is_new)
    assert waits == pytest.approx([min(30, 0.05 * 2**attempt) for attempt in range(12)])
    assert (asks_all.index(True), is_new.index(False)) == (3, 9)


@pytest.mark.parametrize(("chance", "address"), [(0.24, (6, PORT)), (0.25, None)])
def test_later_the_live_members_share_the_search_for_a_failed_one(chance, address) -> None:
    seeker = Seeker(Members(*MIXED).table, [], fixed_random(chance), 0.0)
    attempts = [seeker.next_address(0.0, is_informed=True) for _ in range(11)]
    assert attempts == [(6, PORT)] * 10 + [address]
