"""Faults after the handshake, foreign translations, lost addresses, and harmless changes."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from tests.sim.diagnosis.test_datapath import Fault, check, names_in
from tests.support.builders import service
from tests.support.cluster.diagnosis import evidence_of, set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster

FAULTS = (
    Fault(
        "no-established-rule",
        "node-1",
        "iptables -I FORWARD -p tcp -d {w1} ! --syn -j DROP",
        ("node-1's firewall drops", "FORWARD"),
    ),
    Fault(
        "data-of-the-server",
        "node-1",
        "iptables -I FORWARD -p tcp -s {w1} --tcp-flags PSH PSH -j DROP",
        ("node-1's firewall drops", "PSH"),
        target="http://{web}/",
        is_found=True,
    ),
    Fault(
        "probability",
        "node-1",
        "iptables -I FORWARD -d {w1} -m statistic --mode random --probability 0.9999 -j DROP",
        ("sometimes drops", "--probability 0.9999 "),
    ),
    Fault(
        "ttl",
        "node-0",
        "sysctl -w net.ipv4.ip_default_ttl=1",
        ("ip_default_ttl is 1 on node-0", "node-1"),
        source="node-0",
    ),
    Fault(
        "lost-arp",
        "node-1",
        "tc qdisc add dev {veth} root netem loss 100%; ip neigh flush dev cni0",
        ("qdisc", "{veth}", "loses all"),
    ),
    Fault(
        "node-address",
        "node-1",
        "ip addr flush dev eth0",
        ("node-1's eth0 has lost its address 172.17.4.202",),
        "never",
        is_found=True,
    ),
)


@pytest.mark.podwire(time="virtual", dns=False, nodes=2)
async def test_rules_and_addresses(podwire_cluster: Cluster) -> None:
    await check(podwire_cluster, FAULTS)


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_harmless_changes_and_faults_in_pods(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    names = await names_in(cluster)

    async def in_pod(name: str, node: str, line: str) -> None:
        evidence = await evidence_of(cluster)
        netns = evidence.owners[names[name]].namespace["name"]
        await sh(cluster, node, f"ip netns exec {netns} {line}")

    async def cause(target: str, *, udp: bool = False) -> str:
        trace = await cluster.trace("client", target, udp=udp)
        assert trace.delivered == (not trace.cause), trace.text
        return trace.cause

    async def findings() -> str:
        return " ".join(each.cause for each in await cluster.diagnose())

    await sh(cluster, "node-0", "tc qdisc add dev eth0 root tbf rate 1gbit burst 128k latency 50ms")
    await sh(cluster, "node-1", "tc qdisc add dev eth0 root netem delay 1ms")
    await sh(cluster, "node-0", f"ip route add {names['w1']}/32 via 172.17.4.202")
    redirect = "iptables -t nat -A PREROUTING -p tcp --dport 8080 -j REDIRECT --to-ports 80"
    await in_pod("w1", "node-1", redirect)
    await cluster.apply(service("mesh", "web", ports=[{"port": 8080}]))
    await cluster.wait("service/mesh", "served")
    assert (await cause("mesh:8080"), await findings()) == ("", "")
    await sh(cluster, "node-0", f"ip route del {names['w1']}/32")

    assert "127.0.0.1 is the client itself" in await cause("localhost:80")

    assert await cause("10.3.0.10:53", udp=True) == ""
    await in_pod("client", "node-0", "iptables -A INPUT -p udp --sport 53 -j DROP")
    assert "firewall drops the UDP reply" in await cause("10.3.0.10:53", udp=True)
    await in_pod("client", "node-0", "iptables -F INPUT")

    async with cluster.cut("node-1", "node-0", one_way=True):
        assert "no packet passes from node-1 to node-0" in await findings()
    await asyncio.sleep(10)

    # The client stops at the lookup, so the fault of the DNS pod comes first.
    evidence = await evidence_of(cluster)
    servers = [
        ip for ip, p in evidence.pods_by_address.items() if "coredns" in p["metadata"]["name"]
    ]
    owners = [evidence.owners[ip] for ip in (*servers, names["w1"])]
    for line in ("add dev eth0 root netem loss 100%", "del dev eth0 root"):
        for node, namespace in owners:
            await sh(cluster, node, f"ip netns exec {namespace['name']} tc qdisc {line}")
        if line.startswith("add"):
            assert "coredns" in await cause("web:80")

    # A stopped daemon is not the cause while its routes work.
    async with cluster.crash("node-1/flanneld"):
        await in_pod("w1", "node-1", "ip link set eth0 down")
        assert "w1's device eth0 is down" in await cause("w1:80")
        await in_pod("w1", "node-1", "ip link set eth0 up")
        assert "w1 has no default route" in await findings()
        await in_pod("w1", "node-1", "ip addr flush dev eth0")
        assert "w1 has lost its address" in await cause("w1:80")
        assert "w1 has lost its address" in await findings()


@pytest.mark.podwire(time="virtual", network="calico", dns=False, nodes=2)
async def test_a_source_rule_and_a_missing_route_back(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    server = (await cluster.get("pod/w1"))["status"]["podIP"]
    rule = f"from {server} lookup 7"
    await sh(cluster, "node-1", f"ip route add unreachable default table 7; ip rule add {rule}")
    assert [rule in each.cause for each in await cluster.diagnose()] == [True]
    await sh(cluster, "node-1", f"ip rule del {rule}; systemctl stop bird")
    await sh(cluster, "node-1", "ip route flush dev tunl0")
    trace = await cluster.trace("client", f"{server}:80")
    assert "node-1 has no route back: node-1's bird" in trace.cause, trace.text


@pytest.mark.podwire(time="virtual", network="calico", dns=False, nodes=2)
async def test_a_forged_source_is_dropped_before_a_service_is_translated(
    podwire_cluster: Cluster,
) -> None:
    forging = "ip netns exec {w1_netns} iptables -t nat -I POSTROUTING -j SNAT --to 192.0.2.7"
    facts = ("w1 changes the source to 192.0.2.7", "node-1's rules or policies drop")
    await check(podwire_cluster, [Fault("snat", "node-1", forging, facts, source="w1")])


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_the_same_mistake_on_two_nodes_is_one_finding(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    for node in cluster.nodes:
        await sh(cluster, node, "ip route del default")

    (finding,) = await cluster.diagnose()

    assert finding.cause.startswith("node-0 has no default route")
    assert "node-1 has no default route." in finding.effects
