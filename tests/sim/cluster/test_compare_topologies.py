"""``podwire compare --topology`` on real pod networks, in virtual time."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

import pytest

from podwire.apps.compare.topology import experiment
from podwire.apps.compare.topology.core.results import Condition
from podwire.apps.compare.topology.runs import Job, run
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.net.graphs.file_format import parse_topology

if TYPE_CHECKING:
    from collections.abc import Mapping

LINE = "nodes 3\ncut 0 2"

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def short_warm_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(experiment, "WARM_UP_S", 2.0)
    monkeypatch.setattr(experiment, "SETTLING_ECHOES_PER_S", 1)


def measure(network: str, topology: str, **changes: Any) -> Mapping[str, float]:
    graph = parse_topology(topology, "test")
    condition = Condition("test", graph.nodes, 0, 0.0, "virtual time", 1.0, 1.0, network)
    return run(Job(condition._replace(**changes), 1, graph), lambda _: None).values


@pytest.mark.thorough("calico")
@pytest.mark.parametrize("network", ["flannel", "calico"])
def test_without_relays_only_neighbors_deliver(network: str) -> None:
    values = measure(network, LINE, settle_s=2.0)
    assert values["delivered_percent"] == pytest.approx(100 * 2 / 3)
    assert values["recovery_s"] == math.inf
    assert "false_failures" not in values


@pytest.mark.parametrize(("network", "within_s"), [("gossip", 5.0), ("weave", 70.0)])
def test_a_relay_restores_delivery(network: str, within_s: float) -> None:
    values = measure(network, LINE, settle_s=within_s)
    assert 0.1 < values["recovery_s"] < within_s
    assert (values["delivered_percent"], values["stretch"]) == (100, 1)


def test_a_node_without_links_is_no_false_failure() -> None:
    values = measure("gossip", "nodes 3\nlink 0 1", settle_s=15.0)
    assert (values["delivered_percent"], values["false_failures"]) == (100, 0)


@pytest.mark.parametrize(("network", "settle_s"), [("gossip", 20.0), ("weave", 70.0)])
def test_a_node_behind_a_very_lossy_link_is_a_false_failure(network: str, settle_s: float) -> None:
    values = measure(network, "nodes 3\nlink 0 1\nlink 1 2 loss=99", settle_s=settle_s)
    assert values["false_failures"] >= 2


def test_fields_reach_the_daemons_and_a_seed_reproduces_a_run() -> None:
    usual = measure("gossip", "nodes 3")
    eager = measure("gossip", "nodes 3", fields=(("profile", "fast"),))
    assert eager["control_packets_per_s"] > 2 * usual["control_packets_per_s"]
    assert measure("gossip", "nodes 3") == usual


def test_latency_delays_echoes_but_does_not_lose_them() -> None:
    values = measure("flannel", "nodes 3", latency_ms=700.0)
    assert values["delivered_percent"] == 100
    assert values["recovery_s"] == 0
    assert (values["round_trip_ms"], values["latency_stretch"]) == pytest.approx((1400.4, 1))


def test_a_crashed_daemon_is_the_reason_of_a_failed_run(monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(*_: object) -> None:
        raise RuntimeError("a bug in the network")

    monkeypatch.setattr("podwire.agents.gossip.network.Gossip.node", broken)
    with pytest.raises(PodwireError, match="a bug in the network"):
        measure("gossip", "nodes 3")
