"""Whether a running cluster satisfies the arguments of a test's marker."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.cluster.spec.options import ClusterOptions
from podwire.testing.attached.shape import mismatches

STATUS = {"name": "demo", "nodes": [{}, {}], "clients": [], "network": "calico", "controlplane": {}}
STARTED = ClusterOptions(name="demo", nodes=2, network="calico", rbac=True)


@pytest.mark.parametrize(
    ("wanted", "expected"),
    [
        ({"nodes": 2, "network": "calico", "kubernetes": "", "era": "modern"}, []),
        ({"text": "network: calico\nrbac: true\n", "nodes": 2}, []),
        ({"nodes": 1}, ["nodes=1: it has nodes=2"]),
        ({"dns": False}, ["dns=False: it has dns=True"]),
        ({"rbac": False}, ["rbac=False: it has rbac=True"]),
        ({"text": "nodes: 2\nrbac: true\n"}, ["the cluster file: it differs in network"]),
        ({"zones": 2}, ["zones=2: it differs in nodes, zones"]),
    ],
)
def test_each_difference_is_named(wanted: dict[str, Any], expected: list[str]) -> None:
    assert mismatches(wanted, STATUS, True, STARTED) == expected


def test_an_argument_that_cannot_be_checked_is_not_ignored() -> None:
    (problem,) = mismatches({"nodes": 2, "rbac": True}, STATUS, True, None)
    assert problem.startswith("rbac=True: for separately started components, only name, nodes")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("{network: {type: calico, holdTime: 1m}, era: modern}", []),
        ("network: {holdTime: 3s}", ["network.holdTime='3s': it has network.holdTime='60s'"]),
        ("network: flannel", ["network.type='flannel': it has network.type='calico'"]),
        ("{nodes: 3, rbac: false}", ["nodes=3: it has nodes=2", "rbac=False: it has rbac=True"]),
        ("systemPods: true", ["systemPods=True: it has the default"]),
    ],
)
def test_a_mapping_demands_only_what_it_states(text: str, expected: list[str]) -> None:
    started = STARTED._replace(text="network: {holdTime: 60s}")
    assert mismatches({"text": text}, STATUS, True, started, is_mapping=True) == expected
