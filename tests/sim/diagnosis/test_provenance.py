"""A change of kernel state is named only if it loses a packet, and its remedy works."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.sim.diagnosis.test_datapath import Fault, apply_remedy, check
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster

IN_SERVER = "ip netns exec {w1_netns} "
FAULTS = (
    Fault(
        "own-address",
        "node-1",
        IN_SERVER + "ip addr flush dev eth0",
        ("w1 has lost", "{w1}"),
        source="w1",
        target="{client}",
    ),
    Fault("pod-rule", "node-1", IN_SERVER + "ip rule add from {w1} blackhole", ("w1", "ip rule")),
    Fault(
        "pod-arp",
        "node-1",
        IN_SERVER + "sysctl -w net.ipv4.conf.eth0.arp_ignore=8; ip neigh flush dev cni0",
        ("arp_ignore is 8 on pod w1",),
    ),
    Fault(
        "no-ports",
        "node-0",
        "sysctl -w net.ipv4.ip_local_reserved_ports=32768-60999",
        ("ip_local_reserved_ports is 32768-60999 on node-0",),
        source="node-0",
        is_found=True,
    ),
    Fault("veth-mtu", "node-1", "ip link set {veth} mtu 1000", ("{veth} has MTU 1000",)),
    Fault("untracked", "node-0", "iptables -t raw -I PREROUTING -j NOTRACK", ("node-0", "NOTRACK")),
    Fault(
        "other-vni",
        "node-1",
        "ip link del flannel.1; ip link add flannel.1 type vxlan id 7 dstport 8472 dev eth0",
        ("node-1's flannel.1 uses VNI 7 on UDP 8472 instead of VNI 1",),
        is_found=True,
    ),
    Fault("no-veth", "node-1", "ip link del {veth}", ("node-1 has lost {veth}", "w1")),
)
BY_PROTOCOL = "-A INPUT -p udp -j DROP; iptables -A INPUT -p tcp --dport 22 -j DROP"
FIREWALL = (
    "iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT;"
    "iptables -A INPUT -p icmp -j ACCEPT; iptables {}"
)


def policy(app: str) -> dict[str, object]:
    ingress = [{"from": [{"podSelector": {"matchLabels": {"app": app}}}]}]
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": "web"},
        "spec": {"podSelector": {"matchLabels": {"app": "web"}}, "ingress": ingress},
    }


@pytest.mark.podwire(time="virtual", dns=False, nodes=2)
async def test_changes_in_pods_and_of_rules(podwire_cluster: Cluster) -> None:
    await check(podwire_cluster, FAULTS)


@pytest.mark.podwire(time="virtual", dns=False, nodes=2)
async def test_default_deny_firewalls_get_narrow_rules(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    for end in (BY_PROTOCOL, "-A INPUT -j DROP", "-P INPUT DROP"):
        for node in cluster.nodes:
            await sh(cluster, node, "iptables -F INPUT; " + FIREWALL.format(end))
            await sh(cluster, node, "iptables -I INPUT -p tcp --dport 10250 -j ACCEPT")
        remedy = (await cluster.trace("client", "w1:80")).remedy
        assert remedy.count("-p udp --dport 8472 -j ACCEPT") == remedy.count("iptables") == 2
        await apply_remedy(cluster, remedy)
        assert (await cluster.trace("client", "w1:80")).delivered
        assert not (await cluster.trace("node-0", "node-1:22")).delivered


@pytest.mark.podwire(time="virtual", dns=False, nodes=2, network="calico")
async def test_foreign_state_is_blamed_only_for_what_policies_allow(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    other = pod("other", "node-0", image="busybox", command=["sleep", "9999"])
    await cluster.apply([other, policy("client")])
    await cluster.wait("pod/other")
    await sh(cluster, "node-0", "ip route add blackhole 192.0.2.0/24; ip link set eth0 mtu 9000")
    await asyncio.sleep(5)
    assert await cluster.diagnose() == []

    await sh(cluster, "node-0", "iptables -t nat -I POSTROUTING -p tcp -j MASQUERADE")
    assert "MASQUERADE" not in (await cluster.trace("other", "w1:80")).cause
    assert "MASQUERADE" not in (await cluster.trace("client", "node-1:81")).cause
    trace = await cluster.trace("client", "w1:80")
    assert all(map(trace.cause.count, ("node-0", "POSTROUTING", "-j MASQUERADE"))), trace.text
    await apply_remedy(cluster, trace.remedy)
    assert (await cluster.trace("client", "w1:80")).delivered

    names = (await sh(cluster, "node-1", "ipset list -n")).split()
    await sh(cluster, "node-1", f"ipset flush {next(e for e in names if e.startswith('cali40s'))}")
    trace = await cluster.trace("client", "w1:80")
    assert "node-1's ipset cali40s" in trace.cause, trace.text
    await apply_remedy(cluster, trace.remedy)
    assert (await cluster.trace("client", "w1:80")).delivered
    assert not (await cluster.trace("other", "w1:80")).delivered


@pytest.mark.podwire(time="virtual", file=Path(__file__).with_name("flannel-policies.yaml"))
async def test_flushed_policy_rules_and_a_failing_probe(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    probe = {"httpGet": {"port": 80}, "periodSeconds": 1}
    await cluster.apply(
        [pod("ready", "node-1", container={"readinessProbe": probe}), service("ready")]
    )
    await cluster.apply(policy("client"))
    await cluster.wait("service/ready", "served")
    for script, target, fact in (
        ("iptables -I OUTPUT -o cni0 -p tcp -j DROP", "ready:80", "filter OUTPUT rule 1"),
        ("iptables -F", "w1:80", "node-1's table filter lacks flanneld's rules"),
    ):
        await sh(cluster, "node-1", script)
        await asyncio.sleep(70)  # of virtual time, in which the daemons restore what they can
        trace = await cluster.trace("client", target)
        assert fact in trace.cause, trace.text
        await apply_remedy(cluster, trace.remedy)
        await asyncio.sleep(10)
        assert (await cluster.trace("client", target)).delivered
