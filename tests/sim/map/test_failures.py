"""Failures on the map: requests that time out, the end of a fault, and add-ons' findings."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from tests.sim.diagnosis.test_addons import GATEWAY_API, causes, define, put
from tests.sim.map.test_live import texts, watching
from tests.support.builders import pod, service
from tests.support.cluster.diagnosis import evidence_of, set_scene, sh
from tests.support.map_geometry import shapes_of
from tests.support.map_scenarios import Scenario, observe

if TYPE_CHECKING:
    from podwire import Cluster


async def flow_labels(cluster: Cluster) -> set[str]:
    labels = shapes_of(Scenario(await observe(cluster, 5)).frame()["scene"]).labels
    return {each.name for each in labels if each.name.startswith("pill flow")}


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=2)
async def test_a_flow_without_replies_is_red_until_they_return(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    admin = {"capabilities": {"add": ["NET_ADMIN"]}}
    await cluster.apply(pod("w1", "node-1", app="web", container={"securityContext": admin}))
    await cluster.apply(service("web"))
    await cluster.wait("service/web", "served")
    await asyncio.sleep(10)  # of virtual time, for cluster DNS to start
    loop = "while true; do curl -s -m 0.5 -o /dev/null http://web; sleep 0.2; done"
    await cluster.apply(
        pod("caller", "node-0", image="curlimages/curl", command=["sh", "-c", loop])
    )
    await cluster.wait("pod/caller")
    assert {each[-3:] for each in await flow_labels(cluster)} == {"B/s"}

    # The pod's replies go to a MAC address that no device has, which is no reportable drop.
    gateway = (await sh(cluster, "w1", "ip route show default")).split()[2]
    await sh(cluster, "w1", f"ip neigh replace {gateway} lladdr 02:00:00:00:00:99 dev eth0")
    assert await flow_labels(cluster) == {"pill flow bad ✕ no reply"}
    await sh(cluster, "w1", f"ip neigh del {gateway} dev eth0")
    assert {each[-3:] for each in await flow_labels(cluster)} == {"B/s"}

    # The client now fails at a Service of another namespace, which is otherwise not drawn.
    await sh(cluster, "node-0", "iptables -I FORWARD -p udp --dport 53 -j DROP")
    shown = shapes_of(Scenario(await observe(cluster, 12)).frame()["scene"])
    assert any(each.name.startswith("pill flow bad") for each in shown.labels)
    assert any("kube-system" in each.name for each in shown.cards)


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=2)
async def test_refused_and_abandoned_requests_fail_but_uploads_do_not(
    podwire_cluster: Cluster,
) -> None:
    cluster = podwire_cluster
    await set_scene(cluster)
    web = (await cluster.get("service/web"))["spec"]["clusterIP"]
    # Port 81 reads to the end and closes, and port 83 is closed.
    servers = "nc -lk 81 >/dev/null"
    await cluster.apply(
        pod("sink", "node-1", image="nicolaka/netshoot", command=["sh", "-c", servers])
    )
    sink = (await cluster.wait("pod/sink"))["status"]["podIP"]
    clients = (
        f"curl -s -m 4 {web}",
        f"for n in 1 2 3 4; do echo line; sleep 1; done | nc -N {sink} 81",
        f"curl -s {sink}:83",
    )
    loops = "".join(f"while true; do {each} >/dev/null; sleep 1; done & " for each in clients)
    command = ["sh", "-c", f"{loops}wait"]
    await cluster.apply(pod("caller", "node-0", image="nicolaka/netshoot", command=command))
    await cluster.wait("pod/caller")

    async def failures() -> tuple[dict[int, tuple[bool, bool]], str]:
        snapshot = await observe(cluster, 12)
        # Every 30 s, CoreDNS sends keepalives on its watches of the API server.
        own = [each for each in snapshot.flows if "kube-system/coredns" not in each.client]
        flows = {each.port: (each.is_unanswered, each.is_refused) for each in own}
        return flows, str(Scenario(snapshot).frame()["scene"])

    expected = {80: (False, False), 81: (False, False), 83: (True, True)}
    flows, scene = await failures()
    assert flows == expected
    assert "✕ refused" in scene
    assert "hung" not in scene
    async with cluster.hang("pod/w1"):
        flows, scene = await failures()
    assert flows == expected | {80: (True, False)}
    assert "pod default/w1, hung" in scene
    assert (await failures())[0] == expected


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=2)
async def test_the_end_of_a_partition_is_reported_as_such(podwire_cluster: Cluster) -> None:
    async with watching(podwire_cluster) as frame:
        async with podwire_cluster.cut("node-0", "node-1", may_miss=True):
            await asyncio.sleep(2)
        await asyncio.sleep(2)
        assert "The link between node-0 and node-1 is restored." in texts(frame, "events")


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=1)
async def test_kinds_that_are_defined_later_have_their_findings(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    async with watching(cluster) as frame:
        await put(cluster, await define(cluster, "cilium.io", "CiliumNetworkPolicy"), "deny")
        gateways = await define(cluster, GATEWAY_API, "Gateway")
        await put(cluster, gateways, "edge", spec={"gatewayClassName": "none"})
        for count in (2, 1):
            await asyncio.sleep(8)  # of virtual time
            expected = await causes(cluster)
            assert len(expected) == count
            assert [each["cause"] for each in frame["findings"]] == expected
            await sh(cluster, "node-0", "kubectl delete crd ciliumnetworkpolicys.cilium.io || true")


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=3)
async def test_the_finding_of_a_partition_separates_its_sides(podwire_cluster: Cluster) -> None:
    async with podwire_cluster.cut("node-0", "node-1,node-2"):
        cause = (await podwire_cluster.diagnose())[0].cause
    assert "The links that connect node-0 with node-1 and node-2 are cut" in cause


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=2, dns=False)
async def test_a_node_without_power_keeps_its_subnet(podwire_cluster: Cluster) -> None:
    (subnet,) = (await evidence_of(podwire_cluster)).nodes["node-1"]["subnets"]
    async with watching(podwire_cluster) as frame, podwire_cluster.poweroff("node-1"):
        await asyncio.sleep(5)  # of virtual time, for several polls
        assert f"node-1, no power, 172.17.4.202, {subnet}" in str(frame["scene"])
