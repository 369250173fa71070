"""Rules of the routing that the judge's criteria do not state, on its simulated network."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.gossip.core.links.report import LinkProblem
from podwire.agents.gossip.core.member import emit_alive
from podwire.agents.gossip.core.membership import PORT
from podwire.agents.gossip.core.messages import MAX_META, Dead, Suspect, emit_message
from podwire.agents.gossip.core.serf.member import SerfMember
from podwire.agents.gossip.core.streams import MemberState
from podwire.agents.gossip.core.tags import emit_tags, parse_tags
from podwire.agents.gossip.node.reports import path_faults
from tests.generated.routing.changes import Flow
from tests.generated.routing.graph import Flap, Graph, both_ways
from tests.generated.routing.host import FIRST_IP
from tests.generated.routing.network import Network
from tests.generated.routing.traffic import start_flow

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.gossip.core.membership import Membership


def started(nodes: int, *flows: tuple[int, int], **options: Any) -> Network:
    """Return a full mesh whose grace period is over."""
    network = Network(Graph(nodes), seed=1, **options)
    network.start_all()
    for source, target in flows:
        start_flow(network, Flow(source, target))
    run(network, 3 + 0.3 * nodes)
    return network


def run(network: Network, seconds: float) -> None:
    network.run_until(network.now + seconds)


def cut(network: Network, links: Iterable[tuple[int, int]]) -> None:
    network.graph.cuts.update(both_ways([*links]))


def member(network: Network, number: int) -> Membership:
    return network.hosts[number].member


def states_of(network: Network, name: str) -> set[MemberState]:
    hosts = (host for host in network.hosts.values() if host.is_running)
    return {host.member.member(name).state for host in hosts}


def test_one_cut_costs_one_update_from_each_end_and_one_more_when_it_heals() -> None:
    network = started(12, (3, 7))
    cut(network, [(3, 7)])
    run(network, 20)
    assert member(network, 3).link_problems == {"node-7": LinkProblem.DOWN}
    assert member(network, 7).path_to("node-3") == ["node-0"]
    assert network.link_updates == 2
    network.graph.cuts.clear()
    run(network, 2)
    assert network.link_updates == 4
    assert not any(host.member.next_hops for host in network.hosts.values())


def test_a_flapping_link_is_also_advertised_as_lossy_and_serves_as_the_only_path() -> None:
    network = started(3, (0, 1))
    network.graph.flaps[0, 1] = Flap(period_s=1.4, down_s=0.4)
    run(network, 20)
    tags = parse_tags(member(network, 0).own.meta)
    assert tags["links"] == "lossy:127.42.0.2/1 flapping:127.42.0.2/1"
    assert path_faults(member(network, 1)) == [
        "node-0 is reachable through node-2: the direct link has failed repeatedly"
    ]
    cut(network, [(0, 2)])
    run(network, 5)
    assert member(network, 0).next_hops == {"node-2": "node-1"}


def test_a_line_is_found_without_any_traffic() -> None:
    network = started(6)
    cut(network, (pair for pair in itertools.combinations(range(6), 2) if pair[1] > pair[0] + 1))
    run(network, 5)
    assert member(network, 0).path_to("node-5") == ["node-1", "node-2", "node-3", "node-4"]
    assert member(network, 5).next_hops == {f"node-{number}": "node-4" for number in range(4)}


def test_each_node_of_a_line_reports_once_and_suspects_no_node() -> None:
    network = started(8, (0, 7))
    changes, reported_at = [], []
    network.on_state = lambda *change: changes.append(change)
    network.on_link_update = lambda host: reported_at.append(network.now)
    cut(network, (pair for pair in itertools.combinations(range(8), 2) if pair[1] > pair[0] + 1))
    run(network, 3)
    assert len(member(network, 0).path_to("node-7")) == 6
    assert (len(reported_at), changes) == (8, [])


def test_three_deaths_under_traffic_cause_no_link_update() -> None:
    network = started(10, *itertools.combinations(range(10), 2))
    for number in (2, 5, 6):
        network.kill(number)
    run(network, 9)
    assert states_of(network, "node-5") == {MemberState.DEAD}
    assert network.link_updates == 0


def test_the_hub_of_a_star_notices_the_death_of_any_leaf_quickly() -> None:
    network = started(12)
    cut(network, itertools.combinations(range(1, 12), 2))
    run(network, 8)
    network.kill(7)
    run(network, 3.5)
    assert states_of(network, "node-7") == {MemberState.SUSPECT}


def test_a_death_without_a_suspicion_is_only_a_suspicion() -> None:
    network = started(4)
    target = member(network, 1).own
    death = emit_message(Dead(target.incarnation, target.name, "node-2"))
    member(network, 0).receive_datagram(death, FIRST_IP + 2, PORT, now=network.now)
    assert member(network, 0).member("node-1").state is MemberState.SUSPECT
    run(network, 2)
    assert states_of(network, "node-1") == {MemberState.ALIVE}


def test_new_tags_keep_the_link_report() -> None:
    network = started(3, (0, 1))
    cut(network, [(0, 1)])
    run(network, 3)
    tags = parse_tags(member(network, 0).own.meta)
    report = tags.pop("links")
    member(network, 0).set_meta(emit_tags({**tags, "zone": "a"}))
    run(network, 2)
    seen = parse_tags(member(network, 1).member("node-0").meta)
    assert (seen["zone"], seen["links"]) == ("a", report)


def test_an_agent_shows_that_a_node_lives_but_relays_no_packets() -> None:
    def create(name: str, ip: int, **options: Any) -> SerfMember:
        options["expected"] = [
            record._replace(meta=b"agent") if record.name == "node-0" else record
            for record in options["expected"]
        ]
        if name == "node-0":
            options |= {"meta": b"agent", "routes": False}
        return SerfMember(name, ip, **options)

    network = started(4, (1, 2), member_class=create)
    failed = []
    network.on_state = lambda observer, node, record: failed.append(record.state)
    cut(network, [(1, 2)])
    run(network, 3)
    assert member(network, 1).next_hops == {"node-2": "node-3"}
    cut(network, [(2, 3)])
    run(network, 40)
    assert member(network, 1).next_hops == {}
    assert MemberState.DEAD not in failed


def test_a_node_knows_when_its_tags_displace_the_report() -> None:
    node = member(started(3), 0)
    assert node.report_fits
    tags = parse_tags(node.own.meta)
    del tags["links"]
    node.set_meta(emit_tags({**tags, "note": "x" * (MAX_META - len(node.own.meta))}))
    assert not node.report_fits


def test_nodes_behind_a_dead_relay_are_suspected_before_its_long_suspicion_ends() -> None:
    network = started(4)
    cut(network, [(0, 2), (0, 3), (1, 3)])
    run(network, 6)
    network.kill(1)
    run(network, 12)
    # No other node can confirm node-0's suspicions.
    states = [record.state for record in member(network, 0).members()[1:]]
    assert states == [MemberState.SUSPECT] * 3


def test_a_starved_node_gives_a_suspect_more_time_while_a_link_is_broken() -> None:
    network = started(5, (1, 2))
    cut(network, [(1, 2)])
    run(network, 3)
    network.kill(4)
    node = member(network, 0)
    while node.suspicion("node-4") is None:
        run(network, 0.1)
    run(network, 1.5)
    suspicion = node.suspicion("node-4")
    assert suspicion.until - suspicion.since == pytest.approx(4)
    resumed_at = node.get_timer() + 1.0
    node.handle_timer(now=resumed_at)
    while (due_at := node.get_timer()) < resumed_at + 1.0:
        node.handle_timer(now=due_at)
    suspicion = node.suspicion("node-4")
    assert suspicion.until - suspicion.since == pytest.approx(14)


def test_a_relay_is_not_blamed_for_a_dropped_tunnel_behind_it() -> None:
    # node-0 relays from node-1 to node-2, and also has a path to node-3, which carries no traffic.
    network = started(5, (1, 2))
    cut(network, [(1, 2), (1, 3)])
    network.graph.tunnel_drops.add((0, 3))
    run(network, 15)
    assert member(network, 0).link_problems == {"node-3": LinkProblem.NO_TUNNEL}
    assert member(network, 1).next_hops == {"node-2": "node-0", "node-3": "node-4"}


def test_a_node_that_can_only_send_cannot_raise_a_suspicion() -> None:
    network = started(5)
    network.graph.cuts.update((other, 4) for other in range(4))
    run(network, 10)
    node = member(network, 0)
    assert node.member("node-4").state is MemberState.DEAD
    accusation = Suspect(node.member("node-1").incarnation, "node-1", "node-4")
    node.receive_datagram(emit_message(accusation), FIRST_IP + 4, PORT, now=network.now)
    assert node.member("node-1").state is MemberState.ALIVE


def test_a_probe_that_began_before_its_link_was_found_down_raises_no_suspicion() -> None:
    network = started(5)
    cut(network, [(0, 3), (0, 4), (1, 3), (1, 4), (2, 4)])
    run(network, 10)
    node = member(network, 0)
    assert node.path_to("node-4") == ["node-2", "node-3"]
    incarnation = node.member("node-4").incarnation
    # No neighbor of node-0 has a link to node-4, so this probe gets no ack.
    node.probe("node-4", now=network.now)
    run(network, 10)
    assert node.member("node-4").incarnation == incarnation


def test_a_relay_reports_the_link_to_a_silent_node_instead_of_being_blamed() -> None:
    network = started(5, (1, 2))
    cut(network, [(1, 2)])
    run(network, 3)
    assert member(network, 1).next_hops == {"node-2": "node-0"}
    network.kill(2)
    run(network, 3)
    assert member(network, 0).link_problems == {"node-2": LinkProblem.DOWN}
    assert member(network, 1).link_problems == {"node-2": LinkProblem.DOWN}


def test_a_link_that_was_only_slow_is_up_again_with_its_first_ack() -> None:
    network = started(4, (1, 2))
    network.graph.latency_s.update({(1, 2): 2.0, (2, 1): 2.0})
    run(network, 3)
    assert member(network, 1).link_problems == {"node-2": LinkProblem.DOWN}
    run(network, 3)
    assert member(network, 1).link_problems == {}


def test_no_node_is_marked_as_failed_when_two_links_of_a_line_become_slow() -> None:
    network = started(5, (0, 4))
    cut(network, [(a, b) for a, b in itertools.combinations(range(5), 2) if b > a + 1])
    run(network, 6)
    states: set[MemberState] = set()
    network.on_state = lambda _observer, _node, record: states.add(record.state)
    network.graph.latency_s.update(dict.fromkeys(both_ways([(1, 2), (2, 3)]), 1.0))
    run(network, 30)
    assert states == {MemberState.SUSPECT, MemberState.ALIVE}


def test_a_relay_is_not_blamed_for_a_slow_link_behind_it() -> None:
    network = started(3, (1, 2))
    cut(network, [(1, 2)])
    network.graph.latency_s.update({(0, 2): 2.0, (2, 0): 2.0})
    run(network, 20)
    assert member(network, 1).link_problems == {"node-2": LinkProblem.DOWN}
    updates = network.link_updates
    run(network, 30)
    assert network.link_updates == updates


def test_a_suspicion_that_is_refuted_quickly_moves_no_path() -> None:
    network = started(4, (1, 2))
    cut(network, [(1, 2)])
    run(network, 3)
    node = member(network, 1)
    route_changes = network.hosts[1].route_changes
    accusation = Suspect(node.member("node-0").incarnation, "node-0", "node-3")
    node.receive_datagram(emit_message(accusation), FIRST_IP + 3, PORT, now=network.now)
    assert node.member("node-0").state is MemberState.SUSPECT
    assert node.next_hops == {"node-2": "node-0"}
    run(network, 2)
    assert node.member("node-0").state is MemberState.ALIVE
    assert network.hosts[1].route_changes == route_changes


def test_a_joining_node_asks_all_seeds_although_it_has_heard_of_one_member() -> None:
    network = started(20)
    network.graph.size += 1
    cut(network, [(other, 20) for other in range(1, 20)])
    network.join(20)
    node = member(network, 20)
    news = emit_alive(member(network, 0).member("node-5"))
    node.receive_datagram(news, FIRST_IP, PORT, now=network.now)
    run(network, 1)
    assert node.is_informed


def test_nodes_merge_with_each_part_when_many_links_recover_together() -> None:
    nodes = 8
    network = started(nodes)
    cut(network, itertools.combinations(range(nodes), 2))
    run(network, 120)
    assert len(network.hosts[0].failed) == nodes - 1
    network.graph.cuts.difference_update(both_ways([(one, one + 1) for one in range(nodes - 1)]))
    run(network, 5)
    assert [host.failed for host in network.hosts.values()] == [set()] * nodes
