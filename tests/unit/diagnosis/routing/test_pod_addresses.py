"""Pods that get no network, and pod ranges without a free subnet."""

from __future__ import annotations

from typing import Any

import pytest

from podwire import Depth
from podwire.diagnosis.core.model.obstacle import Breaks
from podwire.diagnosis.core.obstacles.survey import obstacles, why_ambiguous
from podwire.diagnosis.core.routing.sandboxes import unconnected_pods
from podwire.diagnosis.core.routing.subnets import exhausted_range, shared_subnets
from tests.support.diagnosis.evidence import api_object, cluster, misconfigured, node, pod
from tests.support.diagnosis.journal import journal
from tests.support.diagnosis.obstacles import facts, member_list, obstacle

FULL = "failed (add): no IP addresses available in range"
ENLARGE = "or recreate the cluster with a network.podCIDR larger than /28"
IN_USE = "all 4 subnets of podCIDR 10.0.0.0/28 are in use"
LOST_SANDBOX = {"conditions": [{"type": "PodReadyToStartContainers", "status": "False"}]}


def owned_by(kind: str) -> dict[str, Any]:
    return {"ownerReferences": [{"kind": kind}]}


def waiting(name: str, message: str = FULL, **fields: Any) -> list[dict[str, Any]]:
    """Return a pod without an address, and the event about its sandbox."""
    obj = pod(name, **{"ip": ""} | fields)
    event = api_object("Event", name, reason="FailedCreatePodSandBox", message=message)
    return [obj, event | {"involvedObject": obj["metadata"]}]


def test_pods_without_a_free_address_share_the_finding_of_their_node() -> None:
    (found,) = obstacles(cluster(objects=[*waiting("b"), *waiting("a", namespace="x")]))
    assert facts(found) == {
        "kind": "no-free-address",
        "depth": Depth.CONFIGURATION,
        "cause": "node-0's subnet 10.244.0.0/24 has no free address, so a and b stay in "
        "ContainerCreating.",
        "remedy": "Delete pods or move them to other nodes, or use larger subnets or pools.",
        "node": "node-0",
        "breaks": Breaks.NOTHING,
        "nodes": {"node-0"},
        "pods": {("default", "b"), ("x", "a")},
    }


@pytest.mark.parametrize("state", [node("node-0", subnets=["a", "b"]), node("other")])
def test_several_or_unknown_subnets_are_called_a_pool(state: Any) -> None:
    (found,) = unconnected_pods(cluster(state, objects=waiting("a")))
    assert found.finding.problem == "node-0's address pool has no free address"


def test_any_other_error_of_the_plugin_is_quoted_from_the_first_pod() -> None:
    objects = [*waiting("c", "other"), *waiting("b", "failed (add): no\n  file"), *waiting("a")]
    broken, full, elsewhere = unconnected_pods(
        cluster(objects=[*objects, *waiting("d", node="node-1")])
    )
    assert broken.finding.cause == (
        "node-0's network plugin fails, so b and c stay in ContainerCreating: no file"
    )
    assert broken.finding.remedy == "Read the plugin's error: kubectl describe pod -n default b"
    assert (broken.finding.kind, broken.finding.depth) == ("no-pod-network", Depth.WORKLOAD)
    assert full.finding.consequence == "a stays in ContainerCreating"
    assert elsewhere.nodes == {"node-1"}


@pytest.mark.parametrize(
    ("daemon", "ready", "failed_at", "action"),
    [
        ("felix", "True", "04", "Wait"),
        ("felix", "True", "05", "Wait"),
        ("felix", "True", "06", "Read"),
        ("felix", "False", "04", "Read"),
        ("kube-proxy", "True", "04", "Read"),
    ],
)
def test_an_error_from_before_the_network_was_ready_needs_only_another_attempt(
    daemon: str, ready: str, failed_at: str, action: str
) -> None:
    condition = {"type": "Ready", "status": ready, "lastTransitionTime": "2026-01-01T00:00:05Z"}
    own = pod("calico-node-x", namespace="kube-system")
    own["status"]["conditions"] = [condition]
    system = {"namespace": "kube-system", "pod": "calico-node-x", "daemons": [daemon]}
    stuck, event = waiting("a", "failed (add): not ready")
    event["lastTimestamp"] = f"2026-01-01T00:00:{failed_at}Z"
    state = node("node-0", system_pods=[system])
    (found,) = unconnected_pods(cluster(state, objects=[own, stuck, event]))
    assert found.finding.remedy.startswith(action)
    assert ("before calico-node-x was ready" in found.finding.cause) == (action == "Wait")


