"""Fields of a pod that the node implements, or that draw a warning."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

import podwire
from podwire.emulator.kube.client.resource import EVENTS, PODS
from tests.support.builders import pod

IDLE = {"name": "main", "image": "busybox", "command": ["sleep", "9999"]}
SIDECAR = {
    "name": "proxy",
    "image": "nginx",
    "restartPolicy": "Always",
    "ports": [{"name": "front", "containerPort": 80, "hostPort": 8080}],
    "readinessProbe": {"httpGet": {"port": "front"}},
}
FULL = {"hostname": "db", "subdomain": "peers", "setHostnameAsFQDN": True}


def idle_pod(name: str, container: dict[str, Any] | None = None, **spec: Any) -> dict[str, Any]:
    return pod(name, "node-0", container=IDLE | (container or {}), **spec)


def with_volumes(name: str, **volumes: dict[str, Any]) -> dict[str, Any]:
    mounts = [{"name": each, "mountPath": f"/{each}"} for each in volumes]
    return idle_pod(
        name, {"volumeMounts": mounts}, volumes=[{"name": x, **volumes[x]} for x in volumes]
    )


def allowing(port: str) -> dict[str, Any]:
    spec = {
        "podSelector": {"matchLabels": {"app": "web"}},
        "ingress": [{"ports": [{"port": port}]}],
    }
    head = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy"}
    return {**head, "metadata": {"name": "web"}, "spec": spec}


async def status_of(cluster: podwire.Cluster, name: str) -> dict[str, Any]:
    return (await cluster._api.client.get(PODS, "default", name))["status"]


async def messages(cluster: podwire.Cluster, name: str, reason: str) -> list[str]:
    events = (await cluster._api.client.list(EVENTS)).items
    about = (each for each in events if each["involvedObject"]["name"] == name)
    return [each["message"] for each in about if each["reason"] == reason]


async def check_hostnames(cluster: podwire.Cluster) -> None:
    await cluster.apply([idle_pod("db", **FULL), idle_pod("long", **FULL | {"hostname": "a" * 60})])
    await cluster.wait("pod/db")
    script = "hostname; hostname -f; hostname -s; echo $HOSTNAME; tail -n 1 /etc/hosts | cut -f 2-"
    full = "db.peers.default.svc.cluster.local"
    printed = (await cluster.exec("db", "sh", "-c", script)).stdout
    assert printed.split() == [full, full, "db", full, full, "db"]
    await asyncio.sleep(1)
    assert "is too long" in (await messages(cluster, "long", "FailedCreatePodSandBox"))[0]


async def check_admission(cluster: podwire.Cluster) -> None:
    large = {"resources": {"requests": {"cpu": "3"}}}
    await cluster.apply(idle_pod("first", large))
    await cluster.wait("pod/first")
    rejected = {
        "OutOfcpu": idle_pod("second", large),
        "NodeAffinity": idle_pod("elsewhere", nodeSelector={"disk": "ssd"}),
        "PodOSNotSupported": idle_pod("windows", os={"name": "windows"}),
    }
    await cluster.apply([*rejected.values()])
    await asyncio.sleep(1)
    for reason, each in rejected.items():
        status = await status_of(cluster, each["metadata"]["name"])
        assert (status["phase"], status["reason"]) == ("Failed", reason)
    # Neither a deleted pod nor a rejected one holds resources.
    await cluster._api.client.delete(PODS, "default", "first", grace_period_s=0)
    await cluster.apply(idle_pod("third", large))
    await cluster.wait("pod/third")


async def check_volumes(cluster: podwire.Cluster) -> None:
    claim = {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}},
    }
    writer = with_volumes(
        "writer",
        disk={"emptyDir": {"sizeLimit": "1Ki"}},
        memory={"emptyDir": {"sizeLimit": "1Ki", "medium": "Memory"}},
        claim={"persistentVolumeClaim": {"claimName": "data", "readOnly": True}},
    )
    del writer["spec"]["nodeName"]  # the scheduler has the volume provisioned
    await cluster.apply([claim, writer])
    await cluster.wait("pod/writer")

    async def error_of(script: str) -> str:
        return (await cluster.exec("writer", "sh", "-c", script)).stderr

    assert "Read-only file system" in await error_of("touch /claim/a")
    for path in ("/memory/a", "/memory/a", "/disk/a"):
        assert await error_of(f"head -c 1024 /dev/zero >{path}") == ""
    assert "No space left on device" in await error_of("echo >/memory/b")
    await asyncio.sleep(61)
    assert await error_of("echo >/disk/b") == ""
    await asyncio.sleep(65)
    status = await status_of(cluster, "writer")
    assert (status["phase"], status["reason"]) == ("Failed", "Evicted")
    assert status["message"] == 'Usage of EmptyDir volume "disk" exceeds the limit "1Ki". '


async def check_warnings(cluster: podwire.Cluster) -> None:
    text = "spec.volumes[0].nfs is not emulated: a pod that mounts it gets FailedMount"
    with pytest.warns(UserWarning, match="nfs is not emulated"):
        await cluster.apply(with_volumes("shared", files={"nfs": {"server": "a", "path": "/"}}))
    await asyncio.sleep(1)
    assert await messages(cluster, "shared", "NotEmulated") == [text]


async def check_sidecar_ports(cluster: podwire.Cluster) -> None:
    await cluster.apply([idle_pod("client"), idle_pod("web", initContainers=[SIDECAR])])
    await cluster.wait("pod/client")
    await cluster.wait("pod/web")
    status = await status_of(cluster, "web")

    async def is_reachable(address: str) -> bool:
        result = await cluster.exec("client", "wget", "-qO-", "-T", "2", address)
        return "nginx" in result.stdout

    assert await is_reachable(f"{status['hostIP']}:8080")
    for name, expected in (("other", False), ("front", True)):
        await cluster.apply(allowing(name))
        await asyncio.sleep(2)
        assert await is_reachable(status["podIP"]) is expected


async def check_new_image_of_sidecar(cluster: podwire.Cluster) -> None:
    patch = {"spec": {"initContainers": [{"name": "proxy", "image": "nginx:1.27"}]}}
    await cluster._api.client.patch(PODS, "default", "web", patch, "strategic")
    await asyncio.sleep(5)
    (sidecar,) = (await status_of(cluster, "web"))["initContainerStatuses"]
    assert (sidecar["restartCount"], sidecar["ready"]) == (1, True)


@pytest.mark.slow
def test_the_fields_have_their_effects() -> None:
    async def scenario() -> None:
        async with podwire.Cluster(nodes=1, network="calico", dns=False, time="virtual") as cluster:
            await check_hostnames(cluster)
            await check_admission(cluster)
            await check_warnings(cluster)
            await check_sidecar_ports(cluster)
            await check_new_image_of_sidecar(cluster)
            await check_volumes(cluster)

    podwire.run(scenario, time="virtual")


@pytest.mark.slow
def test_weave_resolves_the_port_name_of_a_sidecar() -> None:
    async def scenario() -> None:
        async with podwire.Cluster(nodes=1, network="weave", dns=False, time="virtual") as cluster:
            await check_sidecar_ports(cluster)

    podwire.run(scenario, time="virtual")
