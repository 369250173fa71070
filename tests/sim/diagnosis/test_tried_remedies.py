"""A user's configuration is blamed and deleted only if a walk without it shows that this helps."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.remedy import Remedy
from tests.sim.diagnosis.test_datapath import apply_remedy
from tests.sim.diagnosis.test_removals import STATE
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster

VPN = "ip link add vpn0 type dummy; ip link set vpn0 up; "
# Each covers the range of Services, whose packets are translated before they are routed.
INNOCENT = {
    "route": "ip route add 10.0.0.0/8 dev vpn0",
    "address": "ip addr add 10.200.0.1/8 dev vpn0",
    "rule": "ip route add 10.0.0.0/8 dev vpn0 table 7; ip rule add pref 40000 lookup 7",
    "nat": "iptables -t nat -A POSTROUTING -o vpn0 -j MASQUERADE; ip r add 10.0.0.0/8 dev vpn0",
}


def on(network: str, *, is_thorough: bool = True) -> object:
    """Return the parameter for a cluster with a network."""
    marks = [pytest.mark.podwire(time="virtual", dns=False, nodes=2, network=network)]
    return pytest.param(network, marks=marks + [pytest.mark.thorough] * is_thorough)


# In these, a node routes its pods' packets for other nodes; Weave bridges them.
ROUTING = [on("flannel", is_thorough=False), on("calico"), on("gossip")]
NETWORKS = [*ROUTING, on("weave")]


async def address_of(cluster: Cluster, pod: str) -> str:
    return (await cluster.get(f"pod/{pod}"))["status"]["podIP"]


async def states(cluster: Cluster) -> list[str]:
    return [await sh(cluster, node, STATE) for node in cluster.nodes]


@pytest.mark.parametrize("network", NETWORKS)
async def test_a_vpn_that_covers_a_lost_packet_is_not_blamed(
    podwire_cluster: Cluster, network: str
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    for name, script in INNOCENT.items():
        for node in cluster.nodes:
            await sh(cluster, node, VPN + script)
        assert (await cluster.trace("client", "w1:80")).delivered
        before = await states(cluster)
        service = (await cluster.get("service/web"))["spec"]["clusterIP"]

        for target in (f"{service}:81", f"{service.rpartition('.')[0]}.255:80"):
            trace = await cluster.trace("client", target)
            assert not trace.delivered
            assert "stray" not in trace.cause, (name, trace.text)
            assert {"del", "-D"}.isdisjoint(trace.remedy.split()), (name, trace.text)

        assert await states(cluster) == before
        for node in cluster.nodes:
            await sh(cluster, node, "ip link del vpn0; ip rule del pref 40000 || true")


@pytest.mark.parametrize("network", ROUTING)
async def test_deletions_that_repair_only_together_are_one_remedy(
    podwire_cluster: Cluster, network: str
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    pod = await address_of(cluster, "w1")
    before = await states(cluster)
    await sh(cluster, "node-0", f"ip route add blackhole {pod}/32; ip rule add to {pod} prohibit")

    trace = await cluster.trace("client", "w1:80")

    await apply_remedy(cluster, trace.remedy)
    assert await states(cluster) == before, trace.text
    assert (await cluster.trace("client", "w1:80")).delivered


@pytest.mark.parametrize("network", ROUTING)
async def test_a_route_that_another_connection_needs_gets_no_command(
    podwire_cluster: Cluster, network: str
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    node1 = (await sh(cluster, "node-1", "hostname -i")).split()[0]
    await sh(cluster, "node-1", VPN + "ip addr add 172.31.0.1/32 dev vpn0")
    # The rule is meant for the VPN, but its table takes all packets.
    routes = f"ip route add 172.31.0.1 via {node1} table 7; ip route add blackhole default table 7"
    rule = f"ip rule add pref 7 from {await address_of(cluster, 'client')} lookup 7"
    await sh(cluster, "node-0", f"{routes}; {rule}")
    await sh(cluster, "client", "ping -c 1 172.31.0.1")

    trace = await cluster.trace("client", "w1:80")

    assert "lookup 7" in trace.cause, trace.text
    assert "from pod client to 172.31.0.1:22 would fail" in trace.remedy
    for remedy in (trace.remedy, *(finding.remedy for finding in await cluster.diagnose())):
        assert not Remedy.of(remedy).commands

    await sh(cluster, "node-1", "ip link del vpn0")
    await apply_remedy(cluster, (await cluster.trace("client", "w1:80")).remedy)
    assert (await cluster.trace("client", "w1:80")).delivered


@pytest.mark.podwire(time="virtual", dns=False, nodes=2, ip_family="dual")
@pytest.mark.parametrize(("version", "length"), [(0, 25), (1, 120)], ids=["ipv4", "ipv6"])
async def test_an_address_is_tried_with_its_routes_and_before_a_second_fault(
    podwire_cluster: Cluster, version: int, length: int
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    pod = (await cluster.get("pod/w1"))["status"]["podIPs"][version]["ip"]
    stray = f"{pod.rstrip('0123456789abcdef')}77/{length}"
    await sh(cluster, "node-0", f"{VPN}ip addr add {stray} dev vpn0")
    await sh(cluster, "node-1", f"ip{'6' * version}tables -I FORWARD -d {pod} -j DROP")
    await asyncio.sleep(3)
    before = await states(cluster)
    target = f"[{pod}]:80" if version else f"{pod}:80"

    trace = await cluster.trace("client", target)

    assert f"ip addr del {stray} dev vpn0" in trace.remedy, trace.text
    assert await states(cluster) == before
    await apply_remedy(cluster, trace.remedy)
    assert "node-1's firewall" in (await cluster.trace("client", target)).cause


@pytest.mark.podwire(time="virtual", dns=False, nodes=3, network="calico")
@pytest.mark.parametrize(
    ("node", "route"),
    [("node-0", "blackhole 172.17.4.202/32"), ("node-2", "{pod}/32 via 172.17.4.201")],
    ids=["next-hop", "announced"],
)
async def test_a_route_that_harms_through_bgp_is_the_cause(
    podwire_cluster: Cluster, node: str, route: str
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    route = route.format(pod=await address_of(cluster, "w1"))
    await sh(cluster, node, f"{VPN}ip route add 172.16.0.0/12 dev vpn0; ip route add {route}")
    await asyncio.sleep(100)

    trace = await cluster.trace("client", "w1:80")

    assert f"{node} has the stray route '{route}" in trace.cause, trace.text
    await apply_remedy(cluster, trace.remedy)
    await asyncio.sleep(100)
    assert (await cluster.trace("client", "w1:80")).delivered
