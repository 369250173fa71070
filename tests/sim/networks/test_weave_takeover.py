"""Deleted nodes: others take over their addresses, and their return causes no conflict."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import pytest

from podwire.agents.weave.core.ipam.requests import AddressError
from podwire.agents.weave.network import Weave
from podwire.agents.weave.node import assembly
from podwire.agents.weave.node.known_nodes import KnownNodes
from podwire.agents.weave.node.takeover import ORPHAN_S, Takeover
from podwire.cluster.virtual.simulated import start_nodes
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.sim.world import World, simulate

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

    from podwire import Cluster
    from podwire.cluster.virtual.simulated import SimulatedNode

POOL = Prefix.parse("10.32.0.0/12")
# The name of a peer that is not a node.
EXTERNAL = 0x020000000001


async def addresses(nodes: Iterable[SimulatedNode]) -> list[str]:
    """All addresses that nodes and pods have."""
    lines = [line for node in nodes for line in (await node.run("weave", "ps")).splitlines()]
    return [word for line in lines for word in line.split() if "/" in word]


async def owns_something(node: SimulatedNode, other: SimulatedNode) -> bool:
    """Whether ``node`` thinks that the other one owns addresses."""
    return f"({other.name})" in await node.run("weave", "status", "ipam")


async def until_taken_over(world: World, nodes: list[SimulatedNode], lost: SimulatedNode) -> None:
    since = world.loop.time()
    while any([await owns_something(node, lost) for node in nodes]):
        assert world.loop.time() < since + 30
        await asyncio.sleep(0.5)


@pytest.mark.slow
@pytest.mark.parametrize("returns_early", [False, True])
def test_a_deleted_node_comes_back(tmp_path: Path, returns_early: bool) -> None:
    async def scenario(world: World) -> None:
        nodes = await start_nodes(world, Weave(POOL), tmp_path, count=3)
        one, two, three = nodes
        for node in nodes:
            lost = await node.add_pod()
        # All are in the list of peers.
        await asyncio.sleep(10)
        await three.kill()
        await asyncio.sleep(60)
        assert await owns_something(one, three), "its Node is there"
        three.api.nodes.remove(three.name)
        if not returns_early:
            await until_taken_over(world, [one, two], three)
            claim = ("curl", "-s", "-X", "PUT", f"127.0.0.1:6784/ip/guest/{lost.ip}/12")
            assert await one.run(*claim) == ""
            assert f"{lost.ip}/12" in await addresses([one])
        three.start()
        await world.until(lambda: three.is_ready, within_s=20)
        # Its former pods have terminated.
        await three.network.plugin.collect([])
        here, there = await three.add_pod(), await one.add_pod()
        await asyncio.sleep(60)
        assert await here.network.ping(there.ip) is not None
        found = await addresses(nodes)
        guests = 0 if returns_early else 1
        assert len(found) == len({*found}) == 3 + sum(len(node.pods) for node in nodes) + guests
        assert not [fault for node in nodes for fault in node.network.faults()]

    simulate(scenario)


@pytest.mark.slow
def test_a_deleted_node_that_had_just_started_is_taken_over(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        one, two, three = await start_nodes(world, Weave(POOL), tmp_path, count=3)
        later = one.add_node()
        for lost in (three, later):
            if lost is later:
                lost.start()
                await world.until(lambda: later.is_ready, within_s=20)
                await world.until(lambda: one.network.reaches(later.name) is True, within_s=5)
            await lost.add_pod()
            assert await owns_something(one, lost)
            await lost.kill()
            lost.api.nodes.remove(lost.name)
            await until_taken_over(world, [one, two], lost)

    simulate(scenario)


@pytest.mark.slow
def test_a_removed_node_releases_its_addresses_immediately(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        one, two, three = await start_nodes(world, Weave(POOL), tmp_path, count=3)
        await three.add_pod()
        await asyncio.sleep(10)
        await three.network.give_back()
        with pytest.raises(AddressError, match="being removed"):
            await three.add_pod()
        await three.kill()
        await asyncio.sleep(0.1)
        for node in (one, two):
            assert not await owns_something(node, three)
            assert not node.network.faults()
            node.network.peers_changed([], [three.entry])
            assert three.entry.ip not in await node.run("weave", "status", "targets")
            assert len((await node.run("weave", "status", "connections")).splitlines()) == 1

    simulate(scenario)


@pytest.mark.slow
def test_a_node_that_is_reset_twice_waits_for_an_address(tmp_path: Path) -> None:
    """The second reset cancels its request, which only the other peer can grant."""

    async def scenario(world: World) -> None:
        one, two = await start_nodes(world, Weave(POOL), tmp_path, count=2)
        await two.kill()
        for _ in range(2):
            await one.run("weave", "reset")
            await asyncio.sleep(10)
        assert await addresses([one]) == []
        two.start()
        await world.until(lambda: two.is_ready, within_s=20)
        await asyncio.sleep(60)
        assert len(await addresses([one])) == 1

    simulate(scenario)


@pytest.mark.slow
@pytest.mark.parametrize("was_node", [False, True])
def test_an_unlisted_owner_is_taken_over_only_if_it_was_a_node(
    tmp_path: Path, was_node: bool
) -> None:
    async def scenario(world: World) -> None:
        one, two = await start_nodes(world, Weave(POOL), tmp_path, count=2)
        await asyncio.sleep(10)
        with pytest.MonkeyPatch.context() as patch:
            # The next peer never reaches the API server, and an external one has any name.
            patch.setattr(Takeover, "run", lambda *_, **__: asyncio.sleep(0))
            if not was_node:
                patch.setattr(assembly, "peer_name", lambda _: EXTERNAL)
                patch.setattr(KnownNodes, "initial_peer_list", lambda _: {EXTERNAL: "external"})
            unlisted = one.add_node()
            unlisted.start()
            await world.until(lambda: unlisted.is_ready, within_s=30)
        await unlisted.kill()
        unlisted.api.nodes.remove(unlisted.name)
        for node in (one, two):
            node.network.peers_changed([], [unlisted.entry])
        await asyncio.sleep(ORPHAN_S - 1)
        assert await owns_something(one, unlisted)
        await asyncio.sleep(ORPHAN_S)
        assert await owns_something(one, unlisted) != was_node

    simulate(scenario)


@pytest.mark.slow
@pytest.mark.podwire(network="weave", nodes=1, dns=False, time="virtual")
async def test_rings_without_a_common_owner_are_diagnosed(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    async with cluster.crash("node-0"):
        await asyncio.gather(cluster.add_node("node-1"), cluster.add_node("node-2"))
    await asyncio.sleep(10)
    assert [each.kind for each in await cluster.diagnose()] == ["ring-conflict"]
