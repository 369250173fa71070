"""Pods with the same address: the kernels decide, not the statuses."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.causes import diagnose
from podwire.diagnosis.core.explainers.kernel_losses import explain_duplicate
from podwire.diagnosis.core.model.attempt import Client
from podwire.diagnosis.core.services.pod_duplicates import check_pod_duplicates
from podwire.diagnosis.core.services.target_ports import why_endpoint_closed
from podwire.diagnosis.core.views.objects import endpoints_of
from tests.support.diagnosis.evidence import (
    cluster,
    device,
    misconfigured,
    mismatch,
    node,
    node_ip,
    pod,
    pod_namespace,
    service,
)
from tests.support.diagnosis.packets import attempt, lost
from tests.support.diagnosis.services import slice_of

IP = "10.244.0.5"
WEB, DB = pod("web", ip=IP), pod("db", node="node-1", ip=IP, namespace="shop")


def running(obj, *, devices=None, **fields):
    """Return the node of a pod, with its sandbox."""
    sandbox = pod_namespace(obj, **({} if devices is None else {"devices": devices}))
    names = {sandbox["name"]: obj["metadata"]["name"]}
    return node(obj["spec"]["nodeName"], pods=[sandbox], pod_names=names, **fields)


def test_an_address_in_two_sandboxes_is_reported_with_both_pods() -> None:
    [finding] = diagnose(cluster(running(WEB), running(DB), objects=[WEB, DB]))
    assert (finding.kind, finding.node, finding.peer) == ("duplicate-address", "node-0", "node-1")
    assert finding.problem == f"Pods web on node-0 and shop/db on node-1 have the same address {IP}"
    assert finding.remedy.endswith("pod -n default web && kubectl delete pod -n shop db")


def test_a_pod_that_runs_after_its_deletion_counts() -> None:
    [finding] = check_pod_duplicates(cluster(running(WEB), running(DB), objects=[WEB]))
    assert "kubelet of node-1" in finding.remedy


@pytest.mark.parametrize(
    "other",
    [
        pytest.param(pod("job", node="node-1", ip=IP, status={"phase": "Failed"}), id="finished"),
        pytest.param(pod("host", node="node-1", ip=IP, spec={"hostNetwork": True}), id="host"),
        pytest.param(pod("stale", node="node-2", ip=IP), id="dead node"),
    ],
)
def test_an_address_that_is_only_in_a_status_is_no_duplicate(other) -> None:
    evidence = cluster(running(WEB), "node-1", objects=[WEB, other], silent={"node-2": "crashed"})
    assert not [*check_pod_duplicates(evidence)]


def test_a_sandbox_that_was_disconnected_has_no_address() -> None:
    evidence = cluster(running(WEB), running(DB, devices=[]), objects=[WEB, DB])
    assert not [*check_pod_duplicates(evidence)]


@pytest.mark.parametrize(
    ("name", "added", "kinds"),
    [("eth0", IP, ["stray-address"]), ("lo", IP, []), ("eth0", "192.0.2.1", [])],
)
def test_an_added_address_counts_only_if_it_is_a_pods_and_on_the_pod_network(
    name, added, kinds
) -> None:
    other = pod("other", node="node-1", ip="10.244.1.5")
    evidence = cluster(
        running(WEB, devices=[device("eth0", f"{IP}/24", "192.0.2.1/32")]),
        running(other, devices=[device(name, f"{added}/32")]),
        objects=[WEB, other],
    )
    assert [finding.kind for finding in check_pod_duplicates(evidence)] == kinds


def test_a_duplicate_is_an_effect_of_a_subnet_that_two_nodes_use() -> None:
    stale = misconfigured("stale-subnet", "node-1 has lost its lease.", "Restart it", is_local=True)
    nodes = running(WEB), running(DB, misconfigurations=[stale])
    [finding] = diagnose(cluster(*nodes, objects=[WEB, DB]))
    assert finding.kind == "stale-subnet"
    assert any("same address" in effect for effect in finding.effects)


def test_a_service_is_not_blamed_for_the_closed_port_of_the_other_pod() -> None:
    web = service("web")
    evidence = cluster(running(WEB), running(DB), objects=[WEB, DB, web, slice_of(WEB)])
    [port] = web["spec"]["ports"]
    [endpoint] = endpoints_of(web, port, evidence)
    assert why_endpoint_closed(web, port, endpoint, evidence).kind == "duplicate-address"


def with_tunnel(obj, address, **fields):
    devices = [device("eth0", f"{node_ip('node-0')}/24"), device("tunl0", f"{address}/32")]
    return cluster(running(obj, root={"devices": devices, **fields}), objects=[obj])


def test_an_address_of_a_nodes_device_explains_failures_to_and_from_its_pod() -> None:
    evidence = with_tunnel(WEB, IP)
    [finding] = diagnose(evidence)
    assert (
        finding.problem == f"Pod web on node-0 has the address {IP}, which tunl0 of node-0 has too"
    )
    assert finding.remedy.endswith("kubectl delete pod -n default web")
    other, own = (Client("c", "node-0", ip, "c") for ip in ("10.244.0.9", IP))
    assert explain_duplicate(attempt(lost(address=IP), client=other), evidence) == finding
    assert explain_duplicate(attempt(lost(), client=own), evidence) == finding
    assert explain_duplicate(attempt(lost(), client=other), evidence) is None


def test_a_pod_that_requests_its_address_is_not_just_recreated() -> None:
    notes = {"cni.projectcalico.org/ipAddrs": f'["{IP}"]'}
    [finding] = diagnose(with_tunnel(pod("web", ip=IP, metadata={"annotations": notes}), IP))
    assert finding.remedy.startswith("Choose another address in the annotation")


def test_a_devices_address_counts_only_if_it_is_a_pods_and_no_user_has_added_it() -> None:
    added = mismatch("foreign-address", f"{IP}/32", found=f"{IP}/32")
    assert not [*check_pod_duplicates(with_tunnel(WEB, "10.244.0.1"))]
    assert not [*check_pod_duplicates(with_tunnel(WEB, IP, deviations=[added]))]
