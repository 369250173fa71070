"""Scheduling preferences of pods."""

from __future__ import annotations

import random
from typing import Any

import pytest

from podwire.agents.scheduler.core.algorithm import schedule
from podwire.agents.scheduler.core.cluster import ClusterState, pod_info
from tests.support.builders import stored_pod

Object = dict[str, Any]
ZONES = {"n1": "east", "n2": "east", "n3": "west"}
HOST, ZONE = "kubernetes.io/hostname", "topology.kubernetes.io/zone"


def cluster(**placed: list[Object]) -> ClusterState:
    state = ClusterState()
    for name, zone in ZONES.items():
        meta = {"name": name, "labels": {HOST: name, ZONE: zone}}
        status = {"allocatable": {"cpu": "64", "memory": "64Gi"}}
        state.set_node({"metadata": meta, "status": status})
        for each in placed.get(name, []):
            state.confirm(pod_info(each), name)
    return state


def chosen(state: ClusterState, incoming: Object) -> set[str]:
    """The nodes that chance chooses from."""
    info = pod_info(incoming)
    return {schedule(info, state, random.Random(seed)).node for seed in range(20)}


def wish(kind: str, app: str, key: str = HOST) -> Object:
    term = {"topologyKey": key, "labelSelector": {"matchLabels": {"app": app}}}
    wishes = [{"weight": 100, "podAffinityTerm": term}]
    return {kind: {"preferredDuringSchedulingIgnoredDuringExecution": wishes}}


def test_pods_follow_preferred_affinity_and_anti_affinity() -> None:
    state = cluster(n3=[stored_pod("cache")], n2=[stored_pod("noise")])
    assert chosen(state, stored_pod("web", affinity=wish("podAffinity", "cache"))) == {"n3"}
    assert chosen(state, stored_pod("web", affinity=wish("podAntiAffinity", "noise"))) == {
        "n1",
        "n3",
    }
    near = stored_pod("web", affinity=wish("podAffinity", "noise", ZONE))
    assert chosen(state, near) == {"n1", "n2"}


def test_preferences_of_existing_pods_count_too() -> None:
    shy = stored_pod("shy", affinity=wish("podAntiAffinity", "web", ZONE))
    assert chosen(cluster(n1=[shy]), stored_pod("web")) == {"n3"}
    friendly = stored_pod("friendly", affinity=wish("podAffinity", "web"))
    assert chosen(cluster(n1=[friendly]), stored_pod("web")) == {"n1"}


@pytest.mark.parametrize(("key", "nodes"), [(HOST, {"n2"}), (ZONE, {"n3"})])
def test_schedule_anyway_spreads_as_well_as_it_goes(key: str, nodes: set[str]) -> None:
    constraint = {
        "maxSkew": 1,
        "topologyKey": key,
        "whenUnsatisfiable": "ScheduleAnyway",
        "labelSelector": {"matchLabels": {"app": "web"}},
    }
    state = cluster(
        n1=[stored_pod("web-1", app="web")],
        n3=[stored_pod("web-2", app="web"), stored_pod("x")] if key == HOST else [],
    )
    assert (
        chosen(state, stored_pod("web-3", app="web", topologySpreadConstraints=[constraint]))
        == nodes
    )


def test_pods_of_one_controller_are_spread_over_zones_by_default() -> None:
    state = cluster(n1=[stored_pod("web-1", app="web", owner="owner")])
    assert chosen(state, stored_pod("web-2", app="web", owner="owner")) == {"n3"}


def test_a_new_revision_is_spread_separately() -> None:
    constraint = {
        "maxSkew": 1,
        "topologyKey": HOST,
        "labelSelector": {"matchLabels": {"app": "web"}},
        "matchLabelKeys": ["revision"],
    }
    old, new = (
        stored_pod("web-1", app="web"),
        stored_pod("web-2", app="web", topologySpreadConstraints=[constraint]),
    )
    old["metadata"]["labels"]["revision"], new["metadata"]["labels"]["revision"] = "1", "2"
    state = cluster(n1=[old], n2=[stored_pod("a")], n3=[stored_pod("b")])
    first = pod_info(new)
    assert chosen(state, new) == {*ZONES}
    state.confirm(first, "n2")
    again = stored_pod("web-3", app="web", topologySpreadConstraints=[constraint])
    again["metadata"]["labels"]["revision"] = "2"
    assert "n2" not in chosen(state, again)


def test_too_few_domains_count_as_an_empty_one() -> None:
    constraint = {
        "maxSkew": 1,
        "minDomains": 3,
        "topologyKey": ZONE,
        "labelSelector": {"matchLabels": {"app": "web"}},
    }
    state = cluster(n1=[stored_pod("web-1", app="web")], n3=[stored_pod("web-2", app="web")])
    refused = pod_info(stored_pod("web-3", app="web", topologySpreadConstraints=[constraint]))
    assert "topology spread constraints" in schedule(refused, state, random.Random(1)).message
