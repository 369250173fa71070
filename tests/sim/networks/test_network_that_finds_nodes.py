"""A pod network without etcd in virtual time: nodes find each other and report problems."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.virtual.simulated import start_nodes
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.sim.world import World, simulate
from tests.support.networks.beacon_network import Beacon

if TYPE_CHECKING:
    from pathlib import Path

NETWORK = Beacon(Prefix.parse("10.244.0.0/16"))
ALL = "node-0\nnode-1\nnode-2\n"


def test_nodes_find_each_other_and_report_silent_ones(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        nodes = await start_nodes(world, NETWORK, tmp_path, count=3)
        first, second, third = nodes
        assert await second.run("beacon") != ALL
        await world.until(lambda: all(len(n.network.status()["knows"]) == 3 for n in nodes))
        assert await second.run("beacon") == ALL
        there = await third.add_pod()
        result = await (await second.add_pod()).network.ping(there.ip)
        assert result is not None
        assert result.ok
        world.fabric.partition([second.host], [third.host])
        await world.until(lambda: second.network.faults())
        assert second.network.faults() == ["nothing heard from node-2"]
        assert first.network.faults() == []
        world.fabric.heal()
        await world.until(lambda: not second.network.faults())
        await third.crash()
        await world.until(lambda: first.network.faults() == ["nothing heard from node-2"])
        third.start()
        await world.until(lambda: not first.network.faults())
        assert await third.run("which", "beacon") == "/usr/bin/beacon\n"

    simulate(scenario)


def test_a_network_with_etcd_runs_the_same_way(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        flannel = load_spec("network: {type: flannel, backend: host-gw}").network
        one, two = await start_nodes(world, flannel, tmp_path, count=2, etcd=True)
        here, there = await one.add_pod(), await two.add_pod()
        await world.until(
            lambda: any(r.gateway and r.dst.length == 24 for r in one.kernel.root.routes())
        )
        result = await here.network.ping(there.ip)
        assert result is not None
        assert result.ok

    simulate(scenario)
