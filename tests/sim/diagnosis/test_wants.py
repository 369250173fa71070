"""The differences that ``inspect`` finds between what daemons want and what kernels have."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.cluster.diagnosis import evidence_of, set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster


async def state_of(cluster: Cluster, node: str) -> Any:
    return (await evidence_of(cluster)).nodes[node]


async def assert_healthy(cluster: Cluster) -> None:
    for state in (await evidence_of(cluster)).nodes.values():
        assert state["mismatches"] == []
        assert [each for each in state["sessions"] if not each["up"]] == []


async def assert_found_and_repaired(cluster: Cluster, node: str, fault: str, **facts: str) -> None:
    await sh(cluster, node, fault)
    found = (await state_of(cluster, node))["mismatches"]
    matching = [each for each in found if facts.items() <= each.items()]
    assert matching, (fault, found)
    await sh(cluster, node, matching[0]["repair"])
    await asyncio.sleep(2)  # virtual time in which a daemon restarts
    await assert_healthy(cluster)
    await sh(cluster, "client", "curl -sS -m 10 web")


async def pod_ip(cluster: Cluster, name: str) -> str:
    return str((await evidence_of(cluster)).get("Pod", name, "default")["status"]["podIP"])


@pytest.mark.podwire(time="virtual", nodes=2)
async def test_each_fault_of_flannel_is_a_mismatch_with_a_repair(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await assert_healthy(cluster)
    w1, far = await pod_ip(cluster, "w1"), await state_of(cluster, "node-1")
    (subnet,), devices = far["subnets"], far["namespaces"][0]["devices"]
    tunnel = {"kind": "vxlan", "device": "flannel.1", "port": 8472, "peers": ["node-0"]}
    assert far["tunnels"] == [tunnel]
    mac = next(each["mac"] for each in devices if each["name"] == "flannel.1")
    veth = next(each["name"] for each in reversed(devices) if each["master"] == "cni0")
    vtep, fdb = subnet.partition("/")[0], f"{mac} dev flannel.1 dst"
    faults: list[tuple[int, str, dict[str, str]]] = [
        (0, "iptables -t nat -F KUBE-SERVICES", {"daemon": "kube-proxy", "subject": "nat"}),
        (0, "iptables -F FLANNEL-FWD", {"daemon": "flanneld", "kind": "rules"}),
        (1, "sysctl -w net.ipv4.ip_forward=0", {"kind": "sysctl", "found": "0"}),
        (1, "sysctl -w net.bridge.bridge-nf-call-iptables=0", {"kind": "sysctl"}),
        (1, f"brctl hairpin cni0 {veth} off", {"aspect": "hairpin", "pod": w1}),
        (1, f"ip link set {veth} nomaster", {"aspect": "master", "pod": w1}),
        (0, f"ip route del {subnet}", {"subject": subnet, "peer": "node-1", "found": ""}),
        (0, f"ip route replace {subnet} dev eth0", {"found": f"{subnet} dev eth0"}),
        (0, f"ip route add {vtep}/25 via 172.17.4.1", {"kind": "shadow", "peer": "node-1"}),
        (0, f"ip route add blackhole {w1}", {"kind": "shadow", "found": f"blackhole {w1}/32"}),
        (0, f"ip rule add to {w1} prohibit", {"kind": "shadow", "subject": subnet}),
        (
            0,
            "ip route add default via 172.17.4.1 table 7; ip rule add lookup 7",
            {"kind": "shadow"},
        ),
        (0, f"ip neigh del {vtep} dev flannel.1", {"kind": "neighbour", "wanted": mac}),
        (0, f"bridge fdb del {fdb} 172.17.4.202", {"kind": "fdb", "found": ""}),
        (0, f"bridge fdb replace {fdb} 10.0.2.15", {"kind": "fdb", "found": "10.0.2.15"}),
        (1, "ip link set flannel.1 mtu 1300", {"aspect": "mtu", "found": "1300"}),
        (1, "ip link set flannel.1 address 02:00:00:00:00:99", {"aspect": "mac", "wanted": mac}),
        (1, "ip link set flannel.1 down", {"subject": "flannel.1", "aspect": "down"}),
        (1, "ip addr flush dev flannel.1", {"kind": "address"}),
        (0, "systemctl stop flanneld; ip link del flannel.1", {"aspect": "missing"}),
        (1, "ip link del cni0", {"subject": "cni0", "aspect": "missing"}),
        (1, "ip addr flush dev cni0", {"subject": "cni0", "kind": "address"}),
    ]
    for node, fault, facts in faults:
        await assert_found_and_repaired(cluster, f"node-{node}", fault, **facts)
