"""Packets that depend on a silent link do not wait for SWIM's verdict on its peer."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

import pytest

from podwire.agents.gossip.core.host_load import READINGS
from tests.generated.routing.changes import Flow
from tests.generated.routing.graph import Graph, both_ways
from tests.generated.routing.network import Network
from tests.generated.routing.traffic import start_flow
from tests.support.networks.gossip_links import Neighborhood
from tests.support.networks.gossip_values import node

if TYPE_CHECKING:
    from tests.generated.routing.graph import Link

PERIOD_S = 0.02
# TCP's second retransmission.
MAX_OUTAGE_S = 0.4
# A flow that is no steady stream, so that only its sender misses packets.
SPARSE_S = 0.2
# Three rows of three nodes.
GRID = {(n, n + 1) for n in range(9) if n % 3 < 2} | {(n, n + 3) for n in range(6)}


def mesh(size: int) -> set[Link]:
    return set(itertools.combinations(range(size), 2))


def ring(size: int) -> set[Link]:
    return {*itertools.pairwise(range(size)), (0, size - 1)}


def converged(links: set[Link], flow: Link, interval_s: float = PERIOD_S) -> Network:
    """Return a network that has only these links, and a flow."""
    size = 1 + max(map(max, links))
    network = Network(Graph(size), seed=1)
    network.graph.cuts.update(both_ways(sorted(mesh(size) - links)))
    network.start_all()
    network.run_until(10)
    start_flow(network, Flow(*flow, interval_s=interval_s))
    network.run_until(12.1)
    return network


def outage_s(network: Network, source: int, target: int) -> float:
    """Return for how long echoes are lost within the next three seconds."""
    replies: list[float] = []

    def reply() -> None:
        network.send_pod_packet(target, source, lambda: replies.append(network.now))

    count = round(3 / PERIOD_S)
    for _ in range(count):
        network.send_pod_packet(source, target, reply)
        network.run_until(network.now + PERIOD_S)
    return (count - len(replies)) * PERIOD_S


@pytest.mark.parametrize(
    ("links", "flow", "cut"),
    [
        pytest.param(ring(4), (2, 3), (2, 3), id="no path has either end as a relay"),
        pytest.param(ring(6), (0, 2), (0, 1), id="first link"),
        pytest.param(ring(6), (0, 2), (1, 2), id="last link"),
        pytest.param(ring(12), (0, 1), (0, 1), id="the report passes ten nodes"),
        pytest.param(GRID, (0, 8), (1, 2), id="grid"),
    ],
)
def test_a_cut_without_a_witness_takes_a_hurried_timeout(
    links: set[Link], flow: Link, cut: Link
) -> None:
    network = converged(links, flow)
    network.graph.cuts.update(both_ways([cut]))
    assert 0 < outage_s(network, *flow) < MAX_OUTAGE_S


@pytest.mark.parametrize(
    ("links", "flow", "relay"),
    [
        pytest.param(mesh(5) - {(3, 4)}, (3, 4), 0, id="detour in a mesh"),
        pytest.param(ring(8), (0, 3), 2, id="ring"),
        pytest.param(GRID, (0, 2), 1, id="the next best path has the same relay"),
    ],
)
def test_a_dead_relay_takes_a_hurried_timeout(links: set[Link], flow: Link, relay: int) -> None:
    network = converged(links, flow)
    network.kill(relay)
    assert 0 < outage_s(network, *flow) < MAX_OUTAGE_S


@pytest.mark.parametrize(("others_per_cpu", "takes_detour"), [(0, True), (3, False)])
def test_a_busy_host_explains_a_short_silence(others_per_cpu: float, takes_detour: bool) -> None:
    network = converged(ring(5), (0, 2))
    for host in network.hosts.values():
        for _ in range(READINGS):
            host.member.host_load.add_reading(others_per_cpu, network.now)
    network.graph.cuts.update(both_ways([(0, 1), (1, 2)]))
    network.run_until(network.now + 0.6)
    replies: list[float] = []
    network.send_pod_packet(0, 2, lambda: replies.append(network.now))
    network.run_until(network.now + 0.05)
    assert bool(replies) == takes_detour
    # A silence that lasts is a failure on any host.
    assert outage_s(network, 0, 2) < 1


def test_the_node_that_reports_its_link_to_a_dead_relay_keeps_probing_it() -> None:
    network = converged(ring(8), (0, 3), SPARSE_S)
    network.kill(1)
    network.run_until(network.now + 1.1)
    member = network.hosts[0].member
    assert member.next_hops["node-1"] == "node-7"
    assert not member._router.knowledge.is_probed_by_others(member.member("node-1"), network.now)


def test_a_late_sign_of_life_leaves_an_advertised_link_to_its_retests() -> None:
    near = Neighborhood(4, node(1, down=[2]))
    near.cut(3)
    assert near.links.down_links() == {3}
    near.run(3)
    near.links.is_alive(3, near.now)
    assert near.links.down == {3}
    near.silent.clear()
    near.take_changes()
    near.run(3)
    assert (near.take_changes(), near.links.down_links()) == (True, set())


def test_a_node_relays_again_when_it_has_reported_the_cut_too() -> None:
    network = converged(GRID, (0, 1), SPARSE_S)
    network.graph.cuts.update(both_ways([(0, 1)]))
    relays = []
    for _ in range(100):
        network.run_until(network.now + 0.02)
        relays += network.hosts[2].member.path_to("node-4")
    assert [relay for relay, _ in itertools.groupby(relays)] == ["node-1", "node-5", "node-1"]


@pytest.mark.parametrize(("dead", "is_relay"), [(5, False), (0, True)])
def test_only_the_nodes_of_a_detour_report_a_death(dead: int, is_relay: bool) -> None:
    network = converged(mesh(12) - {(10, 11)}, (10, 11))
    for source in (6, 7, 8, 9):
        start_flow(network, Flow(source, dead, interval_s=0.05))
    network.run_until(network.now + 1)
    reporters: set[int] = set()
    network.on_link_update = lambda host: reporters.add(host.number)
    network.kill(dead)
    network.run_until(network.now + 4)
    assert bool(reporters) is is_relay
    # The ends of the detour, and its next relay.
    assert reporters <= {10, 11, 1}


@pytest.mark.parametrize(("silent", "advertised"), [(2, {2}), (3, set())])
def test_one_lossy_link_among_200_nodes_makes_only_a_relay_urgent(silent, advertised) -> None:
    near = Neighborhood(200, node(200, lossy=[1]))
    near.cut(silent)
    assert near.links.down_links() == advertised


def test_a_relay_that_restarts_twice_does_not_make_its_link_flapping() -> None:
    network = converged(ring(6), (0, 2))
    for _ in range(2):
        network.kill(1)
        network.run_until(network.now + 1)
        assert network.hosts[0].member.path_to("node-2")[0] == "node-5"
        network.restart(1)
        network.run_until(network.now + 4)
        assert network.hosts[0].member.path_to("node-2") == ["node-1"]
