"""Tests the network in virtual time: a minute in the cluster takes milliseconds."""

from __future__ import annotations

from typing import TYPE_CHECKING

from static_routes import StaticRoutes

from podwire.emulator.addr import Prefix
from podwire.emulator.cluster.simulated import start_nodes
from podwire.emulator.sim.world import World, simulate

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.agents.kubelet.sandbox import Sandbox

NETWORK = StaticRoutes(Prefix.parse("10.244.0.0/16"))


async def reaches(here: Sandbox, there: Sandbox) -> bool:
    """True if a ping from one pod to another is answered."""
    result = await here.network.ping(there.ip, timeout=30)
    return result is not None and result.ok


def test_pods_of_different_nodes_reach_each_other(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        one, two = await start_nodes(world, NETWORK, tmp_path, count=2)
        here, there = await one.add_pod(), await two.add_pod()
        assert (here.ip, there.ip) == ("10.244.0.2", "10.244.1.2")
        assert await reaches(here, there)
        routes = await one.run("ip", "route")
        assert "10.244.1.0/24 via 172.17.4.202 dev eth0 proto static" in routes

    simulate(story)


def test_static_routes_do_not_avoid_a_broken_link(tmp_path: Path) -> None:
    async def story(world: World) -> None:
        nodes = await start_nodes(world, NETWORK, tmp_path, count=3)
        a, b, c = [await node.add_pod() for node in nodes]
        world.fabric.partition([nodes[0].host], [nodes[1].host])
        assert not await reaches(a, b)
        assert await reaches(a, c)
        assert await reaches(c, b)
        world.fabric.heal()
        assert await reaches(a, b)

    simulate(story)
