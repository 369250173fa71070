"""A foreign CNI configuration is a fault only if it fails to connect pods."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.model.obstacle import Breaks
from podwire.diagnosis.core.routing.sandboxes import check_cni_files, unconnected_pods
from tests.support.diagnosis.evidence import cluster, node, pod, route
from tests.support.diagnosis.services import event

FILE = "/etc/cni/net.d/00-old.conf"
KUBELET = {"kubelet": "running"}


def waiting(name, error, **fields):
    obj = pod(name, **{"ip": "", "ready": False} | fields)
    return [obj, event(obj, "FailedCreatePodSandBox", f"failed (add): {error}")]


def with_file(objects=(), **fields):
    """Return a cluster whose node-1 has the file, and whose node-2 routes 10.88.0.0/16 to it."""
    empty = {"missing_plugins": [], "has_network_plugin": False, "pod_ips": []}
    conf = {"file": FILE, "is_first": True, **empty, **fields}
    unhelpful = [
        route("0.0.0.0/0", "172.18.0.1"),
        route("10.88.0.0/16"),
        route("10.9.0.0/16", "172.18.0.1"),
    ]
    routes = [*unhelpful, route("10.88.0.0/16", "172.18.0.11")]
    return cluster(
        node("node-3"),
        node("node-0", daemons=KUBELET, root={"routes": unhelpful}),
        node("node-1", daemons=KUBELET, foreign_cni=conf),
        node("node-2", daemons=KUBELET, root={"routes": routes}),
        objects=objects,
        network="flannel",
    )


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"pod_ips": ["10.244.1.5", "fd00::5"]},
        {"pod_ips": ["10.88.0.5"], "has_network_plugin": True},
    ],
)
def test_a_harmless_file_is_a_note_while_it_is_used(fields):
    evidence = with_file(**fields)
    assert list(unconnected_pods(evidence)) == []
    (note,) = check_cni_files(evidence)
    assert note.is_note
    assert note.cause == f"node-1's first CNI configuration is {FILE} instead of flannel's."
    assert note.remedy.endswith(f"podwire exec node-1 -- mv {FILE} {FILE}.disabled")
    assert ("recreate the pods" in note.remedy) == ("pod_ips" in fields)
    assert list(check_cni_files(with_file(is_first=False, **fields))) == []


def test_a_missing_plugin_is_a_fault_before_any_pod_waits():
    evidence = with_file(missing_plugins=["cilium"], has_network_plugin=True)
    (found,) = unconnected_pods(evidence)
    assert found.finding.cause.endswith("/opt/cni/bin/cilium does not exist.")
    assert list(check_cni_files(evidence)) == []
    assert list(unconnected_pods(with_file(missing_plugins=["cilium"], is_first=False))) == []


def test_the_file_explains_the_waiting_pods_of_its_node():
    objects = [
        *waiting("b", "second", node="node-1"),
        *waiting("a", "first.", node="node-1"),
        *waiting("started", "earlier", node="node-1", ip="10.244.1.5"),
        *waiting("elsewhere", "other"),
    ]
    found, elsewhere = unconnected_pods(with_file(objects))
    assert found.finding.consequence == "new pods cannot start there: first"
    assert found.pods == {("default", "a"), ("default", "b")}
    assert elsewhere.nodes == {"node-0"}


def test_a_full_range_is_not_the_fault_of_the_file():
    (found,) = unconnected_pods(with_file(waiting("a", "No IPs available", node="node-1")))
    assert found.finding.kind == "no-free-address"


def test_the_pods_of_a_former_file_are_cut_off_from_nodes_without_a_route():
    (found,) = unconnected_pods(with_file(pod_ips=["10.88.0.5"], is_first=False))
    assert (found.breaks, found.nodes, found.peers) == (Breaks.PODS, {"node-1"}, {"node-0"})
    assert found.finding.remedy == "Recreate the pods at 10.88.0.5."


@pytest.mark.parametrize(
    ("field", "problem"), [("cni_error", "cannot read its"), ("missing_cni_file", "has no")]
)
def test_a_node_without_a_usable_file_explains_its_unready_pods(field, problem):
    pods = [pod("new", ready=False), pod("old"), pod("elsewhere", node="node-1", ready=False)]
    (found,) = unconnected_pods(cluster(node("node-0", **{field: FILE}), objects=pods))
    assert found.finding.cause.startswith(f"node-0 {problem} CNI configuration ({FILE}")
    assert found.pods == {("default", "new")}
