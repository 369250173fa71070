"""Nodes that join and leave while the cluster runs."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from tests.support.harness import Podwire, wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e


@pytest.fixture
def cluster(home: Path) -> Iterator[Podwire]:
    podwire = Podwire(home, "changing", builtin_kubectl=True)
    podwire.podwire("up", "--nodes", "1", "--detach")
    podwire.env["KUBECONFIG"] = str(home / "changing" / "kubeconfig")
    try:
        yield podwire
    finally:
        podwire.podwire("down")


def names(cluster: Podwire) -> list[str]:
    return [node["name"] for node in cluster.status()["nodes"]]


def test_node_joins_takes_the_pods_and_stays(cluster: Podwire) -> None:
    cluster.kubectl("create", "deployment", "web", "--image=nginx")
    cluster.kubectl("rollout", "status", "deployment/web", "--timeout=60s")
    assert cluster.podwire("nodes", "add", "late", "--ip", "172.17.4.250").out == "late joined\n"
    refused = cluster.podwire("nodes", "add", "new", "late", check=False)
    assert (refused.code, "'late' is already" in refused.err) == (2, True)
    assert names(cluster) == ["node-0", "late"]

    said = cluster.subcommand("nodes", "remove", "--name", cluster.name, "node-0").out
    assert said.startswith("evicting pod default/web-")
    assert said.endswith("node-0 left\n")
    (pod,) = wait_for(
        "the pod runs on the other node",
        lambda: [
            each
            for each in cluster.get("pods")["items"]
            if each["spec"].get("nodeName") == "late" and each["status"].get("podIP")
        ],
    )
    wait_for(
        "it answers",
        lambda: cluster.node("late", "ping", "-c1", pod["status"]["podIP"], check=False).code == 0,
    )
    assert [node["metadata"]["name"] for node in cluster.get("nodes")["items"]] == ["late"]
    assert cluster.podwire("nodes", "remove", "late", check=False).code == 2

    # The cluster resumes with the nodes that it had, even with its original command line.
    cluster.podwire("stop")
    cluster.podwire("up", "--nodes", "1", "--detach")
    assert names(cluster) == ["late"]

    # Commands do not wait for something that cannot happen.
    cluster.podwire("hang", "controlplane")
    added = cluster.podwire("nodes", "add", "early").out
    assert added == "early has started, and joins when controlplane can be reached\n"
    cluster.podwire("heal")
    wait_for("it has joined", lambda: all(node["ready"] for node in cluster.status()["nodes"]))


@pytest.mark.thorough("flannel", "weave")
@pytest.mark.parametrize("network", ["flannel", "calico", "gossip", "weave"])
def test_removed_nodes_disappear_from_the_other_nodes(home: Path, network: str) -> None:
    podwire = Podwire(home, f"remove-{network}", builtin_kubectl=True)
    podwire.podwire("up", "--nodes=3", f"--network={network}", "--detach", "--with-parent")
    try:
        _, running, crashed = podwire.status()["nodes"]
        # Dynamic neighbours on eth0 only become stale, as in Linux.
        script = "ip route; ip neigh show nud permanent; bridge fdb show"
        if network == "weave":
            script = "weave status peers; weave status connections; weave status ipam"

        def knows(node: dict[str, Any]) -> bool:
            tables = podwire.node("node-0", "sh", "-c", script).out
            return node["ip"] in tables or node["name"] in tables

        wait_for("node-0 knows both", lambda: knows(running) and knows(crashed), within_s=60)
        podwire.podwire("nodes", "remove", running["name"])
        wait_for("node-0 forgets the running node", lambda: not knows(running), within_s=60)
        assert knows(crashed)
        podwire.podwire("crash", crashed["name"])
        assert podwire.podwire("nodes", "remove", crashed["name"], "--force").err == ""
        wait_for("node-0 forgets the crashed node", lambda: not knows(crashed), within_s=60)
        tables = podwire.node("node-0", "sh", "-c", script).out
        assert "onlink" not in tables
        assert "PERMANENT" not in tables
    finally:
        podwire.podwire("down")


def test_a_failed_node_with_pods_is_removed_or_rejected_without_waiting(cluster: Podwire) -> None:
    cluster.podwire("nodes", "add", "idle", "failed")
    placement = '--overrides={"spec": {"nodeName": "failed"}}'
    cluster.kubectl("run", "web", "--image=nginx", placement)
    cluster.kubectl("wait", "--for=condition=Ready", "pod/web", "--timeout=60s")
    for fault in ("cut", "hang"):
        cluster.podwire(fault, "failed")
        rejected = cluster.podwire("nodes", "remove", "idle", "failed", check=False)
        assert rejected.code == 1
        assert "failed cannot confirm the eviction of its pods" in rejected.err
        assert "--force" in rejected.err
        cluster.podwire("heal")
    assert names(cluster) == ["node-0", "idle", "failed"]
    assert not cluster.get("node", "failed")["spec"].get("unschedulable")

    cluster.podwire("crash", "failed")
    cluster.kubectl("delete", "node", "idle")
    removed = cluster.podwire("nodes", "remove", "failed", "idle").out
    assert "evicting pod default/web\n" in removed
    assert names(cluster) == ["node-0"]
    assert cluster.get("pods")["items"] == []


def test_status_and_the_log_report_a_full_table(cluster: Podwire) -> None:
    cluster.node("node-0", "sysctl", "-w", "net.ipv4.neigh.default.gc_thresh3=0")
    assert cluster.node("node-0", "ping", "-c1", "-W1", "172.17.4.249", check=False).code != 0
    message = "neighbour table is full: 0 entries; raise net.ipv4.neigh.default.gc_thresh3"
    assert f"node-0: {message}" in cluster.podwire("status", check=False).out
    log = cluster.home / cluster.name / "logs" / "node-0.log"
    wait_for("the log has it", lambda: message in log.read_text(), within_s=30)


VOLUMES = """
{kind: PersistentVolume, apiVersion: v1, metadata: {name: manual}, spec: {capacity: {storage: 1Gi},
  accessModes: [ReadWriteOnce], storageClassName: manual, hostPath: {path: /mnt/data}}}
