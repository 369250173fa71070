"""Nodes that give their addresses away (``weave reset``, ``weave hide``), and their pods."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.agents.weave.network import Weave
from podwire.cluster.virtual.simulated import start_nodes
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.sim.world import World, simulate

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.agents.kubelet.sandbox import Sandbox


async def until_reached(pod: Sandbox, ip: str) -> None:
    """The frames of two peers pass as soon as both know that they do."""
    async with asyncio.timeout(10):
        while await pod.network.ping(ip) is None:
            await asyncio.sleep(0.1)


def test_a_node_that_hides_is_exposed_again_for_its_next_pod(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        one, two = await start_nodes(world, Weave(Prefix.parse("10.32.0.0/12")), tmp_path, count=2)
        there = await two.add_pod()
        before = (await one.run("weave", "expose")).split()
        assert await one.run("weave", "expose", "10.47.0.9/12") == "10.47.0.9\n"
        assert {*(await one.run("weave", "hide")).split()} == {*before, "10.47.0.9"}
        assert await one.run("ip", "-4", "addr", "show", "weave") == ""
        here = await one.add_pod()
        await until_reached(here, there.ip)
        # As with upstream's plugin, the pod has got the first address.
        assert [here.ip] == before
        assert " 10.40.0.1/12 " in await one.run("ip", "-4", "addr", "show", "weave")

    simulate(scenario)


def test_after_a_reset_pods_have_new_addresses_and_are_reached(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        nodes = await start_nodes(world, Weave(Prefix.parse("10.32.0.0/12")), tmp_path, count=3)
        one, two, _ = nodes
        here, there = await one.add_pod(), await two.add_pod()
        assert await one.run("weave", "reset") == ""
        await world.until(lambda: one.pods and here.sandbox_id not in one.pods, within_s=20)
        [renewed] = one.pods.values()
        assert renewed.ip not in (here.ip, there.ip)
        await until_reached(there, renewed.ip)
        # The old address is another node's to give.
        assert renewed.ip in await one.run("weave", "ps")
        assert here.ip not in await one.run("weave", "ps")

    simulate(scenario)
