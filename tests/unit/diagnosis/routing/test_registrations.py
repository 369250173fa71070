"""Which nodes without a Node object are reported."""

from __future__ import annotations

from dataclasses import replace

import pytest

from podwire.diagnosis.core.routing.registrations import check_registrations
from tests.support.diagnosis.evidence import cluster, machine, node_object, topology


@pytest.mark.parametrize(
    "excuse",
    [
        {"api_error": "timeout"},
        {"objects": {}},
        {"node_names": {}},
        {"topology": topology(machine("node-1", state="starting"))},
        {"nodes": {}},
        {"nodes": {"node-1": {"daemon_faults": [{"daemon": "kubelet"}]}}},
        {"node_names": {"node-1": "node-0"}},
    ],
)
def test_only_a_working_kubelet_is_expected_to_have_a_node(excuse) -> None:
    healthy = cluster("node-1", node_names={"node-1": "node-1"})
    deleted = replace(healthy, objects={"Node": [node_object("node-0")]})
    assert [finding.node for finding in check_registrations(deleted)] == ["node-1"]
    assert not list(check_registrations(replace(deleted, **excuse)))
