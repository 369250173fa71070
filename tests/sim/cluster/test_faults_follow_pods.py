"""Faults on workloads, Services and selectors follow their pods; link MTUs; zones."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from tests.support.builders import SLEEP, pod, service

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from podwire import Cluster


def busybox(name: str, node: str, command: Sequence[str] = SLEEP, **labels: str) -> dict[str, Any]:
    return pod(
        name, node, image="busybox", command=command, labels=labels, terminationGracePeriodSeconds=0
    )


def workload(kind: str, name: str, node: str, command: Sequence[str] = SLEEP) -> dict[str, Any]:
    template = {"metadata": {"labels": {"app": name}}, "spec": busybox(name, node, command)["spec"]}
    spec = {"selector": {"matchLabels": {"app": name}}, "template": template}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


async def start(cluster: Cluster, manifest: dict[str, Any]) -> str:
    """Create a pod and return its address."""
    await cluster.apply(manifest)
    await cluster.wait(f"pod/{manifest['metadata']['name']}")
    return (await cluster.get(f"pod/{manifest['metadata']['name']}"))["status"]["podIP"]


async def pings(cluster: Cluster, source: str, address: str, *options: str) -> bool:
    done = await cluster.exec(source, "ping", "-c", "1", "-W", "1", *options, address)
    return done.exit_code == 0


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=3)
async def test_a_fault_follows_its_target(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    peer = await start(cluster, busybox("peer", "node-0"))
    await cluster.apply(workload("Deployment", "web", "node-1"))
    await cluster.wait("deployment/web")

    # The first packet of a new pod is delayed, although only its own node knows the pod yet.
    first = ["sh", "-c", f"ping -c 1 {peer}; sleep 86400"]
    async with cluster.impair("peer", "app=web", delay=0.25):
        await start(cluster, busybox("new", "node-2", first, app="web"))
        await asyncio.sleep(2)
        assert "time=50" in await cluster.logs("new")
        assert "default/peer ↔ app=web delays" in str(await cluster.trace("new", "peer"))

    await cluster.apply(service("web", "web"))
    async with cluster.cut("peer", "deploy/web"):
        await cluster.apply(workload("Deployment", "web", "node-2"))
        await cluster.wait("deployment/web")
        assert await pings(cluster, "new", peer), "it has the label, but another owner"
        await cluster.delete("pod/new")
        await cluster.wait("service/web", "served")
        await asyncio.sleep(5)
        assert "default/peer ↔ deploy/web is cut" in str(await cluster.trace("peer", "web:80"))

    # Labels, and the selector of a Service, change.
    await start(cluster, busybox("plain", "node-1"))
    async with cluster.cut("service/web", "peer"):
        for change, passes in (
            (busybox("plain", "node-1", app="web"), False),
            (service("web", "other"), True),
            (busybox("plain", "node-1", app="other"), False),
            (busybox("plain", "node-1", app="none"), True),
        ):
            await cluster.apply(change)
            await asyncio.sleep(1)
            assert await pings(cluster, "plain", peer) == passes

    # A pod returns on another node, and a node that restarts has the fault again.
    async with cluster.cut("plain", "peer"):
        await cluster.delete("pod/plain")
        await start(cluster, busybox("plain", "node-2"))
        assert not await pings(cluster, "plain", peer)
        async with cluster.crash("node-0"):
            pass
        await asyncio.sleep(30)
        peer = (await cluster.get("pod/peer"))["status"]["podIP"]
        assert not await pings(cluster, "plain", peer)
    assert await pings(cluster, "plain", peer)


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=3, network="calico")
async def test_pods_nodes_and_mtus(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await start(cluster, busybox("a", "node-0"))
    b, c = [await start(cluster, busybox(*each)) for each in (("b", "node-1"), ("c", "node-2"))]
    node_ip = (await cluster.get("pod/b"))["status"]["hostIP"]
    async with cluster.cut("a", "node-1"):
        assert [await pings(cluster, "a", each) for each in (node_ip, b, c)] == [False, False, True]
        assert await pings(cluster, "node-0", b)
    # By address, because a DNS pod may be on node-0.
    for far, passes in (("controlplane", False), ("node-0", True)):
        async with cluster.cut("a", far, one_way=True, may_miss=passes):
            assert (await cluster.trace("a", "service/kubernetes:443")).delivered == passes

    # IP in IP adds 20 bytes to the 28 of a ping.
    async with cluster.schedule([{"impair": ["node-0", "node-1"], "mtu": 1200}]):
        await asyncio.sleep(1)
        assert [await pings(cluster, "a", b, "-s", size) for size in ("1152", "1153")] == [
            True,
            False,
        ]
        shown = "node-0 ↔ node-1 drops packets larger than 1200 bytes (MTU)"
        assert [shown in str(await cluster.trace("a", each)) for each in "bc"] == [True, False]

    # An unrelated pod inherits the address.
    async with cluster.cut("a", "b", may_miss=True):
        await cluster.delete("pod/b")
        heir = busybox("heir", "node-1")
        heir["metadata"]["annotations"] = {"cni.projectcalico.org/ipAddrs": f'["{b}"]'}
        assert await start(cluster, heir) == b
        assert "is cut" not in str(await cluster.trace("a", b))
        await asyncio.sleep(2)  # Felix programs the new endpoint
        assert await pings(cluster, "a", b)

    async with cluster.crash("dns"):
        dns = await cluster.get("deployment/coredns", namespace="kube-system")
        dns["spec"]["template"]["metadata"]["annotations"] = {"restart": "1"}
        dns["metadata"] = {"name": "coredns"}
        await cluster.apply(dns, namespace="kube-system")
        await asyncio.sleep(60)
        await cluster.wait("deployment/coredns", namespace="kube-system")
        assert (
            await cluster.exec("a", "nslookup", "kubernetes.default.svc.cluster.local")
        ).exit_code
    assert not (
        await cluster.exec("a", "nslookup", "kubernetes.default.svc.cluster.local")
    ).exit_code


@pytest.mark.thorough("gossip")
@pytest.mark.slow
@pytest.mark.parametrize("network", ["weave", "gossip"])
def test_workloads_and_the_delay_between_zones(network: str, tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(
        "apiVersion: podwire.dev/v1alpha1\nkind: Cluster\nnodes: 2\nzones: {count: 2, delay: 10ms}"
    )

    async def scenario() -> None:
        async with podwire.Cluster(file, network=network, time="virtual", dns=False) as cluster:
            await start(cluster, busybox("peer", "node-0"))
            for kind in ("StatefulSet", "DaemonSet"):
                await cluster.apply(workload(kind, kind.lower(), "node-1"))
                await cluster.wait(f"{kind.lower()}/{kind.lower()}")

            async def round_trip_ms() -> int:
                address = (await cluster.get("pod/statefulset-0"))["status"]["podIP"]
                done = await cluster.exec("peer", "ping", "-c", "3", address)
                return round(float(re.findall(r"time=([\d.]+)", done.stdout)[-1]) / 10) * 10

            async with (
                cluster.impair("node-0", "node-1", delay=0.02),
                cluster.impair("node-0", "node-1", loss=1e-9, may_miss=True),
                cluster.impair("peer", "sts/statefulset", delay=0.1),
                cluster.cut("peer", "ds/daemonset", may_miss=True),
            ):
                await cluster.delete("pod/statefulset-0")
                await asyncio.sleep(10)
                assert await round_trip_ms() == 260
            assert await round_trip_ms() == 20

    podwire.run(scenario, time="virtual")
