"""A witness shortens the wait for a cut, and takes a delay for one only in a steady stream."""

from __future__ import annotations

import pytest

from podwire.agents.gossip.core.links.link import Route
from podwire.agents.gossip.core.membership import PORT
from podwire.agents.gossip.core.messages import Ping, emit_message
from tests.generated.routing.changes import Flow
from tests.generated.routing.graph import Graph, both_ways
from tests.generated.routing.host import FIRST_IP
from tests.generated.routing.network import Network
from tests.generated.routing.traffic import start_flow
from tests.support.networks.gossip_links import Neighborhood
from tests.support.networks.gossip_values import node


def with_busy_link(size: int = 3, interval_s: float = 0.02) -> Network:
    network = Network(Graph(size), seed=1)
    network.start_all()
    start_flow(network, Flow(0, 1, interval_s=interval_s))
    network.run_until(4)
    return network


def test_both_ends_of_a_busy_link_have_a_detour_within_200_ms() -> None:
    network = with_busy_link()
    network.graph.cuts.update(both_ways([(0, 1)]))
    network.run_until(4.2)
    network.refresh_routes()
    assert (network.hosts[0].routes[1], network.hosts[1].routes[0]) == (2, 2)


@pytest.mark.parametrize(("also_cut", "relay"), [(2, 3), (3, 2)])
def test_two_cuts_have_a_detour_within_500_ms(also_cut: int, relay: int) -> None:
    network = with_busy_link(4)
    network.graph.cuts.update(both_ways([(0, 1), (0, also_cut)]))
    network.run_until(4.5)
    network.refresh_routes()
    assert (network.hosts[0].routes[1], network.hosts[1].routes[0]) == (relay, relay)


@pytest.mark.parametrize("cut", [(0, 1), (1, 0)])
def test_a_one_way_cut_has_a_detour_within_400_ms(cut: tuple[int, int]) -> None:
    network = with_busy_link()
    network.graph.cuts.add(cut)
    network.run_until(4.4)
    network.refresh_routes()
    assert (network.hosts[0].routes[1], network.hosts[1].routes[0]) == (2, 2)


def test_a_late_copy_of_a_notice_causes_no_report() -> None:
    network = with_busy_link(4, interval_s=0.2)
    network.graph.latency_s.update({(0, 1): 0.5, (0, 2): 0.3})
    network.run_until(6)
    assert network.link_updates == 0


@pytest.mark.parametrize("outward_s", [0.0, 0.28, 0.3, 0.31, 0.33, 0.6])
def test_a_sudden_round_trip_of_600_ms_causes_no_report(outward_s: float) -> None:
    network = with_busy_link(interval_s=0.2)
    network.graph.latency_s.update({(0, 1): outward_s, (1, 0): 0.6 - outward_s})
    network.run_until(6)
    assert network.link_updates == 0


def test_a_silence_costs_two_notices_through_a_common_neighbor() -> None:
    near = Neighborhood(4, node(3, down=[2]))
    near.silent.add(2)
    near.links.traffic_stopped(2, 6, 0.0)
    near.run(3)
    assert near.notices == [(0, Route(2, 4, 6)), (0.29, Route(2, 4, 6))]


@pytest.mark.parametrize(("apart_s", "down"), [(0.001, set()), (0.29, {2})])
def test_notices_that_have_queued_during_a_stall_prove_nothing(apart_s, down) -> None:
    near = Neighborhood()
    near.silent.add(2)
    near.links.take_notice(2, 1, 0.0)
    near.run(apart_s)
    near.links.take_notice(2, 2, near.now)
    assert near.links.down_links() == down


@pytest.mark.parametrize("is_link_test", [False, True])
def test_a_link_test_brings_no_probe_forward(is_link_test: bool) -> None:
    member = with_busy_link().hosts[2].member
    probe_at = member.get_timer()
    ping = emit_message(Ping(7, member.own.name, is_link_test=is_link_test))
    member.receive_datagram(ping, FIRST_IP, PORT, now=probe_at - 0.01)
    assert (member.get_timer() == probe_at) is is_link_test


@pytest.mark.parametrize(("silent", "has_notices"), [({2, 3}, True), ({2, 3, 4}, False)])
def test_a_large_failure_needs_no_notices(silent: set[int], has_notices: bool) -> None:
    near = Neighborhood(6)
    near.silent.update(silent)
    near.links.sweep(0.0)
    near.run(0.05)
    near.links.traffic_stopped(2, 4, near.now)
    assert bool(near.notices) is has_notices
