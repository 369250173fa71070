"""What one routing node sends in reaction to single messages, with scripted peers."""

from __future__ import annotations

import heapq
import itertools
import math

import pytest

from podwire.agents.gossip.core.events import PathChanged, StreamWanted
from podwire.agents.gossip.core.links.report import LinkProblem, parse_report
from podwire.agents.gossip.core.membership import PORT, Membership
from podwire.agents.gossip.core.messages import Ack, Alive, Dead, IndirectPing, Ping, Suspect
from podwire.agents.gossip.core.packets import parse_packet
from podwire.agents.gossip.core.settings import GossipSettings
from podwire.agents.gossip.core.streams import PushPull, emit_stream
from tests.support.networks.gossip_links import graph_of
from tests.support.networks.gossip_values import (
    ALIVE,
    SUSPECT,
    alive,
    deliver,
    drain,
    events_of,
    fixed_random,
    node,
    record,
    report,
)


class Node:
    """The node n1.  Its peers answer pings after 1 ms; it sends no random gossip."""

    def __init__(self, size: int = 4, *records, **settings) -> None:
        peers = {member.ip: member for member in (*map(node, range(2, size + 1)), *records)}
        self.member = Membership(
            "n1",
            1,
            rng=fixed_random(0.99),
            now=0.0,
            meta=node(1).meta,
            expected=list(peers.values()),
            settings=GossipSettings(gossip_members=0, gossip_interval_s=100.0, **settings),
            routes=True,
        )
        self.now = 0.0
        # The peers whose links drop everything, and those whose tunnels do.
        self.silent: set[int] = set()
        self.without_tunnel: set[int] = set()
        self.answers_indirect_pings = True
        # The time, the datagram and the messages of everything that was sent.
        self.sent: list[tuple] = []
        self._acks: list[tuple] = []
        self._order = itertools.count()
        self.run(0)

    def receive(self, *messages, sender: int = 2) -> None:
        deliver(self.member, *messages, sender=sender, now=self.now)
        self._flush()

    def learn(self, number: int, **problems) -> Alive:
        """Deliver a node's next record, and return it."""
        incarnation = self.member.member(f"n{number}").incarnation + 1
        update = alive(node(number, incarnation=incarnation, **problems))
        self.receive(update, sender=2)
        return update

    def run(self, seconds: float) -> None:
        end = self.now + seconds
        while True:
            ack_at = self._acks[0][0] if self._acks else math.inf
            timer_at = self.member.get_timer()
            self.now = max(self.now, min(ack_at, timer_at, end))
            if ack_at <= self.now:
                _, _, sender, seq = heapq.heappop(self._acks)
                self.receive(Ack(seq), sender=sender)
            elif timer_at <= self.now:
                self.member.handle_timer(now=self.now)
                self._flush()
            else:
                return

    def _flush(self) -> None:
        for datagram in self.member.datagrams_to_send():
            messages = parse_packet(datagram.data)
            self.sent.append((round(self.now, 6), datagram, messages))
            first = messages[0]
            is_indirect = isinstance(first, IndirectPing) and self.answers_indirect_pings
            is_lost = (datagram.via or datagram.ip) in self.silent
            is_dead = datagram.ip in self.silent and not self.answers_indirect_pings
            is_lost = is_lost or is_dead or datagram.via in self.without_tunnel
            if (isinstance(first, Ping) or is_indirect) and not is_lost:
                ack = (self.now + 0.001, next(self._order), datagram.ip, first.seq)
                heapq.heappush(self._acks, ack)

    def link_tests(self) -> list[tuple]:
        """Take what was sent, and return the time, the target and the messages of link tests."""
        return [
            (time, datagram.ip, messages)
            for time, datagram, messages in drain(self.sent)
            if isinstance(messages[0], Ping) and messages[0].is_link_test
        ]

    def tested(self) -> list[int]:
        return [target for _, target, _ in self.link_tests()]

    def recipients_of(self, message) -> list[int]:
        """Return the peers that got a packet that starts with this message."""
        return [datagram.ip for _, datagram, messages in self.sent if messages[0] == message]

    def exchanges(self) -> list[int]:
        return [wanted.ip for wanted in events_of(self.member, StreamWanted)]

    def merge(self, *records) -> None:
        stream = self.member.accept_stream(2, 40000)
        stream.receive_data(emit_stream(PushPull(records)), now=self.now)
        self._flush()


