"""How the routing's knowledge of links changes SWIM's probes, suspicions and deaths."""

from __future__ import annotations

import math

import pytest

from podwire.agents.gossip.core.links.accusations import Accusations
from podwire.agents.gossip.core.links.knowledge import RoutingKnowledge
from podwire.agents.gossip.core.messages import Dead, Suspect
from podwire.agents.gossip.core.outbox import Outbox
from podwire.agents.gossip.core.packets import parse_packet
from tests.support.networks.gossip_links import Neighborhood
from tests.support.networks.gossip_values import (
    DEAD,
    LAN,
    SUSPECT,
    Members,
    alive,
    just_before,
    node,
    record,
    report,
)


class View(Neighborhood):
    """Adds n1's member table, in which suspicions begin at time 0."""

    def __init__(self, size: int = 4, *records) -> None:
        super().__init__(size, *records)
        known = (*self.graph.nodes.values(), *self.graph.failed.values())
        members = Members(*(member for member in known if member.ip != 1))
        self.table = members.table
        self.outbox = Outbox(members.updates, members.updates, keys=None, label=b"")
        self.accusations = Accusations(self.table, self.graph, self.links, self.outbox, LAN)
        self.knowledge = RoutingKnowledge(self.table, self.graph, self.links, LAN)

    def replies(self) -> list:
        return [(datagram.ip, *parse_packet(datagram.data)) for datagram in self.outbox.take()]


def test_a_node_s_death_is_doubted_until_it_has_been_suspected_for_two_seconds() -> None:
    doubts = View(4, node(2, SUSPECT)).accusations.doubts
    assert [doubts(Dead(1, "n2", "n4"), now) for now in (just_before(2.0), 2.0)] == [True, False]
    assert doubts(Dead(1, "n3", "n4"), 9.0)
    for death in (Dead(1, "n3", "n3"), Dead(1, "n1", "n4"), Dead(1, "agent", "n4")):
        assert not doubts(death, 0.0)


def test_only_a_node_without_any_path_is_ignored_when_it_accuses_a_third() -> None:
    view = View(6, node(2, DEAD), node(3, down=range(1, 7)), node(4, down=[1]), node(6, DEAD))
    view.links.down.update([2, 3, 4])

    def is_ignored(sender: int, accused: str) -> bool:
        return view.accusations.is_from_isolated_node(Suspect(1, accused, f"n{sender}"), sender)

    assert [is_ignored(sender, "n5") for sender in (2, 3, 4, 6)] == [True, True, False, False]
    assert (is_ignored(3, "n1"), is_ignored(3, "n3")) == (False, False)


@pytest.mark.parametrize("is_full_mesh", [True, False])
def test_an_outdated_suspicion_is_corrected_by_others_only_while_a_link_is_broken(
    is_full_mesh,
) -> None:
    own, other = node(1, incarnation=2), node(2, incarnation=2)
    view = View(4, own, other, node(3, down=[] if is_full_mesh else [4]))
    for incarnation in (1, 2):
        for name in ("n1", "n2", "agent"):
            view.accusations.correct_if_outdated(Suspect(incarnation, name, "n4"), 4)
    corrected = [own] if is_full_mesh else [own, other]
    assert view.replies() == [(4, alive(member)) for member in corrected]


def test_a_suspect_is_avoided_as_a_relay_after_200_ms() -> None:
    view = View(4, node(2, SUSPECT))
    view.table.suspect(Suspect(1, "n3", "n4"), 0.05)
    view.update(node(3, SUSPECT))
    avoided = [view.accusations.avoided_relays(now) for now in (0.19, 0.2, 0.25)]
    assert avoided == [(set(), 0.2), ({2}, 0.25), ({2, 3}, math.inf)]


@pytest.mark.parametrize(("lossy", "avoided"), [([], {3}), ([3], set())])
def test_a_node_may_have_died_if_its_clean_link_is_reported_as_down(lossy, avoided) -> None:
    view = View(4, node(2, down=[3]))
    view.accusations.links_reported(2, report(lossy=lossy), 0.0)
    assert view.accusations.avoided_relays(2.5) == (avoided, 2.6)
    assert view.accusations.avoided_relays(2.6) == (set(), math.inf)


