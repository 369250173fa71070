"""``Cluster.node`` on each network; examples/testing/networks has the main scenarios."""

from __future__ import annotations

import asyncio
import dataclasses
import ipaddress
import json
from pathlib import Path
from typing import Any

import pytest

from podwire import Cluster, PodwireError, UsageError
from podwire.agents.node.control.live import recording

pytestmark = pytest.mark.podwire(time="virtual", nodes=2, dns=False)

LINK_STATE = Path(__file__).parents[3] / "examples/routing/link_state.py"


def case(name: str, protocols: list[str], **options: Any) -> Any:
    return pytest.param(protocols, id=name, marks=pytest.mark.podwire(**options))


@pytest.mark.parametrize(
    "protocols",
    [
        case("flannel-ipv6", ["lease"], ip_family="ipv6"),
        case("calico-dual", ["BGP", "BGP"], network="calico", ip_family="dual"),
        case("weave", ["mesh"], network="weave"),
        case("own", [], network=LINK_STATE),
    ],
)
async def test_the_state_agrees_with_the_api_and_ip_route(
    podwire_cluster: Cluster, protocols: list[str]
) -> None:
    cluster = podwire_cluster
    near, far = cluster.node("node-0"), cluster.node("node-1")
    async with near.events(), cluster.session(pod="far", node=far.name):
        status = (await cluster.get("pod/far"))["status"]
        assert far.address == status["hostIP"]
        for ip in (each["ip"] for each in status["podIPs"]):
            assert any(ip in subnet for subnet in await far.subnets())
            assert not any(ip in subnet for subnet in await near.subnets())
            [route] = await cluster.until(
                lambda ip=ip: near.routes(ip), lambda found: not found[0].prefix.endswith("/0")
            )
            listed = await cluster.exec(near.name, "ip", "-j", "route", "get", ip, check=True)
            [expected] = json.loads(listed.stdout)
            assert (route.device, route.gateway) == (expected["dev"], expected.get("gateway"))
            assert route.via == (far.name if route.gateway else None)
    assert [each.protocol for each in await near.sessions(far.name) if each.up] == protocols


@pytest.mark.podwire(nodes=3, network="gossip", ip_family="dual")
async def test_a_detour_changes_the_routes_of_both_families(podwire_cluster: Cluster) -> None:
    node = podwire_cluster.node("node-0")
    prefixes = [each.prefix for each in await podwire_cluster.node("node-1").subnets()]
    assert [ipaddress.ip_network(each).version for each in prefixes] == [4, 6]
    async with podwire_cluster.cut("node-0", "node-1"), node.events() as events:
        await podwire_cluster.until(lambda: [e for e in events if e.state == "added"])
        assert [each.via for each in await node.sessions()] == ["node-2", None]
    for prefix in prefixes:
        changes = [(each.state, each.via) for each in events if each.prefix == prefix]
        assert changes == [("removed", "node-1"), ("added", "node-2")]


@pytest.mark.podwire(network="calico", racks=2)
async def test_a_router_has_as_numbers_and_multipath_routes(podwire_cluster: Cluster) -> None:
    router = podwire_cluster.node("tor-0")
    routes = await router.routes(podwire_cluster.node("node-1").address)
    assert [each.via for each in routes] == ["spine-0", "spine-1"]
    [ours] = await router.sessions("spine-0")
    [theirs] = await podwire_cluster.node("spine-0").sessions("tor-0")
    assert ours.local_as == theirs.peer_as != ours.peer_as == theirs.local_as
    assert await router.subnets() == ()


@pytest.mark.podwire({"network": {"leaseDuration": "10s"}})
async def test_a_lease_lasts_only_while_it_is_renewed(podwire_cluster: Cluster) -> None:
    node = podwire_cluster.node("node-1")
    [lease] = await node.subnets()
    async with node.events() as events:
        await podwire_cluster.until(node.subnets, lambda found: found[0].expires_in < 7)
        await podwire_cluster.until(node.subnets, lambda found: found[0].expires_in > 8)
        assert events == []
        async with podwire_cluster.crash("node-1/flanneld"):
            await podwire_cluster.until(lambda: [e for e in events if e.kind == "subnet"])
            assert await node.subnets() == ()
        await podwire_cluster.until(node.subnets)
    changes = [(each.state, each.prefix) for each in events if each.kind == "subnet"]
    assert changes == [("removed", lease.prefix), ("added", lease.prefix)]