def test_a_full_mesh_sends_nothing_for_routing() -> None:
    own = Node()
    update = own.learn(2)
    own.receive(alive(record(9)))
    own.run(10)
    assert (own.recipients_of(update), own.tested()) == ([], [])
    assert (own.member.node_at(3), own.member.node_at(9)) == (node(3), None)


def test_a_report_that_names_this_node_starts_a_sweep() -> None:
    own = Node()
    own.silent.add(3)
    own.learn(3, down=[1])
    own.run(0.05)
    assert sorted(own.tested()) == [2, 3, 4]
    assert own.member.next_hops == {"n3": "n2"}

    own.run(0.7)
    assert own.member.link_problems == {"n3": LinkProblem.DOWN}
    assert parse_report(own.member.own.meta) == report(down=[3])
    assert own.recipients_of(alive(own.member.own)) == [2, 4]


def test_a_report_about_a_link_that_is_being_tested_starts_no_sweep() -> None:
    own = Node()
    own.silent.add(3)
    own.receive(Ping(7, "n1", requester="n3"))
    own.learn(3, down=[1])
    own.run(0.05)
    assert own.tested() == [3]


def test_an_accusation_from_a_peer_starts_a_sweep_but_an_own_update_does_not() -> None:
    own = Node()
    own.member.set_meta(node(1).meta)
    own.run(0.1)
    own.receive(alive(node(1, incarnation=5)))
    own.run(0.1)
    assert own.tested() == []
    own.receive(Suspect(6, "n1", "n2"))
    own.run(0.1)
    assert (own.member.refuted_with, own.tested()) == (7, [2, 3, 4])


def test_paths_are_events_and_are_computed_at_a_bounded_rate() -> None:
    own = Node(5)
    own.learn(5, down=[1])
    own.learn(5, down=[1, 2, 4])
    own.learn(3, down=[1])
    own.run(0.004)
    assert events_of(own.member, PathChanged) == [PathChanged("n5", "n2")]
    assert own.member.path_to("n5") == ["n2"]
    own.run(0.002)
    assert events_of(own.member, PathChanged) == [PathChanged("n3", "n2")]
    assert [own.member.path_to(name) for name in ("n5", "n4")] == [["n2", "n3"], []]

    own.learn(5)
    own.learn(3)
    own.run(0.03)
    assert events_of(own.member, PathChanged) == [PathChanged("n3", ""), PathChanged("n5", "")]


def test_updates_are_flooded_from_the_first_report_up_to_the_one_that_ends_the_failure() -> None:
    own = Node()
    recipients = []
    for number, problems in ((4, {}), (2, {"down": [3]}), (4, {}), (2, {})):
        update = own.learn(number, **problems)
        own.run(0.01)
        recipients.append(own.recipients_of(update))
    assert recipients == [[], [3], [3], []]


def test_an_own_update_is_flooded_to_nodes_and_announced_to_other_members() -> None:
    own = Node(3, record(9))
    own.learn(2, down=[3])
    own.run(0.01)
    own.member.set_meta(node(1).meta)
    own.receive(Ack(0))
    own.run(0.01)
    assert own.recipients_of(alive(own.member.own)) == [9, 2, 3]


def test_a_member_that_stops_being_a_node_stops_routing() -> None:
    own = Node()
    own.silent.add(3)
    own.learn(3, down=[1])
    own.member.set_meta(b"agent")
    own.sent.clear()
    own.receive(Ack(0))
    own.run(0.9)
    assert (own.member.own.meta, own.tested()) == (b"agent", [])


