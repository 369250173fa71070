"""The differences that ``inspect`` finds between what daemons want and what kernels have."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest

from podwire import Cluster
from podwire.diagnosis.core.output.report import checked
from podwire.diagnosis.gather import gather
from tests.support.cluster.diagnosis import evidence_of, set_scene, sh

if TYPE_CHECKING:
    from pathlib import Path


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


@pytest.mark.podwire(time="virtual", nodes=2, network="calico")
async def test_felix_and_bird_declare_routes_rules_and_sessions(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await asyncio.sleep(2)
    await assert_healthy(cluster)
    w1, far = await pod_ip(cluster, "w1"), await state_of(cluster, "node-1")
    (block,) = far["subnets"]
    assert far["tunnels"] == [{"kind": "ipip", "device": "tunl0", "port": 0, "peers": ["node-0"]}]
    (bgp,) = [each for each in far["sessions"] if each["protocol"] == "BGP"]
    assert (bgp["peer"], bgp["state"], bgp["timer"]) == ("node-0", "Established", "BGP hold timer")
    assert bgp["expires_in_s"] + bgp["silent_for_s"] == pytest.approx(240)
    faults: list[tuple[int, str, dict[str, str]]] = [
        (1, f"ip route del {w1}", {"daemon": "felix", "kind": "route", "pod": w1}),
        (1, "iptables -F cali-FORWARD", {"daemon": "felix", "subject": "filter"}),
    ]
    for node, fault, facts in faults:
        await assert_found_and_repaired(cluster, f"node-{node}", fault, **facts)
    await sh(cluster, "node-0", f"systemctl stop bird; ip route del {block}")
    (missing,) = (await state_of(cluster, "node-0"))["mismatches"]
    assert (missing["daemon"], missing["subject"], missing["peer"]) == ("bird", block, "node-1")
    await sh(cluster, "node-0", missing["repair"])
    assert (await state_of(cluster, "node-0"))["mismatches"] == []
    await asyncio.sleep(1)
    assert (await state_of(cluster, "node-1"))["session_counts"]["BGP"] == [0, 1]


@pytest.mark.podwire(time="virtual", nodes=2, network="gossip")
async def test_gossip_declares_routes_and_members(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await assert_healthy(cluster)
    w1, (subnet,) = await pod_ip(cluster, "w1"), (await state_of(cluster, "node-1"))["subnets"]
    await assert_found_and_repaired(cluster, "node-0", f"ip route del {subnet}", peer="node-1")
    await assert_found_and_repaired(cluster, "node-1", f"ip route del {w1}", pod=w1)
    await assert_found_and_repaired(cluster, "node-1", "ip link set tunl0 down", aspect="down")
    await sh(cluster, "node-1", "systemctl stop gossip")
    seen = {}
    async with asyncio.timeout(120):
        while "failed" not in seen:
            member = (await state_of(cluster, "node-0"))["sessions"][-1]
            seen[member["state"]] = (member["peer"], member["up"], member["expires_in_s"] > 0)
            await asyncio.sleep(1)
    assert (seen["suspect"], seen["failed"]) == (("node-1", False, True), ("node-1", False, False))


@pytest.mark.podwire(time="virtual", nodes=2, network="weave")
async def test_weave_declares_its_bridge_and_connections(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await asyncio.sleep(2)
    await assert_healthy(cluster)
    await assert_found_and_repaired(cluster, "node-0", "iptables -t nat -F WEAVE", daemon="weave")
    await assert_found_and_repaired(cluster, "node-1", "ip link set weave down", aspect="down")
    await sh(cluster, "node-1", "iptables -I INPUT -p udp --dport 6783 -j DROP")
    await asyncio.sleep(30)
    far = await state_of(cluster, "node-1")
    assert [(each["kind"], each["peers"]) for each in far["tunnels"]] == [("sleeve", ["node-0"])]
    assert far["sessions"][-1]["silent_for_s"] >= 30
    await asyncio.sleep(40)
    assert (await state_of(cluster, "node-1"))["session_counts"]["mesh"] == [0, 1]


@pytest.mark.podwire(time="virtual", nodes=1, dns=False)
async def test_an_unreachable_api_server_is_a_session_that_is_down(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    async with cluster.cut("node-0", "controlplane"):
        await asyncio.sleep(60)
        state = await state_of(cluster, "node-0")
    (down,) = [each for each in state["sessions"] if not each["up"]]
    assert (down["protocol"], down["peer"]) == ("API", "controlplane")
    await sh(cluster, "node-0", "systemctl stop kube-proxy")
    (port,) = (await state_of(cluster, "node-0"))["proxy"]["ports"]
    assert (port["service"], port["port"], len(port["endpoints"])) == ("default/kubernetes", 443, 1)


def cluster_of(directory: Path, fields: str) -> Cluster:
    file = directory / "cluster.yaml"
    file.write_text(f"apiVersion: podwire.dev/v1alpha1\nkind: Cluster\n{fields}\n")
    return Cluster(file, time="virtual")


@pytest.mark.podwire(time="virtual")
@pytest.mark.parametrize(
    ("fields", "tunnel", "flush"),
    [
        ("network: {type: flannel, backend: host-gw}\nera: '2017'", "direct", "iptables -t nat -F"),
        (
            "network: {type: calico, ipipMode: Never, vxlanMode: Always}\n"
            "kubeProxy: {mode: nftables}",
            "vxlan",
            "nft flush ruleset",
        ),
    ],
)
async def test_other_backends(tmp_path: Path, fields: str, tunnel: str, flush: str) -> None:
    async with cluster_of(tmp_path, f"nodes: 2\n{fields}") as cluster:
        await set_scene(cluster)
        await asyncio.sleep(2)
        await assert_healthy(cluster)
        tunnels = (await state_of(cluster, "node-0"))["tunnels"]
        assert [(each["kind"], each["peers"]) for each in tunnels] == [(tunnel, ["node-1"])]
        await sh(cluster, "node-0", flush)
        found = (await state_of(cluster, "node-0"))["mismatches"]
        assert ("kube-proxy", "rules") in [(each["daemon"], each["kind"]) for each in found]
        assert not any("table " in each["wanted"] for each in found), "the subject names the table"
        for each in found:
            await sh(cluster, "node-0", each["repair"])
        await asyncio.sleep(2)
        await assert_healthy(cluster)


@pytest.mark.podwire(time="virtual")
async def test_a_route_that_cannot_be_installed_has_a_reason(tmp_path: Path) -> None:
    fields = """network: {type: flannel, backend: host-gw}
dns: false
nodeNetwork: {cidr: 10.10.64.0/19, gateway: 10.10.64.1}
nodes: [{name: a, ip: 10.10.68.222/20}, {name: b, ip: 10.10.95.205/20}]"""
    async with cluster_of(tmp_path, fields) as cluster:
        await asyncio.sleep(2)
        (found,) = (await state_of(cluster, "a"))["mismatches"]
    assert (found["kind"], found["peer"], found["repair"]) == ("route", "b", "")
    assert "host-gw cannot cross a router" in found["reason"]


@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_a_lean_state_counts_the_sessions_that_it_omits(podwire_cluster: Cluster) -> None:
    api, machines = podwire_cluster._api.client, podwire_cluster._machines
    full = await evidence_of(podwire_cluster)
    lean = await gather(api, await machines.status(), machines.transport, lean=True)
    assert [each["sessions"] for each in lean.nodes.values()] == [[], []]
    assert checked(lean)["sessions"] == sum(len(e["sessions"]) for e in full.nodes.values()) > 0
