"""States that clusters have on purpose, and the facts that make them faults."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.services.standby import has_only_local_clients, may_be_standby
from tests.support.diagnosis.edits import edited, owned, with_field
from tests.support.diagnosis.evidence import Fields, pod, service
from tests.support.diagnosis.servers import WEB_IP, site
from tests.support.diagnosis.services import (
    CLUSTER_IP,
    about,
    client_pod,
    cluster_with,
    event,
    slice_of,
    web_pod,
    workload,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence

READY = owned(web_pod())
UNREADY = owned(web_pod(2, ready=False))
LOCAL = service("web", internalTrafficPolicy="Local")


def is_standby(obj: Fields, *writes: Any, failure: str = "Readiness probe failed: 503") -> bool:
    before = site(workload(), READY, obj, event(obj, "Unhealthy", failure))
    return may_be_standby(obj, edited(before, *writes))


@pytest.mark.parametrize(
    ("path", "value", "expected"),
    [
        ("status.conditions.0.lastTransitionTime", "1970-01-01T00:00:01Z", True),
        ("status.conditions.0.lastTransitionTime", "1970-01-01T00:00:02Z", False),
        ("status.containerStatuses.0.restartCount", 1, False),
        ("status.containerStatuses.0.state", {"waiting": {}}, False),
        ("metadata.labels.pod-template-hash", "b", False),
        ("metadata.labels.app", "unselected", False),
    ],
)
def test_a_standby_has_run_unready_from_its_start(path: str, value: Any, expected: bool) -> None:
    assert is_standby(with_field(UNREADY, path, value)) == expected


def test_a_replica_is_no_standby_if_it_lacks_the_server_of_the_others() -> None:
    refused = "Readiness probe failed: connection refused"
    assert not is_standby(UNREADY, failure=refused)
    assert is_standby(owned(UNREADY, "spare"), failure=refused)
    assert not is_standby(UNREADY, failure="Liveness probe failed: 503")


def test_an_edited_template_or_a_service_without_endpoints_makes_it_a_fault() -> None:
    assert is_standby(UNREADY, workload(replicas=2))
    assert not is_standby(UNREADY, workload(replicas=2, command=["new"]))
    assert not is_standby(UNREADY, service("second", selector={"app": "web"}))


def local_cluster(*objects: Fields) -> Evidence:
    return cluster_with(LOCAL, READY, slice_of(READY), *objects, listening={"web-1": [80]})


@pytest.mark.parametrize(
    ("clients", "from_the_start", "set_later"),
    [
        ([], False, False),
        ([client_pod(node="node-1"), pod("far")], True, False),
        ([client_pod(node="node-1"), pod("far", namespace="test")], True, True),
    ],
)
def test_a_local_policy_that_was_set_later_must_suit_every_client(
    clients: list[Fields], from_the_start: bool, set_later: bool
) -> None:
    evidence, name = local_cluster(*clients), about("Service/web")
    assert has_only_local_clients(name, evidence) == from_the_start
    assert has_only_local_clients(name, edited(evidence, service("web"), LOCAL)) == set_later
    assert not has_only_local_clients(about("Service/gone"), evidence)


@pytest.mark.parametrize(
    ("name", "dialed", "is_note"),
    [("node-0", CLUSTER_IP, False), ("node-1", CLUSTER_IP, True), ("node-0", WEB_IP, True)],
)
def test_a_drop_on_a_node_without_an_endpoint_proves_a_client(
    name: str, dialed: str, is_note: bool
) -> None:
    evidence = local_cluster(client_pod(node="node-1"))
    evidence.nodes[name]["history"] = {"drops": [{"dialed": "192.0.2.1"}, {"dialed": dialed}]}
    assert has_only_local_clients(about("Service/web"), evidence) == is_note
