"""The undo of a replaced route and the deletion of a dropping rule are tried first."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from tests.sim.diagnosis.test_datapath import apply_remedy
from tests.sim.diagnosis.test_tried_remedies import VPN, address_of, states
from tests.support.cluster.diagnosis import set_scene, sh

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = pytest.mark.podwire(time="virtual", dns=False, nodes=2)


async def test_a_default_route_that_a_vpn_has_taken_stays(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    script = "ip addr add 10.8.0.2/24 dev vpn0; ip route replace default via 10.8.0.1"
    await sh(cluster, "node-0", VPN + script)

    trace = await cluster.trace("client", "192.0.2.1")

    assert "10.8.0.1" in trace.cause, trace.text
    assert "it serves 0.0.0.0/0" in trace.remedy, trace.text
    for remedy in (trace.remedy, *(finding.remedy for finding in await cluster.diagnose())):
        assert "route replace" not in remedy


async def test_a_replaced_route_returns_only_if_that_helps(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    await sh(cluster, "node-1", VPN + "ip addr add 172.31.0.1/32 dev vpn0")
    for gateway, helps in (("172.17.4.99", False), ("172.17.4.202", True)):
        await sh(cluster, "node-0", f"ip route add 172.31.0.0/24 via {gateway}")
        await sh(cluster, "node-0", "ip route replace prohibit 172.31.0.0/24")

        trace = await cluster.trace("client", "172.31.0.1:22")

        assert "prohibit 172.31.0.0/24" in trace.cause, trace.text
        assert bool(trace.commands) == helps, trace.text
        if not helps:
            await sh(cluster, "node-0", "ip route del 172.31.0.0/24")
    await apply_remedy(cluster, trace.remedy)
    assert (await cluster.trace("client", "172.31.0.1:22")).delivered


async def test_equal_rules_go_together_and_different_ones_in_turn(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    before = await states(cluster)
    rule = f"iptables -I FORWARD -d {await address_of(cluster, 'w1')} -p tcp --dport 80 -j"
    await sh(cluster, "node-1", f"{rule} REJECT; {rule} DROP; {rule} DROP; {rule} DROP")

    for verb in ("drops", "rejects"):
        trace = await cluster.trace("client", "w1:80")
        assert f"node-1's firewall {verb}" in trace.cause, trace.text
        await apply_remedy(cluster, trace.remedy)

    assert await states(cluster) == before
    assert (await cluster.trace("client", "w1:80")).delivered


async def test_a_vpns_route_in_its_table_gets_a_throw_route(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    table = "ip route add throw default table 52; ip rule add pref 5270 lookup 52"
    await sh(cluster, "node-0", VPN + table)
    await asyncio.sleep(5)
    await sh(cluster, "node-0", "ip route add 10.0.0.0/8 dev vpn0 table 52")

    trace = await cluster.trace("client", "w1:80")

    assert "ip route add throw 10.2.0.0/16 table 52" in trace.remedy, trace.text
    await apply_remedy(cluster, trace.remedy)
    assert (await cluster.trace("client", "w1:80")).delivered
    assert "dev vpn0" in await sh(cluster, "node-0", "ip route get 10.77.0.1")


async def test_the_cause_names_the_route_in_a_vpns_table(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    routes = "; ".join(
        f"ip route add {e} dev vpn0 table 52" for e in ("10.0.0.0/8", "100.64.0.0/10")
    )
    await sh(cluster, "node-0", f"{VPN}{routes}; ip rule add pref 5270 lookup 52")

    for found in (await cluster.trace("client", "w1:80"), *await cluster.diagnose()):
        assert "lookup 52" in found.cause
        assert "'10.0.0.0/8 dev vpn0'" in found.cause
