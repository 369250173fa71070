"""Podwire's networks, add-ons and faults under the real control plane."""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from podwire import Cluster
from podwire.emulator.host.linux import freezer
from podwire.emulator.host.watched_process import has_ended
from tests.support.etcd.real_etcd import RealEtcd
from tests.support.harness import Podwire, wait_for
from tests.support.upstream import restarts_api_server, server_directory
from tests.upstream.scene import SHOP, check_cut, new_namespace, open_shop, until_delivered

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e

PROGRAMS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")


@pytest.mark.parametrize(
    "settings",
    [
        {"network": "flannel", "rbac": True},
        {"network": "gossip", "rbac": True},
        {"network": "weave", "rbac": True},
        {"network": "calico", "ip_family": "dual"},
        {"network": "flannel", "ip_family": "ipv6"},
        {"network": "calico", "system_pods": True, "rbac": True},
    ],
    ids=lambda settings: "-".join(map(str, settings.values())),
)
@pytest.mark.thorough(
    repeats="tests/upstream/test_shared_cluster.py::"
    "test_an_application_is_served_through_each_add_on"
)
async def test_an_application_is_served_and_a_cut_is_found(settings: dict[str, Any]) -> None:
    async with Cluster(nodes=2, kubernetes=server_directory(), **settings) as cluster:
        namespace = await new_namespace(cluster, "shop")
        await open_shop(cluster, namespace)
        for target in ("http://web", "ingress/web", "httproute/web"):
            await until_delivered(cluster, target, namespace)
        assert await cluster.diagnose() == []
        await check_cut(cluster, namespace)


@pytest.mark.thorough(
    repeats="tests/sim/cluster/test_virtual_cluster.py::test_short_timings_speed_up_eviction"
)
async def test_the_pods_of_a_dead_node_are_replaced_within_the_clusters_timings() -> None:
    timings = {"notReadyAfter": "4s", "evictAfter": "1s"}
    async with Cluster(nodes=2, timings=timings, kubernetes=server_directory()) as cluster:
        await cluster.apply(
            "{apiVersion: v1, kind: Pod, metadata: {name: web}, "
            "spec: {nodeName: node-1, containers: [{name: web, image: nginx}]}}"
        )
        await cluster.wait("pod/web")
        async with cluster.crash("node-1"):
            # With upstream's timings, this would take six minutes.
            await cluster.wait("pod/web", "jsonpath={.metadata.deletionGracePeriodSeconds}=30")
        await cluster.wait("pod/web", "delete")


@pytest.fixture
def podwire() -> Iterator[Podwire]:
    home = Path(tempfile.mkdtemp(prefix="pw-"))
    made = Podwire(home, f"up{os.getpid()}")
    made.dns = True
    yield made
    made.podwire("down", check=False)
    shutil.rmtree(home, ignore_errors=True)


def start(podwire: Podwire, *options: str) -> None:
    directory = str(server_directory())
    podwire.podwire("up", "--detach", "--with-parent", "--kubernetes", directory, *options)
    podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()


def programs_of(podwire: Podwire) -> dict[str, int]:
    """The process IDs of the control plane's programs, by name."""
    pid = podwire.status()["controlplane"]["pid"]
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    programs = {Path(f"/proc/{child}/exe").resolve().name: int(child) for child in children}
    assert sorted(programs) == sorted(PROGRAMS)
    return programs


def run_web(podwire: Podwire, name: str) -> None:
    podwire.kubectl("create", "deployment", name, "--image=nginx")
    podwire.kubectl("rollout", "status", f"deployment/{name}", "--timeout=60s")


@pytest.mark.thorough(
    repeats="tests/released/test_up_on_homes.py::test_up_resumes_a_stored_cluster"
)
def test_a_stopped_cluster_resumes_with_its_objects_and_may_turn_on_rbac(podwire: Podwire) -> None:
    start(podwire, "--nodes", "2", "--no-rbac")
    podwire.kubectl("apply", "-f", "-", stdin=SHOP)
    podwire.kubectl("rollout", "status", "statefulset/web", "--timeout=60s")
    podwire.kubectl("exec", "web-0", "--", "sh", "-c", "echo kept > /data/note")
    token = podwire.kubectl("create", "token", "default").out.strip()
    can_list = ("auth", "can-i", "list", "secrets", "--as", "system:serviceaccount:default:default")
    assert podwire.kubectl(*can_list).out == "yes\n"
    programs = programs_of(podwire)

    podwire.podwire("stop")
    assert all(map(has_ended, programs.values()))
    podwire.podwire("start")
    run_web(podwire, "after")
    reading = ("exec", "web-0", "--", "cat", "/data/note")
    wait_for("the file", lambda: podwire.kubectl(*reading, check=False).out == "kept\n")
    review = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview"}
    manifest = str({**review, "spec": {"token": token}})
    reviewed = podwire.kubectl(
        "create", "-f", "-", "-o", "jsonpath={.status.authenticated}", stdin=manifest
    )
    assert reviewed.out == "true"

    podwire.podwire("stop")
    start(podwire, "--nodes", "2", "--rbac")
    assert podwire.kubectl(*can_list, check=False).out == "no\n"
    run_web(podwire, "restricted")


