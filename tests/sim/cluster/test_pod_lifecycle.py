"""Sidecars, probes, volumes and deadlines in a whole cluster, also across faults of the node."""

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.podwire(time="virtual", nodes=1)

SIDECAR = {"name": "side", "restartPolicy": "Always"}
FAILING = {"exec": {"command": ["false"]}, "periodSeconds": 2}


def shell(script: str = "sleep 9999", name: str = "main", **fields: Any) -> dict[str, Any]:
    return {"name": name, "image": "busybox", "command": ["sh", "-c", script], **fields}


def pod(name: str, *containers: dict[str, Any], **spec: Any) -> dict[str, Any]:
    """Return a pod; all but the last container are init containers."""
    *init, main = containers
    spec |= {"initContainers": init, "containers": [main], "terminationGracePeriodSeconds": 20}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


async def summary(cluster: Cluster, name: str) -> tuple[Any, ...]:
    """Return a pod's phase, and the restarts of its containers."""
    status = (await cluster.get(f"pod/{name}"))["status"]
    containers = *status.get("initContainerStatuses", ()), *status["containerStatuses"]
    return status["phase"], *(each["restartCount"] for each in containers)


@pytest.mark.parametrize(("target", "restarts"), [("node-0", 1), ("node-0/kubelet", 0)])
async def test_a_crash_neither_repeats_finished_work_nor_skips_initialization(
    podwire_cluster: Cluster, target: str, restarts: int
) -> None:
    cluster = podwire_cluster
    await cluster.apply(
        [
            pod("job", shell(**SIDECAR), shell("true"), restartPolicy="OnFailure"),
            pod("gated", shell(**SIDECAR, startupProbe=FAILING), shell()),
            pod("server", shell(**SIDECAR), shell("true", "init"), shell()),
        ]
    )
    await asyncio.sleep(10)
    assert await summary(cluster, "job") == ("Running", 0, 0)  # its sidecar ignores SIGTERM
    async with cluster.crash(target):
        await asyncio.sleep(5)
    await asyncio.sleep(60)
    assert await summary(cluster, "job") == ("Succeeded", 0, 0)
    assert await summary(cluster, "server") == ("Running", restarts, restarts, restarts)
    phase, sidecar_restarts, _ = await summary(cluster, "gated")
    assert (phase, sidecar_restarts > 1) == ("Pending", True)


async def test_only_a_probe_that_runs_can_stop_a_container(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    hook = {"preStop": {"exec": {"command": ["sh", "-c", "echo once >> /tmp/hook"]}}}
    await cluster.apply(
        [
            pod("port", shell(livenessProbe={"tcpSocket": {"port": "http"}})),
            pod("command", shell(livenessProbe={"exec": {"command": ["missing"]}})),
            pod("unhealthy", shell(livenessProbe=FAILING, lifecycle=hook)),
        ]
    )
    await asyncio.sleep(10)
    await cluster.delete("pod/unhealthy")
    await asyncio.sleep(5)
    assert (await cluster.exec("unhealthy", "cat", "/tmp/hook")).stdout == "once\n"
    await asyncio.sleep(45)
    assert await summary(cluster, "port") == await summary(cluster, "command") == ("Running", 0)


async def test_a_probe_follows_redirects_on_its_own_host(podwire_cluster: Cluster) -> None:
    is_ready = {
        "/echo": True,
        "/echo%3Fcode=500": False,
        "http://other.invalid/": True,
        "/redirect?location=" * 10 + "/echo": False,
    }
    image = "registry.k8s.io/e2e-test-images/agnhost:2.53"
    for number, location in enumerate(is_ready):
        probe = {"httpGet": {"port": 8080, "path": f"/redirect?location={location}"}}
        server = {"name": "main", "image": image, "args": ["netexec"], "readinessProbe": probe}
        await podwire_cluster.apply(pod(f"p{number}", server))
    await asyncio.sleep(3)
    for number, expected in enumerate(is_ready.values()):
        status = (await podwire_cluster.get(f"pod/p{number}"))["status"]
        assert status["containerStatuses"][0]["ready"] == expected, number


async def test_only_a_restart_updates_sub_paths_and_variables(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    settings = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}}
    volumes = [{"name": name, "configMap": {"name": name}} for name in ("settings", "missing")]
    mounts = [
        {"name": "settings", "mountPath": "/all"},
        {"name": "settings", "mountPath": "/one", "subPath": "key"},
    ]
    variables = [{"configMapRef": {"name": "settings"}}]
    blocked = shell(volumeMounts=[{"name": "missing", "mountPath": "/missing"}])
    await cluster.apply(
        [
            settings | {"data": {"key": "old "}},
            pod(
                "reader",
                shell("sleep 100", volumeMounts=mounts, envFrom=variables),
                volumes=volumes,
            ),
            pod("blocked", blocked, volumes=volumes, activeDeadlineSeconds=70),
        ]
    )
    await cluster.wait("pod/reader")
    await cluster.apply(settings | {"data": {"key": "new "}})
    await asyncio.sleep(80)
    assert (await cluster.exec("reader", "cat", "/all/key", "/one")).stdout == "new old "
    assert await summary(cluster, "blocked") == ("Failed", 0)
    await asyncio.sleep(30)
    assert (await cluster.exec("reader", "sh", "-c", "cat /one; echo $key")).stdout == "new new\n"


async def test_an_interactive_pod_can_be_deleted_before_it_restarts(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await cluster.apply(pod("shell", shell("sleep 10", stdin=True, stdinOnce=True)))
    await cluster.wait("pod/shell")
    await asyncio.sleep(11)
    assert await summary(cluster, "shell") == ("Running", 0)
    await asyncio.sleep(2)
    assert await summary(cluster, "shell") == ("Running", 1)
