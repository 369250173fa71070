"""The Node and the Lease that a kubelet writes."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from podwire.agents.kubelet.core.node import (
    annotations_patch,
    differs,
    new_node,
    node_labels,
    node_lease,
    node_status,
    readiness,
)
from tests.support.cluster.kubelet_values import CONFIG, CONFIG_OF_2017, NOW, stamp

BETA_LABELS = {
    "beta.kubernetes.io/arch": "amd64",
    "beta.kubernetes.io/os": "linux",
    "kubernetes.io/hostname": "node-0",
}
LABELS = BETA_LABELS | {"kubernetes.io/arch": "amd64", "kubernetes.io/os": "linux"}


def status_at(offset_s: float, *, known: Any = None, not_ready: str | None = None) -> Any:
    return node_status(
        CONFIG, not_ready=not_ready, known=known, boot_id="a-b", now=NOW + offset_s, port=10250
    )


def test_configured_labels_override_the_well_known_ones() -> None:
    assert node_labels("node-0", {"kubernetes.io/os": "x"}) == LABELS | {"kubernetes.io/os": "x"}
    assert new_node(CONFIG, {})["metadata"]["labels"] == LABELS
    assert new_node(CONFIG_OF_2017, {})["metadata"]["labels"] == BETA_LABELS


def test_a_node_registers_with_its_taints_and_its_nonempty_annotations() -> None:
    taint = {"key": "edge", "effect": "NoSchedule"}
    config = replace(
        CONFIG, taints=(taint,), unschedulable=True, annotations=lambda: {"a": "1", "b": ""}
    )
    node = new_node(config, {})
    assert node["spec"] == {"taints": [taint], "unschedulable": True}
    assert node["metadata"]["annotations"] == {
        "a": "1",
        "podwire.dev/underlay": "127.9.1.1",
        "volumes.kubernetes.io/controller-managed-attach-detach": "true",
    }
    assert new_node(CONFIG, {})["spec"] == {}
    assert annotations_patch(config, None) == {"a": "1"}


def test_a_node_offers_all_of_its_resources() -> None:
    status = status_at(0)
    assert status["allocatable"] == status["capacity"]
    assert (status["capacity"]["cpu"], status["capacity"]["memory"]) == ("4", "8388608Ki")


def test_the_network_decides_whether_a_node_is_ready() -> None:
    def states(not_ready: str | None) -> list[tuple[str, str]]:
        conditions = status_at(0, not_ready=not_ready)["conditions"]
        return [(each["type"], each["status"]) for each in conditions]

    pressures = [("MemoryPressure", "False"), ("DiskPressure", "False"), ("PIDPressure", "False")]
    assert states(None) == [("NetworkUnavailable", "False"), *pressures, ("Ready", "True")]
    assert states("no config") == [*pressures, ("Ready", "False")]


def test_a_heartbeat_keeps_transition_times_and_the_conditions_of_others() -> None:
    foreign = {"type": "KernelDeadlock", "status": "False"}
    stored = [
        foreign,
        {"type": "MemoryPressure", "status": "False", "lastTransitionTime": stamp()},
        {"type": "DiskPressure", "status": "False"},
        {"type": "Ready", "status": "Unknown", "lastTransitionTime": stamp()},
    ]
    *own, last = status_at(5, known={"status": {"conditions": stored}})["conditions"]
    assert last == foreign
    assert {each["lastHeartbeatTime"] for each in own} == {stamp(5)}
    times = [each["lastTransitionTime"] for each in own]
    assert times == [stamp(5), stamp(0), stamp(5), stamp(5), stamp(5)]


def test_a_node_is_written_again_if_a_condition_or_an_annotation_differs() -> None:
    node = new_node(CONFIG, status_at(0))
    assert not differs(CONFIG, node, None)
    assert differs(CONFIG, node, "no config")
    assert differs(CONFIG, None, None)
    assert differs(CONFIG, {"metadata": {}}, None)
    assert differs(replace(CONFIG, annotations=lambda: {"a": "1"}), node, None)


def test_readiness_is_unknown_until_it_is_reported() -> None:
    assert readiness({"status": status_at(0)}) == ("True", "kubelet is posting ready status")
    assert readiness({}) == ("Unknown", "")
    assert readiness(None) == ("False", "the Node was deleted")


def test_the_lease_belongs_to_the_node() -> None:
    lease = node_lease(CONFIG, "n1", NOW + 0.25)
    owner = {"apiVersion": "v1", "kind": "Node", "name": "node-0", "uid": "n1"}
    assert lease["metadata"]["ownerReferences"] == [owner]
    assert lease["spec"] == {
        "holderIdentity": "node-0",
        "leaseDurationSeconds": 40,
        "renewTime": stamp().replace("Z", ".250000Z"),
    }
