"""Clients, zones and the topology's events through ``podwire.Cluster``, in virtual time."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import json
import re
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.net import events
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.slow

ZONES = {"count": 2, "delay": "10ms"}
WEB = """
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - {name: web, image: "registry.k8s.io/e2e-test-images/agnhost:2.53", args: [serve-hostname]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: NodePort
  trafficDistribution: PreferSameZone
  selector: {app: web}
  ports: [{port: 9376, nodePort: 30080}]
"""
CALLER = """
apiVersion: v1
kind: Pod
metadata: {name: caller}
spec:
  nodeName: node-0
  containers: [{name: caller, image: nicolaka/netshoot, command: [sleep, "9999"]}]
"""


async def round_trip_ms(cluster: Cluster, source: str, target: str) -> float:
    """The shortest of three; the first includes ARP."""
    found = await cluster.exec(source, "ping", "-c", "3", target)
    return float(re.findall(r"= ([\d.]+)/", found.stdout)[0])


async def fetch(cluster: Cluster, source: str, address: str) -> str:
    return (await cluster.exec(source, "curl", "-s", "-m", "2", address)).stdout


@pytest.mark.podwire(time="virtual", nodes=3, clients=1, zones=ZONES, dns=False, rbac=True)
async def test_the_delay_between_zones_is_no_fault(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster

    def about(ms: float) -> Any:
        return pytest.approx(ms, abs=2)

    assert await round_trip_ms(cluster, "node-0", "node-2") == about(0)
    assert await round_trip_ms(cluster, "client-0", "node-1") == about(0)
    async with cluster.impair("node-0", "node-1", delay=0.05):
        assert await round_trip_ms(cluster, "node-0", "node-1") == about(120)
    assert await round_trip_ms(cluster, "node-0", "node-1") == about(20)
    assert await round_trip_ms(cluster, "node-1", "node-2") == about(20)
    topology = await cluster.topology()
    assert (topology.faults, topology.delay_s("node-1", "node-0")) == ((), 0.01)


@pytest.mark.podwire(time="virtual", nodes=2, clients=1, zones=2, dns=False)
async def test_a_client_reaches_only_node_ports(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    assert (cluster.nodes, cluster.clients) == (("node-0", "node-1"), ("client-0",))
    await cluster.apply(WEB)
    await cluster.wait("daemonset/web")
    await asyncio.sleep(5)

    async def listed(kind: str) -> Any:
        found = await cluster.exec("client-0", "kubectl", "get", kind, "-o", "json")
        return json.loads(found.stdout)["items"]

    pods = {pod["spec"]["nodeName"]: pod for pod in await listed("pods")}
    assert [node["metadata"]["name"] for node in await listed("nodes")] == sorted(pods)
    for node, pod in pods.items():
        # Topology-aware routing keeps the connections in the zone.
        served = {await fetch(cluster, "client-0", f"{node}:30080") for _ in range(8)}
        assert served == {pod["metadata"]["name"]}
    service = await cluster.get("service/web")
    for ip in (service["spec"]["clusterIP"], pods["node-0"]["status"]["podIP"]):
        assert await fetch(cluster, "node-0", f"{ip}:9376")
        assert not await fetch(cluster, "client-0", f"{ip}:9376")
        assert "client-0 is outside the cluster" in str(await cluster.trace("client-0", ip))
    async with cluster.cut("client-0", "node-0"):
        assert not await fetch(cluster, "client-0", "node-0:30080")
        assert await fetch(cluster, "client-0", "node-1:30080")


@pytest.mark.podwire(time="virtual", nodes=1, clients=1, dns=False)
async def test_events_report_faults_and_states(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(WEB)
    await cluster.wait("daemonset/web")
    async with contextlib.aclosing(cluster.events()) as stream:
        seen = [await anext(stream)]

        async def until(wanted: type) -> Any:
            while not isinstance(event := await asyncio.wait_for(anext(stream), 120), wanted):
                seen.append(event)
            seen.append(event)
            return event

        async with cluster.poweroff("client-0"):
            assert await until(events.StateChanged) == events.StateChanged(
                "client-0", "powered-off"
            )
        assert (await until(events.StateChanged)).state == "starting"
        assert (await until(events.StateChanged)).state == "running"
        async with cluster.cut("daemonset/web", may_miss=True):
            ((old, _),) = (await cluster.topology()).faults[0].pods
            await cluster.delete(f"pod/{old.partition('/')[2]}")
            while [name for name, _ in (await until(events.FaultRetargeted)).fault.pods] in (
                [old],
                [],
            ):
                pass
        await until(events.FaultRemoved)
    assert isinstance(seen[0], events.Snapshot)
    assert functools.reduce(events.apply, seen, seen[0].topology) == await cluster.topology()


@pytest.mark.podwire(time="virtual", nodes=1, clients=1, dns=False)
async def test_a_fault_is_retargeted_only_when_its_pods_change(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await cluster.apply(WEB)
    await cluster.wait("daemonset/web")
    async with contextlib.aclosing(cluster.events()) as stream:
        await anext(stream)
        async with cluster.cut("client-0", "daemonset/web", may_miss=True):
            added = await anext(stream)
            assert isinstance(added, events.FaultAdded)
            assert (len(added.fault.pods), added.fault.unmatched) == (1, ())
            await cluster.exec("node-0", "kubectl", "delete", "daemonset/web")
            assert "no running pod matches daemonset/web" in str(await anext(stream))


async def check_faults_behind_nat(cluster: Cluster) -> None:
    on_one_node = WEB.replace(
        "      containers:",
        "      nodeSelector: {kubernetes.io/hostname: node-1}\n      containers:",
    )
    await cluster.apply(on_one_node.replace("NodePort", "LoadBalancer"))
    await cluster.apply(CALLER)
    await cluster.wait("daemonset/web")
    await cluster.wait("pod/caller")
    await asyncio.sleep(10)
    balancer = (await cluster.get("service/web"))["status"]["loadBalancer"]["ingress"][0]["ip"]
    node_ports = [
        f"{format_ip((await cluster.topology()).by_name[n].ip)}:30080" for n in cluster.nodes
    ]

    async def connect_ms(source: str, address: str) -> int:
        curl = ("curl", "-so", "/dev/null", "-m", "2", "-w", "%{time_connect}", address)
        return int(round(float((await cluster.exec(source, *curl)).stdout) * 1000, -2))

    for source, addresses in (("client-0", node_ports), ("caller", node_ports[:1])):
        for address in (f"{balancer}:9376", *addresses):
            assert await fetch(cluster, source, address)
            async with cluster.cut(source, "service/web"):
                assert not await fetch(cluster, source, address), address
                assert "has no route" not in str(await cluster.trace(source, address))
            for sides in ((source, "service/web"), ("service/web", source)):
                async with cluster.impair(*sides, delay=0.2, one_way=True, port=9376):
                    assert await connect_ms(source, address) == 200, (sides, address)
    async with cluster.impair("client-0,node-0", "service/web", delay=0.2):
        assert await connect_ms("client-0", node_ports[0]) == 400


@pytest.mark.podwire(time="virtual", nodes=2, clients=1, dns=False, network="flannel")
async def test_faults_apply_once_behind_nat_with_flannel(podwire_cluster: Cluster) -> None:
    await check_faults_behind_nat(podwire_cluster)


@pytest.mark.podwire(time="virtual", nodes=2, clients=1, dns=False, network="calico")
async def test_faults_apply_once_behind_nat_with_calico(podwire_cluster: Cluster) -> None:
    await check_faults_behind_nat(podwire_cluster)


@pytest.mark.podwire(time="virtual", nodes=2, clients=1, dns=False, network="weave")
async def test_faults_apply_once_behind_nat_with_weave(podwire_cluster: Cluster) -> None:
    await check_faults_behind_nat(podwire_cluster)