@pytest.mark.podwire(nodes=1)
async def test_a_recording_is_complete_or_fails(
    podwire_cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = podwire_cluster.node("node-0")

    async def record_brief_route() -> list[str]:
        async with node.events() as events:
            for verb in ("add", "del"):
                await podwire_cluster.exec(node.name, "ip", "route", verb, "blackhole", "10.9.0.0")
        return [str(each) for each in events]

    expected = ["route to 10.9.0.0/32: added", "route to 10.9.0.0/32: removed"]
    assert await record_brief_route() == expected
    monkeypatch.setattr(recording, "MAX_EVENTS", 1)
    with pytest.raises(PodwireError, match="node-0 are incomplete: there were more than 1;"):
        await record_brief_route()
    with pytest.raises(PodwireError, match="node-0 are incomplete: node-0 went down"):
        async with node.events(), podwire_cluster.crash(node.name):
            pass


async def test_errors_name_the_fault_or_the_valid_names(podwire_cluster: Cluster) -> None:
    node = podwire_cluster.node("node-1")
    with pytest.raises(UsageError, match=r"unknown node 'node1' \(available: node-0, node-1"):
        podwire_cluster.node("node1")
    with pytest.raises(UsageError, match=r"unknown peer 'node0' \(available: node-0, node-1"):
        await node.sessions("node0")
    for fault in ("hang", "crash", "poweroff"):
        async with getattr(podwire_cluster, fault)(node.name):
            with pytest.raises(PodwireError, match=rf"node-1.* until the {fault}\(\) fault ends"):
                await node.routes()
        assert await node.routes()


async def test_a_node_of_a_stopped_cluster_reports_that() -> None:
    async with Cluster(nodes=1, dns=False, time="virtual") as cluster:
        node = cluster.node("node-0")
    with pytest.raises(UsageError, match="the cluster is not running"):
        await node.routes()


@pytest.mark.podwire(nodes=1)
async def test_mistakes_with_nodes_name_their_remedy(podwire_cluster: Cluster) -> None:
    cluster, node = podwire_cluster, podwire_cluster.node("node-0")
    assert {node} == {cluster.node("node-0")}
    for arguments in (
        [lambda: all(each.routes() for each in [node])],
        [lambda: [cluster.exec("node-0", "true")], all],
        [lambda: not node.sessions()],
        [lambda: node.subnets()[0]],
        [node.routes, lambda routes: routes != node.routes()],
    ):
        with pytest.raises(UsageError, match=r"never awaited.*gather"):
            await cluster.until(*arguments)
    await cluster.until(lambda: asyncio.gather(node.routes(), node.subnets()), all)
    [task] = await cluster.until(lambda: [asyncio.create_task(node.routes())])
    assert await task
    for call in (
        lambda: cluster.exec(node, "true"),
        lambda: cluster.capture(node).__aenter__(),
        lambda: cluster.cut(node, node).__aenter__(),
    ):
        with pytest.raises(UsageError, match=r"pass node\.name"):
            await call()


@pytest.mark.podwire({"network": {"leaseDuration": "4s"}}, nodes=1)
async def test_an_expired_lease_is_down(podwire_cluster: Cluster) -> None:
    node = podwire_cluster.node("node-0")
    [subnet] = await node.subnets()
    async with podwire_cluster.cut("node-0", "etcd"):
        [lease] = await podwire_cluster.until(node.sessions, lambda found: not found[0].up)
    assert (lease.state, lease.prefix) == ("expired", subnet.prefix)


@pytest.mark.podwire(network="gossip")
async def test_a_probe_without_an_ack_is_visible(podwire_cluster: Cluster) -> None:
    cluster, node = podwire_cluster, podwire_cluster.node("node-0")
    async with (
        node.events() as events,
        cluster.capture(node.name) as packets,
        cluster.hang("node-1/gossip"),
    ):
        await cluster.until(node.sessions, lambda members: not members[0].up)
    packet = next(each for each in packets if each.outbound and each.messages)
    message = packet.messages[0]
    assert repr(packet).startswith(f"CapturedPacket(src={node.address!r}, dst=")
    assert repr(message) in repr(packet)
    assert json.dumps(message.fields) in json.dumps(dataclasses.asdict(message))
    assert {each.peer for each in events if each.state == "missed"} == {"node-1"}