@pytest.mark.parametrize(
    ("error", "is_blamed"),
    [
        ('error parsing pool "finance": invalid CIDR address: finance', True),
        ("the given pool (10.77.0.0/20) does not exist, or is not enabled", True),
        ('error parsing pool "finance-2": invalid CIDR address: finance-2', False),
    ],
)
def test_a_deleted_pool_that_the_error_names_is_restored(error: str, is_blamed: bool) -> None:
    pool = {
        "kind": "IPPool.crd.projectcalico.org",
        "metadata": {"name": "finance"},
        "spec": {"cidr": "10.77.0.0/20"},
    }
    (found,) = unconnected_pods(cluster(objects=waiting("a", error), **journal((pool, None))))
    assert found.finding.cause.startswith("IPPool finance was deleted, but pods") == is_blamed
    assert found.finding.remedy.endswith("| kubectl create -f -") == is_blamed


def test_an_old_error_counts_only_for_a_pod_that_still_needs_a_sandbox() -> None:
    objects = [
        *waiting("running", ip="10.244.0.4"),
        *waiting("deleted", metadata={"deletionTimestamp": "now"}),
        *waiting("restarted", ip="10.244.0.5", status=LOST_SANDBOX),
        *waiting("new"),
        pod("without-error", ip=""),
    ]
    (found,) = unconnected_pods(cluster(objects=objects))
    assert found.finding.consequence == "new and restarted cannot start"
    assert found.finding.effects == (
        "Pod restarted has lost the address 10.244.0.5, which its status still shows.",
    )


def test_the_setting_that_a_node_reports_replaces_the_plugins_error() -> None:
    setting = misconfigured("no-pod-network", "No pool exists.", "Create one")
    state = node("node-0", misconfigurations=[setting, setting | {"kind": "mtu", "cause": "x"}])
    (found,) = unconnected_pods(cluster(state, objects=waiting("a", "error")))
    assert found.finding.cause == "No pool exists, so a stays in ContainerCreating."
    assert (found.finding.remedy, found.finding.depth) == ("Create one", Depth.CONFIGURATION)


def gossip(claims: str, *objects: Any, **fields: Any):
    """Return a cluster with four subnets for three pods each; "01 2" gives node-0 the first two."""
    states = [node("client", subnets=[])]
    for number, own in enumerate(claims.split()):
        name, subnets = f"node-{number}", [f"10.0.0.{4 * int(index)}/30" for index in own]
        states.append(node(name, subnets=subnets, member_list=member_list(name)))
    return cluster(*states, objects=objects, **{"pod_cidr": "10.0.0.0/28"} | fields)


def running(node: str, *hosts: int, **fields: Any) -> list[dict[str, Any]]:
    return [pod(f"p{host}", node=node, ip=f"10.0.0.{host}", **fields) for host in hosts]


def test_a_range_is_exhausted_when_gossip_nodes_claim_all_of_its_ipv4_subnets() -> None:
    assert exhausted_range(gossip("01 2 3")).summary == IN_USE
    assert exhausted_range(gossip("01 2 2")) is None
    assert exhausted_range(gossip("01 2 3", ranges={6: ("fd00::/56", "")})) is None
    assert exhausted_range(cluster("node-0", pod_cidr="10.244.0.0/24")) is None


def test_only_pods_that_hold_an_address_use_a_subnet_that_its_first_claimant_keeps() -> None:
    pods = [
        *running("node-0", 1, 5),
        *running("node-0", 2, status={"phase": "Succeeded"}),
        *running("node-0", 3, status={"phase": "Failed"}),
        *running("node-0", 6, status=LOST_SANDBOX),
        *running("client", 7),
        pod("new", ip=""),
    ]
    exhausted = exhausted_range(gossip("01 23 3", *pods))
    assert [exhausted.free_addresses(f"node-{number}") for number in range(3)] == [4, 6, 0]


