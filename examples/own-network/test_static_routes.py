"""Tests the network in virtual time, so timeouts cost no real time."""

from __future__ import annotations

from typing import TYPE_CHECKING

from static_routes import StaticRoutes

from podwire.networks import Prefix, World, simulate, start_nodes

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.networks import Sandbox

NETWORK = StaticRoutes(Prefix.parse("10.244.0.0/16"))


async def reaches(source: Sandbox, target: Sandbox) -> bool:
    """Return True if a ping from one pod to another gets a reply."""
    result = await source.network.ping(target.ip, timeout=30)
    return result is not None and result.ok


def test_pods_on_different_nodes_reach_each_other(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        one, two = await start_nodes(world, NETWORK, tmp_path, count=2)
        source, target = await one.add_pod(), await two.add_pod()
        assert (source.ip, target.ip) == ("10.244.0.2", "10.244.1.2")
        assert await reaches(source, target)
        routes = await one.run("ip", "route")
        assert "10.244.1.0/24 via 172.17.4.202 dev eth0 proto static" in routes

    simulate(scenario)


def test_static_routes_do_not_route_around_a_partition(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        nodes = await start_nodes(world, NETWORK, tmp_path, count=3)
        a, b, c = [await node.add_pod() for node in nodes]
        world.fabric.partition([nodes[0].host], [nodes[1].host])
        assert not await reaches(a, b)
        assert await reaches(a, c)
        assert await reaches(c, b)
        world.fabric.heal()
        assert await reaches(a, b)

    simulate(scenario)