---
{kind: PersistentVolumeClaim, apiVersion: v1, metadata: {name: data},
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
{kind: Deployment, apiVersion: apps/v1, metadata: {name: db}, spec: {
  selector: {matchLabels: {app: db}}, template: {metadata: {labels: {app: db}}, spec: {
    containers: [{name: db, image: nginx, volumeMounts: [{name: data, mountPath: /data}]}],
    volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]}}}}
"""


def test_volumes_outlast_their_node(cluster: Podwire, tmp_path: Path) -> None:
    (tmp_path / "volumes.yaml").write_text(VOLUMES)
    cluster.kubectl("apply", "-f", str(tmp_path / "volumes.yaml"))
    cluster.kubectl("rollout", "status", "deployment/db", "--timeout=60s")
    cluster.kubectl("exec", "deployment/db", "--", "sh", "-c", "echo precious > /data/file")
    cluster.node("node-0", "sh", "-c", "mkdir -p /mnt/data; touch /mnt/data/file /mnt/other")
    name = cluster.get("pvc", "data")["spec"]["volumeName"]

    def phases() -> tuple[str, str, str]:
        volume, claim = cluster.get("pv", name)["status"], cluster.get("pvc", "data")["status"]
        return volume["phase"], volume.get("reason", ""), claim["phase"]

    cluster.podwire("nodes", "add", "other")
    warnings = cluster.podwire("nodes", "remove", "node-0").err
    root = cluster.home / cluster.name / "nodes" / "node-0"
    provisioned = root / "opt" / "local-path-provisioner" / f"{name}_default_data"
    assert f"{name} is unusable without node-0; its files are kept in {provisioned}" in warnings
    assert f"its files are kept in {root}/mnt/data" in warnings
    files = {path for path in root.rglob("*") if path.is_file()}
    assert files == {provisioned / "file", root / "mnt" / "data" / "file"}
    wait_for("both are marked", lambda: phases() == ("Failed", "NodeRemoved", "Lost"), 30)

    cluster.podwire("nodes", "add", "node-0")
    wait_for("both are bound again", lambda: phases() == ("Bound", "", "Bound"), 30)
    cluster.kubectl("rollout", "status", "deployment/db", "--timeout=60s")
    assert cluster.kubectl("exec", "deployment/db", "--", "cat", "/data/file").out == "precious\n"
