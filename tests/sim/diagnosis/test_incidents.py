"""``trace`` and ``diagnose`` name the faults of docs/incidents.md, until they are repaired."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import sh

if TYPE_CHECKING:
    from podwire import Cluster

WEB = "10.3.0.80"
HEALTH = "172.17.4.202:10256"
MASQUERADE = "-p tcp --dport 10256 -j MASQUERADE"


async def named(cluster: Cluster, source: str, target: str, *facts: str) -> None:
    """Check that both commands name a fault."""
    trace = await cluster.trace(source, target)
    findings = await cluster.diagnose()
    assert findings, trace.text
    for cause in (trace.cause, findings[0].cause):
        assert all(fact in cause for fact in facts), (cause, trace.text)


async def healthy(cluster: Cluster, source: str, target: str) -> None:
    trace = await cluster.trace(source, target)
    assert (trace.delivered, trace.cause) == (True, ""), trace.text
    assert await cluster.diagnose() == []


@pytest.mark.podwire(time="virtual")
async def test_incidents(podwire_cluster: Cluster) -> None:
    cluster, admin = podwire_cluster, {"capabilities": {"add": ["NET_ADMIN"]}}
    server = ["nc", "-lk", "81"]
    for each in (
        pod(
            "client",
            "node-0",
            image="nicolaka/netshoot",
            command=server,
            container={"securityContext": admin},
        ),
        pod("w1", "node-1", app="web"),
        service("web", clusterIP=WEB),
    ):
        await cluster.apply(each)
    await cluster.wait("pod/client")
    await cluster.wait("service/web", "served")
    await sh(cluster, "w1", "dd if=/dev/zero of=/usr/share/nginx/html/big bs=1000 count=100")
    await asyncio.sleep(10)
    for check in (kernel_bugs, source_ports, mtus, addresses, pod_firewall):
        await check(cluster)

    tuned = pod("tuned", "node-0")
    tuned["spec"]["securityContext"] = {"sysctls": [{"name": "net.core.somaxconn", "value": "9"}]}
    await cluster.apply(tuned)
    await asyncio.sleep(10)
    await named(cluster, "client", "tuned:80", "rejected by the kubelet", "net.core.somaxconn")


async def kernel_bugs(cluster: Cluster) -> None:
    async with cluster.incident("dns-race", "node-1"):
        assert await cluster.diagnose() == []
        await named(cluster, "w1", "web:80", "node-1", "parallel DNS queries", "insert_failed")
    async with cluster.incident("vxlan-checksum", "node-0"):
        await named(cluster, "node-0", f"{WEB}:80", "node-0", "checksum offload on flannel.1")
        await sh(cluster, "node-0", "ethtool -K flannel.1 tx-checksum-ip-generic off")
        await healthy(cluster, "node-0", f"{WEB}:80")
    async with cluster.incident("invalid-reset", "node-0"):
        await healthy(cluster, "client", f"http://{WEB}/big")
        await named(cluster, "node-0", f"http://{WEB}/big", "node-0", "out-of-window", "RST")
        await sh(cluster, "node-0", "iptables -I INPUT -m conntrack --ctstate INVALID -j DROP")
        await healthy(cluster, "node-0", f"http://{WEB}/big")


async def source_ports(cluster: Cluster) -> None:
    await sh(cluster, "node-0", f"iptables -t nat -I POSTROUTING {MASQUERADE} --to-ports 1100")
    await sh(cluster, "client", f"curl -s http://{HEALTH}/healthz")
    await named(cluster, "client", HEALTH, "node-0 has no free source port", HEALTH)
    await sh(cluster, "node-0", f"iptables -t nat -R POSTROUTING 1 {MASQUERADE}")
    async with cluster.incident("snat-race", "node-0"):
        await named(cluster, "client", HEALTH, "node-0", "race for the same source port")
        await sh(cluster, "node-0", f"iptables -t nat -R POSTROUTING 1 {MASQUERADE} --random-fully")
        await healthy(cluster, "client", HEALTH)


async def mtus(cluster: Cluster) -> None:
    await sh(cluster, "node-0", "ip link set eth0 mtu 1400")
    await named(cluster, "client", f"{WEB}:80", "node-0's eth0", "over 1400 bytes")
    await sh(cluster, "node-0", "ip link set eth0 mtu 1500")


async def addresses(cluster: Cluster) -> None:
    for node in ("node-0", "node-1"):
        await sh(cluster, node, "ip addr add 172.17.4.240/22 dev eth0")
    await named(cluster, "client", "172.17.4.240", "node-0 and node-1", "same address")
    await sh(cluster, "node-1", "ip addr del 172.17.4.240/22 dev eth0")

    await sh(cluster, "node-0", "ip addr add 192.0.2.1/32 dev eth0")
    strict = "sysctl -w net.ipv4.conf.all.rp_filter=1"
    await sh(cluster, "node-1", f"ip route add 192.0.2.1 dev cni0; {strict}")
    await sh(cluster, "node-0", "ping -c 1 -W 0.3 -I 192.0.2.1 node-1 || true")
    await named(cluster, "node-1", "192.0.2.1", "node-1", "'192.0.2.1/32 dev cni0'")
    await sh(cluster, "node-1", "ip route replace 192.0.2.1 dev eth0")
    await healthy(cluster, "node-1", "192.0.2.1")


async def pod_firewall(cluster: Cluster) -> None:
    await sh(cluster, "client", "iptables -A INPUT -p tcp --dport 81 -j DROP")
    await named(cluster, "w1", "client:81", "Pod client's", "firewall drops", "--dport 81")
    await sh(cluster, "client", "iptables -F; iptables -A INPUT -s 192.0.2.0/24 -j DROP")
    await healthy(cluster, "client", f"{WEB}:80")