@pytest.mark.thorough("poweroff", "crash")
@pytest.mark.parametrize(
    "fault",
    [
        "hang",
        pytest.param("poweroff", marks=restarts_api_server),
        pytest.param("crash", marks=restarts_api_server),
    ],
)
def test_a_fault_reaches_all_programs(cluster: Podwire, fault: str) -> None:
    programs = programs_of(cluster).values()
    cluster.podwire(fault, "controlplane")
    try:
        wait_for(fault, lambda: all(map(freezer.is_stopped, programs)))
        assert cluster.kubectl("get", "nodes", "--request-timeout=1s", check=False).code == 1
    finally:
        cluster.podwire("heal")
    run_web(cluster, f"after-{fault}")


def test_the_programs_recover_from_a_crash_of_etcd(cluster: Podwire) -> None:
    cluster.podwire("crash", "etcd")
    cluster.podwire("heal")
    wait_for("etcd", lambda: not cluster.kubectl("get", "nodes", check=False).code)
    run_web(cluster, "after-etcd")


def test_a_killed_program_restarts_alone(cluster: Podwire) -> None:
    before = programs_of(cluster)
    os.kill(before["kube-scheduler"], signal.SIGKILL)
    run_web(cluster, "after-scheduler")
    after = programs_of(cluster)
    assert [name for name in PROGRAMS if after[name] != before[name]] == ["kube-scheduler"]
    assert "kube-scheduler exited" in cluster.podwire("logs", "controlplane").out
    scheduler = cluster.status()["controlplane"]["programs"][-1]
    assert scheduler["pid"] == after["kube-scheduler"]
    assert scheduler["last_exit"] == "killed by SIGKILL"


async def test_frozen_programs_are_reported_with_a_remedy_that_works(
    shared: Cluster, cluster: Podwire
) -> None:
    frozen = programs_of(cluster)
    del frozen["kube-apiserver"]
    try:
        for pid in frozen.values():
            os.kill(pid, signal.SIGSTOP)
        wait_for("the signals", lambda: all(map(freezer.is_stopped, frozen.values())))
        status = cluster.podwire("status", "controlplane", check=False)
        assert status.code == 1
        remedies = {finding.problem: finding.remedy for finding in await shared.diagnose()}
        for name in frozen:
            problem = f"{name} is frozen (SIGSTOP)"
            assert f"{problem}. {remedies[problem]}" in status.out
            command = remedies[problem].removeprefix("Resume it: ")
            await asyncio.to_thread(subprocess.run, ["sh", "-c", command], check=True)
        assert not any("outage" in each for each in cluster.status()["controlplane"]["programs"])
    finally:
        for pid in frozen.values():
            os.kill(pid, signal.SIGCONT)


@pytest.mark.thorough(
    repeats="tests/upstream/test_egress.py::test_a_node_joins_with_a_trusted_kubelet_and_leaves"
)
def test_nodes_join_and_leave_with_labels_that_a_kubelet_may_not_set(
    podwire: Podwire, tmp_path: Path
) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(
        "apiVersion: podwire.dev/v1alpha1\nkind: Cluster\nrbac: true\n"
        "nodes: [{name: first, labels: {node-role.kubernetes.io/worker: 'yes'}}]\n"
    )
    start(podwire, str(file))
    first = wait_for("a subnet", lambda: podwire.get("node", "first")["spec"].get("podCIDR"))
    assert podwire.get("node", "first")["metadata"]["labels"]["node-role.kubernetes.io/worker"]
    podwire.podwire("nodes", "add", "second")
    second = wait_for("a subnet", lambda: podwire.get("node", "second")["spec"].get("podCIDR"))
    assert first != second
    run_web(podwire, "web")
    podwire.podwire("nodes", "remove", "first")
    podwire.kubectl("rollout", "status", "deployment/web", "--timeout=60s")
    assert [node["metadata"]["name"] for node in podwire.get("nodes")["items"]] == ["second"]


@pytest.mark.thorough(
    repeats="tests/e2e/etcd/test_real_etcd.py::test_a_cluster_runs_on_a_real_etcd"
)
def test_an_external_etcd_has_the_objects(podwire: Podwire, tmp_path: Path) -> None:
    etcd = RealEtcd(os.environ["PODWIRE_TEST_ETCD"], tmp_path)
    etcd.start()
    try:
        start(podwire, "--nodes", "1", "--etcd-endpoints", etcd.endpoint)
        run_web(podwire, "web")
        listing = ["etcdctl", "--endpoints", etcd.endpoint, "get", "--prefix", "--keys-only"]
        assert "/default/web" in podwire.run([*listing, "/registry/deployments"]).out
        podwire.podwire("down")
    finally:
        etcd.kill()


async def test_a_released_host_path_volume_leaves_the_hosts_directory_alone(
    shared: Cluster,
) -> None:
    # Upstream's binder deletes such a path only below /tmp.
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        await shared.apply(_STATIC_VOLUME.replace("PATH", directory))
        await shared.wait("pod/reader")
        await shared.delete("pod/reader")
        await shared.delete("pvc/mine")
        await shared.wait("pv/mine", "delete")
        assert await asyncio.to_thread(os.path.isdir, directory)


_STATIC_VOLUME = """\
apiVersion: v1
kind: PersistentVolume
metadata: {name: mine}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Mi}
  hostPath: {path: PATH, type: DirectoryOrCreate}
  persistentVolumeReclaimPolicy: Delete
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: mine}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Mi}}
  storageClassName: ""
  volumeName: mine
---
apiVersion: v1
kind: Pod
metadata: {name: reader}
spec:
  containers: [{name: web, image: nginx, volumeMounts: [{name: data, mountPath: /data}]}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: mine}}]
"""
