"""What a failed daemon disrupts, and how it is restored."""

from __future__ import annotations

from typing import Any

import pytest

from podwire import Depth
from podwire.diagnosis.core.model.obstacle import Breaks
from podwire.diagnosis.core.obstacles.survey import obstacles
from tests.support.diagnosis import evidence as build
from tests.support.diagnosis.evidence import (
    api_object,
    cluster,
    daemon_fault,
    machine,
    node,
    topology,
)
from tests.support.diagnosis.obstacles import causes_of, facts, names

CHECK = "Check its DaemonSet and pods: kubectl get daemonsets,pods -A -o wide"


def failing(name: str, daemon: str, state: str = "stopped", delay_s: float = 0, **fields: Any):
    return node(name, daemon_faults=[daemon_fault(daemon, state, delay_s)], **fields)


def system_pod(name: str = "flannel", daemon: str = "flanneld", **fields: Any) -> dict[str, Any]:
    return build.system_pod("kube-system", name, daemon, **{"pod": f"{name}-x"} | fields)


def test_a_stopped_daemon_is_started_with_systemctl() -> None:
    systems = [system_pod("kube-proxy", "kube-proxy"), system_pod()]
    (found,) = obstacles(cluster(failing("node-0", "flanneld", system_pods=systems)))
    assert facts(found) == {
        "kind": "daemon-stopped",
        "depth": Depth.DAEMON,
        "cause": "node-0's flanneld is stopped, so the node's pod network is not kept up to date.",
        "remedy": "Restore it: podwire exec node-0 -- systemctl start flanneld",
        "node": "node-0",
        "breaks": Breaks.ROUTES,
        "nodes": {"node-0"},
        "daemon": "flanneld",
        "pods": {("kube-system", "flannel-x")},
    }


@pytest.mark.parametrize(
    ("daemon", "breaks", "consequence"),
    [
        ("kube-proxy", Breaks.SERVICES, "the node's rules do not follow Services and their"),
        ("kubelet", Breaks.KUBELET, "no pod starts there and the node becomes NotReady"),
        ("speaker", Breaks.ROUTES, "the node announces no LoadBalancer addresses"),
        ("felix", Breaks.ROUTES, "the node's rules do not follow policies and pods"),
        ("bird", Breaks.ROUTES, "the node's pod network is not kept up to date"),
    ],
)
def test_each_daemon_disrupts_its_own_job(daemon: str, breaks: Breaks, consequence: str) -> None:
    (found,) = obstacles(cluster(failing("node-0", daemon, "crashed"), network="calico"))
    assert found.finding.cause.startswith(f"node-0's {daemon} is down, so {consequence}")
    assert found.finding.remedy == f"Restore it: podwire heal node-0/{daemon}"
    assert found.breaks == breaks


def test_only_machines_with_the_same_fault_share_a_finding() -> None:
    evidence = cluster(
        failing("node-0", "bird", "hung"),
        failing("node-1", "bird", "slow", 2),
        failing("node-2", "bird", "hung"),
        failing("node-3", "bird", "slow", 0.5),
        failing("node-4", "bird", "hung"),
        failing("tor", "bird", "hung"),
        topology=topology(machine("node-4", state="starting"), machine("tor", "router")),
    )
    found = obstacles(evidence)
    assert causes_of(found) == [
        "bird on node-0 and node-2 hangs, so the node's pod network is not kept up to date.",
        "node-1's bird is slow by 2 s, so changes take effect late.",
        "node-3's bird is slow by 0.5 s, so changes take effect late.",
        "tor's bird hangs, so the router neither learns nor announces routes.",
    ]
    assert [each.breaks for each in found] == [Breaks.ROUTES, *[Breaks.NOTHING] * 2, Breaks.ROUTES]
    assert (found[0].finding.node, found[0].nodes) == ("node-0", {"node-0", "node-2"})


@pytest.mark.parametrize(
    ("count", "action"), [(8, "Restore it"), (9, "Restore it on each node, as in")]
)
def test_a_remedy_has_commands_for_eight_nodes(count: int, action: str) -> None:
    (found,) = obstacles(cluster(*(failing(name, "bird", "hung") for name in names(count))))
    commands = " && ".join(f"podwire heal {name}/bird" for name in names(8))
    assert found.finding.remedy == f"{action}: {commands}"


def without_pod(*objects: dict[str, Any], **fields: Any):
    state = failing("node-0", "flanneld", "no-pod", system_pods=[system_pod(**fields)])
    (found,) = obstacles(cluster(state, objects=objects))
    return found


def daemon_set(**pod_spec: Any) -> dict[str, Any]:
    template = {"metadata": {}, "spec": {"containers": [], **pod_spec}}
    return api_object("DaemonSet", "flannel", "kube-system", spec={"template": template})


def test_a_daemon_that_rejects_its_settings_explains_its_pod() -> None:
    found = without_pod(failure=["daemon-no-pod", "it rejects X", "Correct it", [["vi", "x"]]])
    assert found.finding.problem == "node-0's flanneld has no running pod, because it rejects X"
    assert found.finding.remedy == "Correct it: vi x"
    assert found.pods == {("kube-system", "flannel-x")}


def test_a_deleted_daemon_set_is_created_again() -> None:
    found = without_pod(create=["kubectl", "apply"])
    assert found.finding.problem.endswith("because DaemonSet kube-system/flannel does not exist")
    assert found.finding.remedy == "Create it again: kubectl apply"


def test_a_daemon_set_that_excludes_the_node_is_the_cause() -> None:
    found = without_pod(daemon_set(nodeSelector={"disk": "ssd"}))
    assert "nodeSelector" in found.finding.problem


def test_an_unexplained_missing_pod_remains_a_separate_finding() -> None:
    (without_state,) = obstacles(cluster(failing("node-0", "flanneld", "no-pod")))
    for found in (
        without_state,
        without_pod(),
        without_pod(daemon_set(), create=["kubectl", "apply"]),
        without_pod(node="unregistered", create=["kubectl", "apply"]),
    ):
        assert found.finding.problem == "node-0's flanneld has no running pod"
        assert (found.finding.remedy, found.pods) == (CHECK, frozenset())
