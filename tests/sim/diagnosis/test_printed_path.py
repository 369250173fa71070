"""The printed path is one that the packet took, and a trace leaves the fault as it found it."""

from __future__ import annotations

import asyncio
from itertools import combinations
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.kube.client.resource import PODS
from tests.support.builders import pod
from tests.support.cluster.diagnosis import set_scene, sh
from tests.support.diagnosis.path_rules import violations

if TYPE_CHECKING:
    from podwire import Cluster, Trace

# Bridges and Weave's router have forgotten all MAC addresses by then.
IDLE_S = 700


async def pod_addresses(cluster: Cluster) -> dict[str, list[str]]:
    addresses = {}
    for each in (await cluster._api.client.list(PODS)).items:
        ips = each["status"].get("podIPs", ())
        addresses[each["metadata"]["name"]] = [entry["ip"] for entry in ips]
    return addresses


async def checked(cluster: Cluster, source: str, target: str) -> Trace:
    trace = await cluster.trace(source, target)
    assert violations(trace) == [], trace.text
    return trace


async def with_bystanders(cluster: Cluster) -> dict[str, list[str]]:
    """Start ``client``, ``w1`` and a further pod on each node; return their addresses."""
    await set_scene(cluster)
    for node in cluster.nodes:
        await cluster.apply(pod(f"on-{node}", node))
    for node in cluster.nodes:
        await cluster.wait(f"pod/on-{node}")
    return await pod_addresses(cluster)


def to_port_80(address: str) -> str:
    return f"[{address}]:80" if ":" in address else f"{address}:80"


async def check_paths_under_faults(cluster: Cluster, addresses: dict[str, list[str]]) -> None:
    # The drop at the addressee is the loss, and not those of the copies.
    await sh(cluster, "node-1", f"iptables -t mangle -I FORWARD -d {addresses['w1'][0]} -j DROP")
    await asyncio.sleep(IDLE_S)
    trace = await checked(cluster, "client", to_port_80(addresses["w1"][0]))
    failures = [(stage["kind"], stage["node"]) for stage in trace.path if stage["dropped"]]
    assert failures == [("filter", "node-1")], trace.text

    async with cluster.crash("controlplane"):
        trace = await checked(cluster, "node-0", to_port_80(addresses["on-node-2"][0]))
    assert "node-2/on-node-2" in trace.text


@pytest.mark.podwire(time="virtual", nodes=3, network="weave", dns=False)
async def test_copies_of_a_flooded_frame_are_no_hops(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    addresses = await with_bystanders(cluster)
    target = to_port_80(addresses["w1"][0])
    await cluster.trace("client", target)
    await asyncio.sleep(IDLE_S)

    trace = await checked(cluster, "client", target)
    assert any("flooded" in step for hop in trace.hops for step in hop.steps)
    places = [(hop.node, hop.pod) for hop in trace.hops]
    there = [("node-0", "client"), ("node-0", ""), ("node-1", ""), ("node-1", "w1")]
    assert places == there + there[-2::-1]
    await check_paths_under_faults(cluster, addresses)


@pytest.mark.thorough(repeats="test_copies_of_a_flooded_frame_are_no_hops")
@pytest.mark.parametrize(
    "network",
    [
        pytest.param(name, marks=pytest.mark.podwire(time="virtual", nodes=3, **options))
        for name, options in {
            "flannel": {"network": "flannel", "ip_family": "dual"},
            "gossip": {"network": "gossip", "ip_family": "dual"},
            "calico": {"network": "calico", "ip_family": "dual"},
            "weave": {"network": "weave"},
            "racks": {"network": "flannel", "racks": 2},
        }.items()
    ],
)
async def test_paths_of_busy_and_idle_pods(podwire_cluster: Cluster, network: str) -> None:
    cluster = podwire_cluster
    addresses = await with_bystanders(cluster)
    pods = ("w1", "on-node-0", "on-node-1", "on-node-2")
    pairs = [*combinations(pods, 2), ("node-0", "w1"), ("node-1", "w1")]
    for is_idle in (False, True):
        if is_idle:
            await asyncio.sleep(IDLE_S)
        for source, server in pairs:
            for address in addresses[server]:
                assert (await checked(cluster, source, to_port_80(address))).delivered
    for source in ("client", "w1", "node-2"):
        assert (await checked(cluster, source, "http://web")).delivered
    await check_paths_under_faults(cluster, addresses)


@pytest.mark.podwire(time="virtual", nodes=2, racks=2, network="calico", dns=False)
async def test_a_path_mtu_and_a_loop_on_racks(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    (server,) = (await pod_addresses(cluster))["w1"]

    # tor-0 reports the small MTU to the client, but silently drops what the server sends.
    await sh(cluster, "tor-0", "ip link set eth1 mtu 1400; ip link set eth2 mtu 1400")
    assert not (await checked(cluster, "client", f"{server}:80")).delivered
    assert "mtu" not in await sh(cluster, "client", f"ip route get {server}")

    await cluster.exec("client", "ping", "-c", "1", "-W", "1", "-M", "do", "-s", "1450", server)
    assert "mtu 1400" in await sh(cluster, "client", f"ip route get {server}")
    assert "over 1400 bytes" in (await checked(cluster, "client", f"{server}:80")).cause
    assert "mtu 1400" in await sh(cluster, "client", f"ip route get {server}")

    await sh(cluster, "tor-0", f"ip route add {server} via 172.20.0.11")
    trace = await checked(cluster, "client", f"{server}:80")
    # Each turn takes two off a TTL of 64.
    (loop,) = [stage["summary"] for stage in trace.path if stage["kind"] == "loop"]
    assert loop == "goes round node-0 → tor-0 → node-0 31 times"
