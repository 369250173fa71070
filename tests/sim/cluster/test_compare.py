"""``podwire compare`` in virtual time: what must hold between the networks."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.compare import virtual
from podwire.emulator.compare.scenario import Pace
from podwire.emulator.compare.variants import find, known
from podwire.emulator.compare.virtual import run_in_virtual_time

if TYPE_CHECKING:
    from podwire.emulator.compare.scenario import Values

# Long enough for BGP's hold time.
PACE = Pace(change_s=20, death_s=250, break_s=70, idle_s=20, look_s=0.05, watch_s=20)


# tests/e2e runs the same scenario on processes.


def play(name: str) -> Values:
    return run_in_virtual_time(find(name), PACE, nodes=3, loss=0, seed=1, report=lambda _: None)


@pytest.fixture(scope="module")
def values() -> dict[str, Values]:
    return {name: play(name) for name in known()}


@pytest.mark.slow
def test_all_networks_deliver_packets_to_new_pods(values: dict[str, Values]) -> None:
    for name, found in values.items():
        assert max(found["join"]) < 5, name
        assert max(found["block"]) < 2, name
        assert found["heal"][0] < 1, name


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
    assert values["gossip"]["lost"][0] < 10 < values["weave"]["lost"][0] < 100


@pytest.mark.slow
def test_other_nodes_learn_quickly_that_a_block_is_withdrawn(values: dict[str, Values]) -> None:
    withdrawn = {name: max(found["withdrawn"]) for name, found in values.items() if name != "weave"}
    assert max(withdrawn.values()) < 2
    # All pods are in one segment: there are no blocks.
    assert "withdrawn" not in values["weave"]


@pytest.mark.slow
def test_a_change_costs_traffic_too(values: dict[str, Values]) -> None:
    sent = {name: found["change_octets"][0] for name, found in values.items()}
    # Each node's lease is for a subnet that is large enough; Calico asks etcd for each pod.
    assert sent["flannel"] < 1000 < sent["calico"]


@pytest.mark.thorough("calico")
@pytest.mark.slow
@pytest.mark.parametrize("name", ["gossip", "calico"])
def test_without_kernels_between_nodes_the_results_are_the_same(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    pace = Pace(change_s=20, death_s=12, break_s=0, idle_s=80, look_s=0.05, settle_s=5, watch_s=0)

    def play_one() -> Values:
        return run_in_virtual_time(find(name), pace, nodes=4, loss=0, seed=1, report=lambda _: None)

    exact = play_one()
    monkeypatch.setattr(virtual, "MAX_EMULATED", 3)
    direct = play_one()
    assert [*direct] == [*exact]
    for figure in ("octets", "packets"):
        assert sum(direct[figure]) == pytest.approx(sum(exact[figure]), rel=0.15)
    assert max(direct["block"]) == pytest.approx(max(exact["block"]), abs=0.1)


@pytest.mark.slow
def test_quick_detection_costs_traffic(values: dict[str, Values]) -> None:
    sent = {name: max(found["octets"]) for name, found in values.items()}
    assert max(sent["calico"], sent["flannel"]) < 60 < sent["gossip"] < 450


@pytest.mark.slow
def test_a_seed_reproduces_the_results(values: dict[str, Values]) -> None:
    assert play("gossip") == values["gossip"]
