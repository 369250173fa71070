"""Settings of the pod network that cannot work, disagree, or have no effect yet."""

from __future__ import annotations

from typing import Any

from podwire import Depth, Subject
from podwire.diagnosis.core.model.obstacle import Breaks
from podwire.diagnosis.core.obstacles.survey import obstacles, why_disconnected
from podwire.diagnosis.core.routing.settings import check_unapplied
from tests.support.diagnosis.evidence import (
    cluster,
    misconfigured,
    node,
    pod,
    pod_namespace,
    session,
    system_pod,
)
from tests.support.diagnosis.obstacles import facts, names


def setting(**fields: Any) -> dict[str, Any]:
    return misconfigured("wrong-interface", "It is wrong.", "Correct it", is_local=True) | fields


def find(*settings: dict[str, Any], sessions: Any = ()):
    state = node("node-0", misconfigurations=[*settings], sessions=[*sessions])
    return obstacles(cluster(state, "node-1", network="flannel"))


def test_a_local_setting_is_about_its_machine_and_any_other_about_the_network() -> None:
    local, shared = find(
        setting(peers=["node-1"], command=["edit", "x"], restart=["podwire", "start"]),
        setting(is_local=False, command=[]),
    )
    assert facts(local) == {
        "kind": "wrong-interface",
        "depth": Depth.CONFIGURATION,
        "cause": "It is wrong.",
        "remedy": "Correct it: edit x && podwire start",
        "node": "node-0",
        "breaks": Breaks.ROUTES | Breaks.PODS,
        "nodes": {"node-0"},
        "peers": {"node-1"},
    }
    assert local.finding.subject == Subject("Machine", "node-0")
    assert shared.finding.subject == Subject("Network", "flannel")
    assert (shared.finding.node, shared.finding.remedy) == ("", "Correct it")


def test_a_suspicious_setting_counts_only_while_a_session_is_down() -> None:
    suspicious = setting(needs_failed_session=True)
    assert len(find(suspicious, setting(), sessions=[session("node-1")])) == 1
    (found,) = find(suspicious, sessions=[session("node-2"), session("node-1", up=False)])
    assert (found.finding.kind, found.breaks) == ("wrong-interface", Breaks.ROUTES)


def test_a_missing_pod_network_counts_only_while_pods_wait() -> None:
    assert len(find(setting(kind="no-pod-network"), setting())) == 1


def with_vnis(*vnis: str):
    states = []
    for name, vni in zip(names(len(vnis)), vnis, strict=True):
        equal = {"daemon": "other", "values": {"VNI": "1"}, "repair": [["edit"]]}
        values = {"Type": "vxlan", "VNI": vni, "Port": vni}
        own = {"daemon": "flanneld", "values": values, "repair": [["restart", name]]}
        states.append(node(name, shared_settings=[equal, own]))
    return obstacles(cluster(*states))


def test_the_smallest_group_with_a_different_value_is_at_fault() -> None:
    assert with_vnis("1", "1") == []
    (found,) = with_vnis("1", "1", "2")
    assert facts(found) == {
        "kind": "tunnel-mismatch",
        "depth": Depth.CONFIGURATION,
        "cause": "flanneld runs with VNI 2 on node-2, but 1 on node-0 and node-1, so the pods of "
        "these nodes cannot communicate.",
        "remedy": "Make all nodes agree: edit && restart node-0 && restart node-1 && "
        "restart node-2",
        "node": "node-2",
        "breaks": Breaks.ROUTES | Breaks.PODS,
        "nodes": {"node-2"},
        "peers": {"node-0", "node-1"},
    }


def test_all_other_values_are_on_the_far_side_and_eight_commands_are_shown() -> None:
    (found,) = with_vnis(*"112223333")
    assert (found.finding.node, found.peers) == ("node-0", {*names(7, start=2)})
    assert found.finding.remedy.endswith("restart node-6")


def test_an_edit_that_no_pod_has_read_is_a_note() -> None:
    system = system_pod("ns", "flannel", restart=["restart"], unapplied=["X was 1"])
    (note,) = check_unapplied(cluster(node("node-0", system_pods=[system]), "node-1"))
    assert (note.kind, note.depth, note.is_note) == (
        "setting-not-applied",
        Depth.CONFIGURATION,
        True,
    )
    assert note.cause == f"X was 1 when pods of flannel started. {note.remedy}"
    assert note.remedy == "To apply the change, restart them: restart"
    assert note.subject == Subject("DaemonSet", "flannel", "ns")


def test_a_missing_calico_node_explains_its_daemons_pod_and_disconnects_local_pods() -> None:
    web, far = pod("web"), pod("far", node="node-1", ip="10.244.1.5")
    system_pods = [
        system_pod("kube-system", name, name, pod=name) for name in ("bird", "kube-proxy")
    ]
    settings = [setting(kind="calico-node-missing"), setting()]
    evidence = cluster(
        node(
            "node-0", misconfigurations=settings, system_pods=system_pods, pods=[pod_namespace(web)]
        ),
        node("node-1", misconfigurations=[setting()], pods=[pod_namespace(far)]),
        objects=[web, far],
    )
    missing, _, _ = obstacles(evidence)
    assert missing.pods == {("kube-system", "bird")}
    assert missing.breaks == Breaks.ROUTES | Breaks.PODS
    assert why_disconnected(evidence, "10.244.0.5") == missing.finding
    for address in ("10.244.1.5", "172.18.0.10"):
        assert why_disconnected(evidence, address) is None


def test_a_calico_node_that_went_with_its_kubernetes_node_is_not_reported() -> None:
    evidence = cluster(node("node-0", misconfigurations=[setting(kind="calico-node-missing")]))
    assert obstacles(evidence.with_facts(node_names={"node-0": "deleted"})) == []
    assert len(obstacles(evidence.with_facts(objects={}))) == 1