@pytest.mark.parametrize(
    ("owners", "remedy"),
    [
        (
            ["ReplicaSet", "Job"],
            f"Move them to a node with free addresses, such as node-2, {ENLARGE}: kubectl cordon "
            "node-0 node-1 && kubectl delete pod/w0 pod/w1",
        ),
        (["ReplicaSet", "DaemonSet"], f"Run 2 fewer pods on node-0, {ENLARGE}."),
        (["ReplicaSet", ""], f"Run 2 fewer pods on node-0, {ENLARGE}."),
        (["ReplicaSet"] * 3, f"Run 3 fewer pods on node-0, {ENLARGE}."),
        (
            [""] * 2,
            f"Delete the pods that do not fit (node-2 has room for 2), {ENLARGE}: kubectl delete "
            "pod/w0 pod/w1",
        ),
        (
            [""] * 3,
            f"Delete the pods that do not fit, {ENLARGE}: kubectl delete pod/w0 pod/w1 pod/w2",
        ),
        ([""] * 33, f"Delete the pods that do not fit, {ENLARGE}."),
    ],
)
def test_waiting_pods_move_only_if_they_fit_elsewhere_and_are_rescheduled(
    owners: list[str], remedy: str
) -> None:
    objects = [*running("node-0", 1, 2, 3), *running("node-1", 5, 6)]
    objects += [*running("node-2", 9), *running("node-3", 13)]
    for number, kind in enumerate(owners):
        objects += waiting(f"w{number}", metadata=owned_by(kind) if kind else {})
    (found,) = unconnected_pods(gossip("0 1 2 3", *objects))
    assert found.finding.problem == (
        f"node-0 has no free pod address and cannot claim a subnet: {IN_USE}"
    )
    assert found.finding.remedy == remedy


def test_a_command_deletes_up_to_32_pods_by_namespace() -> None:
    objects = [obj for number in range(31) for obj in waiting(f"w{number}")]
    (found,) = unconnected_pods(gossip("0 1 2 3", *objects, *waiting("z", namespace="x")))
    assert found.finding.remedy.endswith("pod/w9 && kubectl delete -n x pod/z")


def test_a_node_whose_only_subnet_belongs_to_another_is_unreachable() -> None:
    evidence = gossip("0 1 2 3 1")
    (found,) = obstacles(evidence)
    assert facts(found) == {
        "kind": "no-free-subnet",
        "depth": Depth.CONFIGURATION,
        "cause": f"node-4 uses node-1's subnet 10.0.0.4/30, because {IN_USE}, so node-4's pods are "
        "unreachable, and new ones get no address.",
        "remedy": f"Remove a node, {ENLARGE}.",
        "node": "node-4",
        "peer": "node-1",
        "breaks": Breaks.PODS,
        "nodes": {"node-4"},
    }
    assert why_ambiguous(evidence, "10.0.0.5") == found.finding
    assert why_ambiguous(evidence, "10.0.0.1") is None
    assert obstacles(gossip("01 12 3")) == []


def test_a_shared_subnet_is_why_its_second_node_starts_no_pod() -> None:
    (found,) = unconnected_pods(gossip("0 1 2 3 1", *waiting("a", node="node-4")))
    assert found.finding.kind == "no-free-subnet"
    assert found.finding.effects == ("a stays in ContainerCreating.",)


def test_nodes_that_cannot_exchange_routes_may_share_a_subnet() -> None:
    evidence = gossip("0 1 2 3 1")
    harmless = [
        obstacle("node-4", "node-0"),
        obstacle("node-4", breaks=Breaks.PODS),
        obstacle("node-4", is_bypassed=True),
    ]
    assert len([*shared_subnets(evidence, harmless)]) == 1
    assert [*shared_subnets(evidence, [*harmless, obstacle("node-4", "node-1")])] == []


def test_the_additional_subnet_with_the_fewest_pods_is_released() -> None:
    def remedy(*pods: Any) -> str:
        (found,) = shared_subnets(gossip("01 23 0", *running("node-0", 5, 6, 7), *pods), [])
        return found.finding.remedy

    assert remedy() == "Wait until node-1 releases its empty subnet 10.0.0.12/30."
    action = f"Delete p13 and p14, so that node-1 releases 10.0.0.12/30, {ENLARGE}"
    assert remedy(*running("node-1", 13, 14)) == f"{action}: kubectl delete pod/p13 pod/p14"
    # A waiting pod would take the freed address.
    crowded = remedy(*running("node-1", 13), *waiting("next", node="node-1"))
    assert crowded.endswith(": kubectl delete pod/next pod/p13")
    assert remedy(*running("node-1", 13), *running("node-1", 14, metadata=owned_by("Job"))) == (
        f"{action}: kubectl cordon node-1 && kubectl delete pod/p13 pod/p14"
    )