@pytest.mark.parametrize("buddy_system", [True, False])
def test_a_suspect_is_notified_at_the_start_and_with_each_later_ping(buddy_system) -> None:
    own = Node(6, buddy_system=buddy_system)
    own.receive(Suspect(1, "n3", "n2"))
    own.run(0.1)
    own.receive(Suspect(1, "n3", "n4"), sender=4)
    own.run(1.5)
    assert own.recipients_of(Suspect(1, "n3", "n2")) == ([3] if buddy_system else [])
    assert own.recipients_of(Suspect(1, "n3", "n4")) == []
    notice = [Suspect(1, "n3", "n1")] if buddy_system else []
    tests = [(time, target, messages[1:]) for time, target, messages in own.link_tests()]
    assert tests == [(1.0, 3, notice), (1.5, 3, notice)]


def test_an_outdated_accusation_is_answered() -> None:
    own = Node(3)
    own.receive(Suspect(1, "n1", "n2"))
    own.run(5)
    own.sent.clear()
    own.receive(Suspect(1, "n1", "n2"))
    assert own.recipients_of(alive(own.member.own)) == [2]


def test_a_departure_and_an_agent_s_death_are_believed_immediately() -> None:
    own = Node(4, record(9))
    own.receive(Dead(1, "n3", "n3"), Dead(1, "n4", "n2"), Dead(1, "n9", "n2"))
    assert [member.state.name for member in own.member.members()[2:]] == ["LEFT", "SUSPECT", "DEAD"]


def test_the_link_to_a_node_that_leaves_is_no_longer_reported() -> None:
    own = Node()
    own.silent.add(3)
    own.learn(3, down=[1])
    own.run(0.8)
    own.receive(Dead(2, "n3", "n3"))
    assert own.member.link_problems == {}
    own.run(0.3)
    assert (parse_report(own.member.own.meta), own.member.next_hops) == (report(), {})


def test_the_state_is_exchanged_with_a_failed_node_that_answers_again() -> None:
    own = Node(3)
    own.silent.add(3)
    own.receive(Suspect(1, "n3", "n2"))
    own.run(4.5)
    own.exchanges()
    own.silent.clear()
    own.receive(Ping(7, "n1"), sender=3)
    own.run(0.7)
    assert own.exchanges() == [3]


@pytest.mark.parametrize(
    ("fields", "routes"),
    [
        ({"requester": "n3"}, {(3, 0, 0)}),
        ({"requester": "n3", "family": 6}, {(3, 0, 0), (3, 3, 6)}),
        ({"requester": "n3", "via": 1, "family": 4}, set()),
        ({"requester": "stranger"}, set()),
    ],
)
def test_a_ping_that_names_a_third_node_tests_the_link_and_maybe_the_tunnel_to_it(
    fields, routes
) -> None:
    own = Node()
    own.receive(Ping(7, "n1", is_link_test=True, **fields))
    pings = [datagram for _, datagram, messages in own.sent if isinstance(messages[0], Ping)]
    assert {(datagram.ip, datagram.via, datagram.family) for datagram in pings} == routes


def test_only_a_differing_digest_from_a_node_causes_a_state_exchange() -> None:
    own, same = Node(), graph_of(4).digest()
    for sender, digest in ((2, same), (3, 0), (9, 7), (4, 7)):
        own.receive(Ping(7, "n1", digest=digest), sender=sender)
    assert own.exchanges() == [4]


def test_while_a_link_is_broken_digests_go_out_and_orphaned_nodes_are_watched() -> None:
    own = Node(3)
    own.learn(2, down=[3])
    own.run(4.1)
    digest = graph_of(3, node(2, incarnation=2)).digest()
    tests = own.link_tests()
    with_digest = [time for time, _, messages in tests if messages[0].digest == digest]
    assert with_digest == pytest.approx([0.315, 0.945, 2.205])
    watched = [(time, target) for time, target, messages in tests if not messages[0].digest]
    assert watched == [(2.0, 3), (4.0, 3)]

    own.learn(2)
    own.run(10)
    assert own.tested() == []


@pytest.mark.parametrize(("down", "contacted"), [([], []), ([3], [2, 3, 4])])
def test_a_node_that_joins_a_cluster_with_broken_links_contacts_all(down, contacted) -> None:
    own = Node(5)
    own.receive(Dead(1, "n5", "n5"))
    for expected in (contacted, []):
        own.merge(node(2, incarnation=2, down=down))
        own.run(0.01)
        assert (own.recipients_of(alive(own.member.own)), own.tested()) == (expected, expected)
        own.run(0.05)


