"""What also serves destinations outside the cluster gets an exception, and is never deleted."""

from __future__ import annotations

import asyncio
from ipaddress import ip_network
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.base.remedy import Remedy
from tests.sim.diagnosis.test_datapath import apply_remedy
from tests.sim.diagnosis.test_tried_remedies import ROUTING, VPN, address_of, states
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster


async def assert_only_adds(cluster: Cluster, remedy: str) -> None:
    before = await states(cluster)
    await apply_remedy(cluster, remedy)
    for old, new in zip(before, await states(cluster), strict=True):
        assert {*old.splitlines()} <= {*new.splitlines()}, remedy


@pytest.mark.parametrize("network", ROUTING)
async def test_the_rule_of_a_vpn_gets_exceptions_on_all_nodes(
    podwire_cluster: Cluster, network: str
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    table = "ip route add default dev vpn0 table 52; ip route add throw 172.17.4.0/22 table 52"
    for node in cluster.nodes:
        await sh(cluster, node, f"{VPN}{table}; ip rule add pref 5270 lookup 52")
    before = await states(cluster)

    trace = await cluster.trace("client", "w1:80")

    assert await states(cluster) == before
    assert "172.17.4.0" not in trace.remedy
    await assert_only_adds(cluster, trace.remedy)
    assert (await cluster.trace("client", "web:80")).delivered
    assert await cluster.diagnose() == []
    for node in cluster.nodes:
        assert "vpn0" in await sh(cluster, node, "ip route get 198.51.100.7")


@pytest.mark.podwire(time="virtual", dns=False, nodes=2, ip_family="dual")
async def test_an_ipv6_rule_gets_exceptions(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    pod = (await cluster.get("pod/w1"))["status"]["podIPs"][1]["ip"]
    script = "ip -6 route add default dev vpn0 table 52; ip -6 rule add pref 9 lookup 52"
    await sh(cluster, "node-0", VPN + script)

    await assert_only_adds(cluster, (await cluster.trace("client", f"[{pod}]:80")).remedy)

    assert (await cluster.trace("client", f"[{pod}]:80")).delivered
    assert "vpn0" in await sh(cluster, "node-0", "ip -6 route get 2001:db8:77::1")


@pytest.mark.podwire(time="virtual", dns=False, nodes=2)
async def test_a_route_around_the_service_range_gets_a_more_specific_one(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await sh(cluster, "node-0", "ip route add unreachable 10.0.0.0/12")

    trace = await cluster.trace("node-0", "web:80")

    assert "ip route add 10.3.0.0/" in trace.remedy, trace.text
    await assert_only_adds(cluster, trace.remedy)
    assert (await cluster.trace("node-0", "web:80")).delivered


@pytest.mark.podwire(time="virtual", dns=False, nodes=2)
async def test_a_bridge_in_the_pod_range_keeps_its_address_while_it_is_in_use(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    subnet = ip_network(f"{await address_of(cluster, 'w1')}/25", strict=False)
    bridge = f"ip link add br7 type bridge; ip link set br7 up; ip addr add {subnet[77]}/25 dev br7"
    await sh(cluster, "node-0", f"{VPN}{bridge}; ip link set vpn0 master br7")
    await asyncio.sleep(3)

    remedy = (await cluster.trace("client", "w1:80")).remedy

    assert not Remedy.of(remedy).commands
    assert f"serves {subnet}" in remedy
    assert "overlaps the pod range" in remedy

    await sh(cluster, "node-0", "ip link del vpn0")
    remedy = (await cluster.trace("client", "w1:80")).remedy
    assert f"removes the subnet {subnet} from br7" in remedy
    await apply_remedy(cluster, remedy)
    assert (await cluster.trace("client", "w1:80")).delivered


@pytest.mark.podwire(time="virtual", network="calico", nodes=2, ip_family="ipv6")
async def test_a_subnet_takes_the_pod_that_has_its_anycast_address(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    # A replica of CoreDNS has the first address of node-1's block.
    block = ip_network(f"{(await cluster.get('pod/w1'))['status']['podIP']}/122", strict=False)
    stray = f"{block[14]}/124"
    await sh(cluster, "node-0", f"{VPN}ip addr add {stray} dev vpn0 nodad")
    await sh(cluster, "node-0", "ip6tables -A INPUT -i cali+ -p tcp -j REJECT")

    assert [stray in each.cause for each in await cluster.diagnose()] == [True]
