"""A restriction on data or traffic has its effect, or its object does not work."""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.kube.client.podclaims import UNEMULATED_STORAGE
from podwire.emulator.kube.client.resource import EVENTS, PODS
from tests.sim.diagnosis.test_ignored_settings import cluster_of, edit_pods, replace
from tests.sim.programs.test_ingress import says
from tests.support.builders import pod, service

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore:.*not emulated"),
]
ONE_NODE = pytest.mark.podwire(time="virtual", nodes=1, dns=False)
NFS = {"nfs": {"server": "192.0.2.1", "path": "/"}}


def idle(name: str, **more: Any) -> dict[str, Any]:
    return pod(name, "node-0", image="nicolaka/netshoot", command=["sleep", "99999"], **more)


def mounting(name: str, source: dict[str, Any]) -> dict[str, Any]:
    mounts = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    return idle(name, container=mounts, volumes=[{"name": "data", **source}])


def claimed(name: str, mode: str, **spec: Any) -> list[dict[str, Any]]:
    """Return a PersistentVolume, its claim, and a pod that mounts it."""
    head = {"apiVersion": "v1", "metadata": {"name": name}}
    both, size = {"accessModes": [mode], "storageClassName": ""}, {"storage": "1Gi"}
    request = {"resources": {"requests": size}, "volumeName": name}
    return [
        head | {"kind": "PersistentVolume", "spec": both | {"capacity": size} | spec},
        head | {"kind": "PersistentVolumeClaim", "spec": both | request},
        mounting(name, {"persistentVolumeClaim": {"claimName": name}}),
    ]


async def events(cluster: Cluster, reason: str) -> dict[str, str]:
    """Return the last message with a reason, by the name of its object."""
    found = (await cluster._api.client.list(EVENTS)).items
    return {x["involvedObject"]["name"]: x["message"] for x in found if x["reason"] == reason}


async def causes(cluster: Cluster) -> str:
    return " ".join(each.cause for each in await cluster.diagnose())


