"""Gossip: the nodes probe each other, and route around broken links."""

import pytest

from podwire import Cluster

pytestmark = pytest.mark.asyncio


@pytest.mark.podwire(nodes=3, network="gossip", time="virtual")
async def test_a_relay_bypasses_a_cut_link(podwire_cluster: Cluster) -> None:
    node = podwire_cluster.node("node-0")
    [subnet] = await podwire_cluster.node("node-1").subnets()
    async with podwire_cluster.cut("node-0", "node-1"):
        await podwire_cluster.until(
            lambda: node.routes(subnet.prefix),
            lambda routes: [route.via for route in routes] == ["node-2"],
        )
        [member] = await node.sessions("node-1")
        assert member.state == "alive"


@pytest.mark.podwire(nodes=2, network="gossip", time="virtual")
async def test_a_suspected_member_refutes(podwire_cluster: Cluster) -> None:
    accuser, accused = podwire_cluster.node("node-0"), podwire_cluster.node("node-1")
    async with accuser.events() as seen, accused.events() as own:
        async with podwire_cluster.hang("node-1/gossip"):
            await podwire_cluster.until(accuser.sessions, lambda members: not members[0].up)
        await podwire_cluster.until(accuser.sessions, lambda members: members[0].up)
    assert [event.state for event in seen if event.kind == "session"] == ["suspect", "alive"]
    assert "refuted" in [event.state for event in own]


@pytest.mark.podwire(nodes=3, network="gossip", time="virtual")
async def test_a_dead_member_is_suspected_and_then_fails(podwire_cluster: Cluster) -> None:
    node = podwire_cluster.node("node-0")
    [subnet] = await podwire_cluster.node("node-2").subnets()
    async with podwire_cluster.poweroff("node-2"), podwire_cluster.capture(node.name) as packets:
        await podwire_cluster.until(lambda: node.routes(subnet.prefix), lambda routes: not routes)
        assert [member.state for member in await node.sessions()] == ["alive", "failed"]
    suspicions = [m for packet in packets for m in packet.messages if m.kind == "suspect"]
    assert {message.fields["node"] for message in suspicions} == {"node-2"}
