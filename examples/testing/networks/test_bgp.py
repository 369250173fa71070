"""Calico: each node announces its /26 blocks to the others over BGP."""

import pytest

from podwire import Cluster

pytestmark = pytest.mark.asyncio


@pytest.mark.podwire(nodes=1, network="calico", time="virtual")
async def test_a_new_node_announces_its_block(podwire_cluster: Cluster) -> None:
    old = podwire_cluster.node("node-0")
    async with podwire_cluster.capture(old.name) as packets:
        new = podwire_cluster.node(await podwire_cluster.add_node())
        [block] = await new.subnets()
        await podwire_cluster.until(lambda: old.routes(block.prefix))
    updates = [m.fields for p in packets for m in p.messages if m.kind == "UPDATE"]
    assert block.prefix.endswith("/26")
    assert {u["next_hop"] for u in updates if block.prefix in u["announced"]} == {new.address}


@pytest.mark.podwire({"network": {"holdTime": "9s"}}, nodes=2, network="calico", time="virtual")
async def test_a_block_is_withdrawn_after_the_hold_time(podwire_cluster: Cluster) -> None:
    node = podwire_cluster.node("node-0")
    [block] = await podwire_cluster.node("node-1").subnets()
    async with podwire_cluster.cut("node-0", "node-1"):
        assert await node.routes(block.prefix)
        await podwire_cluster.until(lambda: node.routes(block.prefix), lambda routes: not routes)
        [session] = await node.sessions("node-1")
        assert (session.up, session.error) == (False, "BGP Error: Hold timer expired")
    await podwire_cluster.until(lambda: node.routes(block.prefix))