def test_a_neighbor_that_returns_no_pod_packets_has_its_tunnel_tested() -> None:
    own = Node()
    own.without_tunnel.add(3)
    for sent in (1, 2):
        counters = {"n2": (sent, sent), "n3": (sent, 0), "stranger": (sent, 0)}
        own.member.observe_traffic(counters, now=own.now, family=6)
        own.run(0.2)
    own.run(1.3)
    tunnel_pings = {messages[0][6:9] for _, datagram, messages in own.sent if datagram.via}
    # The pings through n2 and n4 are the notice that n3 is silent.
    assert tunnel_pings == {(True, 3, 6), (True, 2, 6), (True, 4, 6)}
    assert own.member.link_problems == {"n3": LinkProblem.NO_TUNNEL}
    assert own.member.next_hops == {"n3": "n2"}


def test_a_relay_whose_test_fails_is_asked_about_its_next_link() -> None:
    own = Node(3)
    own.learn(3, down=[1])
    own.without_tunnel.add(2)
    own.member.observe_traffic({"n2": (1, 1)}, now=0.0)
    own.run(0.15)
    [(target, [request])] = [test[1:] for test in own.link_tests() if test[2][0].requester]
    expected = Ping(request.seq, "n2", 1, PORT, "n1", "n3", is_link_test=True, family=4)
    assert (target, request) == (2, expected)


@pytest.mark.parametrize(("is_alive", "state", "down"), [(True, ALIVE, [3]), (False, SUSPECT, [])])
def test_swim_decides_whether_a_silent_link_is_advertised(is_alive, state, down) -> None:
    own = Node()
    own.run(3)
    own.silent.add(3)
    own.answers_indirect_pings = is_alive
    for sent in (1, 2):
        own.member.observe_traffic({"n3": (sent, 0)}, now=own.now)
        own.run(0.15)
    own.run(1.5)
    assert own.member.member("n3").state is state
    assert parse_report(own.member.own.meta) == report(down=down)


def test_suspects_get_ten_more_seconds_while_any_link_is_slow() -> None:
    own = Node(3)
    own.learn(3, slow=[1, 2])
    own.receive(Suspect(2, "n3", "n2"), Suspect(1, "n2", "n3"))
    assert [own.member.suspicion(name).until for name in ("n2", "n3")] == [14, 14]


@pytest.mark.parametrize(
    ("stall_s", "down", "extra_s"), [(0.2, [3], 10), (0.15, [3], 0), (0.2, [], 0)]
)
def test_after_a_stall_all_suspects_get_more_time_while_a_link_is_broken(
    stall_s, down, extra_s
) -> None:
    own = Node(3)
    own.now = own.member.get_timer() + stall_s
    own.learn(2, down=down)
    own.receive(Suspect(1, "n3", "n2"))
    own.run(0.01)
    suspicion = own.member.suspicion("n3")
    assert suspicion.until - suspicion.since == pytest.approx(4 + extra_s)


def test_the_only_relay_stays_in_use_while_just_one_end_reports_its_link_as_down() -> None:
    own = Node(3)
    own.silent.add(3)
    own.learn(3, down=[1])
    own.run(4)
    own.learn(2, down=[1])
    own.run(0.5)
    assert own.member.next_hops == {"n3": "n2"}


def test_a_detour_ends_with_the_last_report_of_a_problem() -> None:
    own = Node()
    own.learn(2, down=[3])
    own.learn(3, lossy=[1])
    own.learn(2)
    own.run(0.1)
    assert own.member.next_hops == {"n3": "n2"}
    own.learn(3)
    assert own.member.next_hops == {}


@pytest.mark.parametrize(("received", "expected"), [(0, [2]), (5, [])])
def test_missing_responses_cause_a_full_sized_ping(received: int, expected: list[int]) -> None:
    own = Node()
    for _ in range(2):
        own.member.observe_traffic({"n2": (5, received)}, now=own.now)
        own.run(1)
    padded = [(each.via, messages[0]) for _, each, messages in own.sent if each.is_full_sized]
    assert [via for via, ping in padded if ping.is_full_sized] == expected
