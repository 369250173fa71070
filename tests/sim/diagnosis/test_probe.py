"""``trace`` probes as the client would."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

from podwire import Cluster, run
from podwire.emulator.base.errors import UsageError
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from pathlib import Path

    from podwire import Trace


async def healthy(cluster: Cluster, source: str, target: str, **options: Any) -> Trace:
    trace = await cluster.trace(source, target, **options)
    assert (trace.delivered, trace.cause, trace.remedy) == (True, "", ""), trace.text
    return trace


async def failing(cluster: Cluster, source: str, target: str, **options: Any) -> Trace:
    trace = await cluster.trace(source, target, **options)
    assert not trace.delivered, trace.text
    assert trace.cause, trace.text
    return trace


def deployment(name: str, replicas: int) -> dict[str, Any]:
    labels = {"app": name}
    template = {
        "metadata": {"labels": labels},
        "spec": {"containers": [{"name": "main", "image": "nginx"}]},
    }
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}


@pytest.mark.podwire(time="virtual")
async def test_targets_names_and_endpoints(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    alias = {"type": "ExternalName", "externalName": "web.default.svc.cluster.local"}
    for each in (
        deployment("many", 5),
        service("many"),
        service("headless", "many", clusterIP="None"),
        {**service("alias"), "spec": alias},
    ):
        await cluster.apply(each)
    await set_scene(cluster)
    await cluster.wait("deployment/many")
    await cluster.wait("service/many", "served")

    targets = ("web:80", "many:80", "headless:80", "alias:80", "deployment/many:80", "w1", "node-2")
    # Concurrently, so that one trace would take the steps of another.
    for source in ("client", "node-2"):
        traces = await asyncio.gather(*(healthy(cluster, source, each) for each in targets))
        assert [("5 of 5 endpoints" in each.text) for each in traces[:5]] == [0, 1, 1, 0, 1]
        assert all(len(each.hops) > 1 for each in traces[:6])
    assert "HTTP 200" in (await healthy(cluster, "deployment/many", "http://web")).reason
    assert "HTTP 404" in (await healthy(cluster, "client", "http://many/none")).reason
    with pytest.raises(UsageError, match="'wbe' is not an address"):
        await cluster.trace("client", "wbe:80")

    # TLS to a plain port
    plain = await failing(cluster, "client", "https://web:80")
    assert "TLS" in plain.reason
    assert "http://web" in plain.remedy

    await sh(cluster, "client", "echo 10.3.255.1 web >> /etc/hosts")
    assert "10.3.255.1" in (await failing(cluster, "client", "web:80")).text
    await sh(cluster, "client", "echo nameserver 10.3.0.53 > /etc/resolv.conf")
    assert "does not resolve" in (await failing(cluster, "client", "many:80")).reason

    await cluster.apply(pod("other", "node-2", image="redis", app="many"))
    await cluster.wait("pod/other")
    await cluster.wait("service/many", "served")
    assert "5 of 6 endpoints" in (await failing(cluster, "node-0", "many:80")).text

    await sh(cluster, "node-1", "iptables -I FORWARD -p udp --dport 9 -j DROP")
    await failing(cluster, "client", "w1:9", udp=True)


@pytest.mark.podwire(time="virtual")
async def test_packet_loss_latency_mtu_black_hole_and_the_matrix(podwire_cluster: Cluster) -> None:
    cluster, clock = podwire_cluster, asyncio.get_running_loop().time
    await set_scene(cluster)

    await healthy(cluster, "client", "web:80")

    # Packet loss
    async with cluster.impair("node-0", "node-1", loss=30):
        for target in ("web:80", "web:80", "w1"):
            lossy = await cluster.trace("client", target)
            assert lossy.delivered, lossy.text
            assert "probes lost" in lossy.text
            assert lossy.cause
    # Latency
    async with cluster.impair("node-0", "node-1", delay=0.7):
        slow = await cluster.trace("client", "web:80")
        assert slow.delivered, slow.text
        assert "1.4 s" in slow.cause
    async with cluster.cut("node-0", "node-1"):
        began = clock()
        await failing(cluster, "client", "w1:80")
        assert clock() - began < 2

    assert (await cluster.trace_matrix()).ok
    async with cluster.cut("node-0", "node-1"):
        pods, nodes = await cluster.trace_matrix(), await cluster.trace_matrix(nodes=True)
    assert pods.targets == ("service/kubernetes:443", "service/web:80", "pod/client", "pod/w1:80")
    assert [*pods.results["w1"].values()] == ["ok", "ok", "timeout", "ok"]
    assert str(pods).splitlines()[1].split() == ["client", "✓", "✗", "✓", "✗"]
    assert [each == "ok" for each in nodes.results["node-0"].values()] == [True, False, True]

    # An MTU black hole
    await sh(cluster, "node-1", "iptables -I OUTPUT -p icmp -j DROP")
    await sh(cluster, "node-1", "ip link set flannel.1 mtu 1300")
    assert "1450 bytes" in (await failing(cluster, "client", "web:80")).reason
    await sh(cluster, "node-1", "iptables -D OUTPUT -p icmp -j DROP")
    await healthy(cluster, "client", "web:80")


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_ingress(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    paths = [
        {
            "path": path,
            "pathType": "Prefix",
            "backend": {"service": {"name": "web", "port": {"number": port}}},
        }
        for path, port in (("/", 80), ("/api", 81))
    ]
    await cluster.apply(
        {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "Ingress",
            "metadata": {"name": "shop"},
            "spec": {"rules": [{"host": "shop.test", "http": {"paths": paths}}]},
        }
    )
    async with asyncio.timeout(120):
        while not (await cluster.trace("client", "http://shop.test")).delivered:
            await asyncio.sleep(2)
    assert "HTTP 503" in (await failing(cluster, "client", "ingress/shop")).reason
    assert "certificate" in (await failing(cluster, "client", "https://shop.test")).cause
    await healthy(cluster, "client", "https://shop.test", insecure=True)


@pytest.mark.thorough("era*", "nodes*", "dns*", "*weave", "*calico", "*gossip")
@pytest.mark.parametrize(
    "settings",
    [
        "network: calico",
        "network: weave",
        "network: gossip",
        "kubeProxy: {mode: nftables}",
        "era: '2018'",
        "era: '2017'",
        "dns: false",
        "nodes: 10",
    ],
)
def test_a_healthy_cluster_has_no_cause(settings: str, tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(f"{settings}\n" + ("" if "nodes" in settings else "nodes: 2\n"))

    async def main() -> None:
        async with Cluster(file, time="virtual") as cluster:
            await set_scene(cluster)
            for source, target in (("client", "http://web"), ("node-0", "web:80")):
                trace = await healthy(cluster, source, target)
                assert "w1" in [hop.pod for hop in trace.hops]
            await healthy(cluster, "client", "w1")

    run(main, time="virtual")
