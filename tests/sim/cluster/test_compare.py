"""``podwire compare`` in virtual time: what must hold between the networks."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

import pytest

from podwire.apps.compare.scenario import Pace
from podwire.apps.compare.variants import find, known
from podwire.apps.compare.virtual import run_in_virtual_time

if TYPE_CHECKING:
    from podwire.apps.compare.scenario import Values

# How long to wait for a dead node and a broken link.  Only calico waits for BGP's hold time.
WAITS_S = {"calico": (250, 6), "gossip": (15, 20), "weave": (70, 62), "flannel": (15, 6)}


# tests/e2e runs the same scenario on processes.


def play(name: str) -> Values:
    death_s, break_s = WAITS_S.get(name, (1, 1))
    watch_s = 20 if name in ("flannel", "calico") else 0
    pace = Pace(20, death_s, break_s, idle_s=20, look_s=0.05, settle_s=5, watch_s=watch_s)
    return run_in_virtual_time(find(name), pace, nodes=3, loss=0, seed=1, report=lambda _: None)


@pytest.fixture(scope="module")
def values() -> dict[str, Values]:
    return {name: play(name) for name in known()}


@pytest.mark.slow
def test_all_networks_deliver_packets_to_new_pods(values: dict[str, Values]) -> None:
    for name, found in values.items():
        assert max(found["join"]) < 5, name
        assert max(found["block"]) < 2, name
        assert found["heal"][0] < 1.3, name


@pytest.mark.slow
def test_gossip_notices_a_dead_node_before_weave_and_weave_before_bgp(
    values: dict[str, Values],
) -> None:
    silent = {name: max(found["poweroff"]) for name, found in values.items()}
    assert silent["gossip"] < 12 < silent["weave"] < 65 < silent["calico"] < 245
    assert silent["flannel"] == math.inf
    # A mesh of connections detects their reset immediately.
    crashed = {name: max(found["crash"]) for name, found in values.items()}
    assert crashed["weave"] < crashed["gossip"] < crashed["calico"]


@pytest.mark.slow
def test_only_some_networks_route_around_a_broken_link(values: dict[str, Values]) -> None:
    detour = {name: found["link"][0] for name, found in values.items()}
    assert detour["gossip"] < 5 < detour["weave"] < 65
    assert detour["calico"] == detour["reflectors"] == detour["flannel"] == math.inf
    assert values["gossip"]["lost"][0] < 25 < values["weave"]["lost"][0] < 100


@pytest.mark.slow
def test_other_nodes_learn_quickly_that_a_block_is_withdrawn(values: dict[str, Values]) -> None:
    withdrawn = {name: max(found["withdrawn"]) for name, found in values.items() if name != "weave"}
    assert max(withdrawn.values()) < 2
    # All pods are in one segment: there are no blocks.
    assert "withdrawn" not in values["weave"]


@pytest.mark.slow
def test_a_change_costs_traffic_too(values: dict[str, Values]) -> None:
    sent = {name: values[name]["change_octets"][0] for name in ("flannel", "calico")}
    # Each node's lease is for a subnet that is large enough; Calico asks etcd for each pod.
    assert sent["flannel"] < 1000 < sent["calico"]


@pytest.mark.slow
def test_quick_detection_costs_traffic(values: dict[str, Values]) -> None:
    sent = {name: max(found["octets"]) for name, found in values.items()}
    assert max(sent["calico"], sent["flannel"]) < 60 < sent["gossip"] < 450