def test_any_number_of_verdicts_is_fresh_until_their_node_has_added_none_for_a_while() -> None:
    view = View(9, node(2, down=range(3, 9)))
    view.accusations.links_reported(2, report(down=[3]), 0.0)
    view.update(node(2, down=range(3, 10)))
    view.accusations.links_reported(2, report(down=range(3, 9)), 1.0)
    view.accusations.avoided_relays(3.5)
    assert view.accusations.earlier_verdicts() == {2: {3}}
    view.accusations.avoided_relays(3.6)
    assert view.accusations.earlier_verdicts() == {}


def test_suspected_neighbors_are_pinged_after_an_interval_and_then_twice_in_each() -> None:
    view = View(4, node(2, SUSPECT), node(3, SUSPECT))
    view.links.down.add(3)
    view.accusations.suspicion_began(0.0)
    view.accusations.suspicion_began(0.5)
    assert view.accusations.verify_at == 1.0
    view.accusations.ping_suspects(1.0)
    view.run(1.1)
    assert (view.pinged(), view.accusations.verify_at) == ([2], 1.5)
    view.update(node(2), node(3))
    view.accusations.ping_suspects(1.5)
    assert view.accusations.verify_at == math.inf


# -- what the prober knows -------------------------------------------------------------------------


def test_only_links_to_live_nodes_count_as_down() -> None:
    view = View(4, node(3, DEAD))
    view.cut(2, 3)
    assert [view.knowledge.is_down(node(number)) for number in (2, 3, 4)] == [True, False, False]
    assert [view.knowledge.is_healthy(node(number)) for number in (2, 4)] == [False, True]


def test_a_working_link_is_unreliable_if_it_is_lossy_or_slow() -> None:
    view = View(5, node(1, lossy=[2, 3]))
    view.cut(3)
    view.delays[4] = 0.4
    view.links.check(4, view.now)
    view.run(2)
    unreliable = [number for number in range(2, 9) if view.knowledge.is_unreliable(node(number))]
    assert unreliable == [2, 4]


def test_a_node_with_a_detour_is_left_to_others_until_its_suspected_relay_is_overdue() -> None:
    view = View(5, node(1, down=[3, 4]), node(2, SUSPECT), node(4, down=[2, 3, 5]))
    view.links.down.update([3, 4])

    def left_to_others(now: float) -> list[int]:
        is_left = view.knowledge.is_probed_by_others
        return [number for number in range(2, 6) if is_left(node(number), now)]

    assert (left_to_others(4.0), left_to_others(4.01)) == ([3], [])
    view.table.expects_late_refutations = True
    assert left_to_others(4.01) == [3]
    view.links.down.clear()
    assert left_to_others(0.0) == []


def test_a_helper_is_useless_only_if_its_link_to_the_target_is_reported_as_down() -> None:
    may_reach = View(4, node(2, down=[3, 9])).knowledge.may_reach
    pairs = [(2, 3), (2, 4), (2, 9), (9, 2)]
    assert [may_reach(*map(record, pair)) for pair in pairs] == [False, True, True, True]


def test_a_missed_probe_measures_a_clean_link_and_only_checks_an_unreliable_one() -> None:
    view = View(4, node(3, lossy=[1]))
    view.links.down.add(4)
    view.links.neighbor_is_busy(2, 0.0)
    view.policy.hold_down_s = 0
    for number in (2, 3, 4, 9):
        view.knowledge.probe_missed(node(number), 0.0)
    view.run(2)
    assert sorted(view.pinged()) == [2] * 24 + [3]


def test_loss_is_suspected_for_a_while_after_a_missed_probe_but_not_after_a_cut() -> None:
    view = View(5)

    def suspected() -> list[int]:
        return [number for number in (2, 3, 4, 9) if view.knowledge.suspects_loss(node(number))]

    view.knowledge.probe_missed(node(4), view.now)
    view.cut(4)
    assert suspected() == []
    view.knowledge.probe_missed(node(2), view.now)
    view.run(1)
    assert suspected() == [2, 3]
    view.run(31)
    assert suspected() == []


def test_an_indirect_ack_confirms_that_the_link_to_a_live_node_is_down() -> None:
    view = View(4)
    view.cut(2, 3)
    view.update(node(3, DEAD))
    view.knowledge.answered_late(node(3), view.now)
    assert view.links.down_links() == set()
    view.knowledge.answered_late(node(2), view.now)
    assert view.links.down_links() == {2}