@ONE_NODE
async def test_storage_without_a_driver_is_not_mounted(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    sources = {kind.lower(): kind for kind in UNEMULATED_STORAGE}
    fields = {"server": "a", "path": "/", "driver": "a.test", "reference": "nginx"}
    await cluster.apply(claimed("shared", "ReadWriteMany", **NFS))
    for name, kind in sources.items():
        given = {"nfs": ("server", "path"), "csi": ("driver",), "image": ("reference",)}
        await cluster.apply(mounting(name, {kind: {x: fields[x] for x in given.get(kind, ())}}))
    await cluster.apply([idle("unused", volumes=[{"name": "data", **NFS}]), service("shared")])
    await cluster.wait("pod/unused")
    await asyncio.sleep(130)
    failures = await events(cluster, "FailedMount")
    for name, kind in (*sources.items(), ("shared", "nfs")):
        assert f"{kind} volumes are not emulated" in failures[name]
        assert (await cluster.get(f"pod/{name}"))["status"]["phase"] == "Pending"
    assert "nfs volumes are not emulated" in await causes(cluster)
    assert "nfs volumes are not emulated" in str(await cluster.trace("unused", "service/shared:80"))


@ONE_NODE
async def test_the_kubelet_enforces_the_access_to_a_volume(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    hostname = {"key": "kubernetes.io/hostname", "operator": "Exists"}
    affinity = {"required": {"nodeSelectorTerms": [{"matchExpressions": [hostname]}]}}
    local = {"local": {"path": "/srv/a"}, "nodeAffinity": affinity, "mountOptions": ["ro"]}
    await cluster.apply(claimed("only", "ReadWriteOncePod", **local))
    await cluster.wait("pod/only")
    assert "Read-only file system" in (await cluster.exec("only", "touch", "/data/a")).stderr
    # It names its node, so the scheduler does not see it.
    await cluster.apply(mounting("second", {"persistentVolumeClaim": {"claimName": "only"}}))
    await asyncio.sleep(5)
    assert "ReadWriteOncePod" in (await events(cluster, "FailedMount"))["second"]
    await cluster.delete("pod/only")
    await cluster.wait("pod/second", timeout=300)


@ONE_NODE
async def test_bandwidth_annotations_limit_each_direction(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    limits = {
        "free": {},
        "sends": {"kubernetes.io/egress-bandwidth": "400k"},
        "receives": {"qos.projectcalico.org/ingressBandwidth": "400k"},
        "invalid": {"kubernetes.io/ingress-bandwidth": "5"},
        "other": {"qos.projectcalico.org/ingressMaxConnections": "5"},
    }
    await cluster.apply([pod(name, annotations=limits[name]) for name in limits])
    ips = {}
    for name in ("free", "sends", "receives"):
        ips[name] = (await cluster.wait(f"pod/{name}"))["status"]["podIP"]
        await cluster.exec(name, "sh", "-c", "head -c 400000 /dev/zero >/usr/share/nginx/html/a")

    async def seconds(client: str, server: str) -> float:
        words = ("curl", "-fso", "/dev/null", "-w", "%{time_total}", f"http://{ips[server]}/a")
        return float((await cluster.exec(client, *words)).stdout)

    # 8 s at that rate, less the burst.
    assert 6 < await seconds("free", "sends") < 12
    assert 6 < await seconds("receives", "free") < 12
    assert await seconds("sends", "receives") < 1
    failures = await events(cluster, "FailedCreatePodSandBox")
    assert "between 1k and 1P" in failures["invalid"]
    assert "ingressMaxConnections is not emulated" in failures["other"]
    assert "qdisc" not in await causes(cluster)


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_a_services_annotation_limits_its_sources(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply([pod("web"), idle("client")])
    await cluster.wait("pod/web")
    client = (await cluster.wait("pod/client"))["status"]["podIP"]
    for ranges, is_served in (("203.0.113.0/24", False), (f"203.0.113.0/24, {client}/32", True)):
        notes = {"service.beta.kubernetes.io/load-balancer-source-ranges": ranges}
        await cluster.apply(service("web", annotations=notes, type="LoadBalancer"))
        await asyncio.sleep(5)
        ip = (await cluster.get("service/web"))["status"]["loadBalancer"]["ingress"][0]["ip"]
        result = await cluster.exec("client", "curl", "-sm", "2", f"http://{ip}")
        assert ("nginx" in result.stdout) == is_served
        if not is_served:
            assert "203.0.113.0/24" in str(await cluster.trace("client", f"{ip}:80"))


@ONE_NODE
async def test_limits_and_profiles_stop_no_built_in_program(podwire_cluster: Cluster) -> None:
    profile = {"type": "Localhost", "localhostProfile": "missing"}
    container = {
        "resources": {"limits": {"cpu": "1m", "memory": "1Mi", "ephemeral-storage": "1"}},
        "securityContext": {"seccompProfile": profile, "appArmorProfile": profile},
    }
    await podwire_cluster.apply(pod("redis", image="redis", container=container))
    await podwire_cluster.wait("pod/redis")
    await asyncio.sleep(300)
    assert (await podwire_cluster.exec("redis", "redis-cli", "ping")).stdout.strip() == "PONG"
    (status,) = (await podwire_cluster.get("pod/redis"))["status"]["containerStatuses"]
    assert status["restartCount"] == 0


@ONE_NODE
async def test_limits_stop_no_served_code(podwire_cluster: Cluster) -> None:
    cluster, limits = podwire_cluster, {"cpu": "1m", "memory": "1Mi"}
    spec = {"limits": [{"type": "Container", "default": limits}]}
    await cluster.apply(
        {"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "tiny"}, "spec": spec}
    )
    await cluster.apply(idle("client"))
    await cluster.wait("pod/client")
    async with cluster.serve(says("shop"), name="shop", port=80):
        await asyncio.sleep(300)
        pods = (await cluster._api.client.list(PODS, "default")).items
        (served,) = [each for each in pods if each["metadata"]["name"].startswith("shop")]
        assert served["spec"]["containers"][0]["resources"]["limits"] == limits
        response = await cluster.exec("client", "curl", "-s", served["status"]["podIP"])
        assert response.stdout.startswith("shop")


@pytest.mark.parametrize("backend", ["wireguard", "ipsec"])
@pytest.mark.thorough("ipsec")
@cluster_of("flannel", nodes=1, dns=False)
async def test_flanneld_fails_with_an_encrypted_backend(
    podwire_cluster: Cluster, backend: str
) -> None:
    cluster, network = podwire_cluster, ("kube-flannel", "kube-flannel-cfg", "net-conf.json")
    await replace(cluster, *network, '"vxlan"', f'"{backend}"')
    await edit_pods(cluster, "kube-flannel", "kube-flannel-ds", priorityClassName=None)
    await asyncio.sleep(150)
    assert f"{backend} is not emulated, so traffic would be unencrypted" in await causes(cluster)
    await replace(cluster, *network, f'"{backend}"', '"vxlan"')
    await asyncio.sleep(400)
    assert await causes(cluster) == ""


@pytest.mark.parametrize(
    ("name", "container", "variable"),
    [
        pytest.param(
            *("calico-node", "calico-node", "FELIX_WIREGUARDENABLED"),
            marks=cluster_of("calico", nodes=1, dns=False),
        ),
        pytest.param(
            *("weave-net", "weave", "WEAVE_PASSWORD"), marks=cluster_of("weave", nodes=1, dns=False)
        ),
    ],
)
async def test_a_daemon_fails_with_a_variable_for_encryption(
    podwire_cluster: Cluster, name: str, container: str, variable: str
) -> None:
    edited = {"name": container, "env": [{"name": variable, "value": "true"}]}
    await edit_pods(podwire_cluster, "kube-system", name, containers=[edited])
    await asyncio.sleep(150)
    assert f"cannot apply the variable {variable}" in await causes(podwire_cluster)


@pytest.mark.podwire({"network": "calico"}, time="virtual", nodes=1, dns=False)
async def test_calicoctl_cannot_switch_wireguard_on(podwire_cluster: Cluster) -> None:
    patch = json.dumps({"spec": {"wireguardEnabled": True}})
    words = ("calicoctl", "patch", "felixconfiguration", "default", "-p", patch)
    assert "WireGuard is not emulated" in (await podwire_cluster.exec("node-0", *words)).stderr
