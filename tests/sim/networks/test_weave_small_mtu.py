"""Weave's peers reconnect over links that silently drop long packets."""

from __future__ import annotations

import asyncio

import pytest

from podwire import Cluster, run


@pytest.mark.thorough("5-700")
@pytest.mark.parametrize(("nodes", "mtu"), [(2, 1200), (5, 700)])
def test_peers_reconnect_across_a_small_mtu(nodes: int, mtu: int) -> None:
    async def until_established(cluster: Cluster, count: int) -> None:
        async with asyncio.timeout(600):
            while True:
                status = await cluster.exec("node-0", "weave", "status", "connections")
                if status.stdout.count(" established ") == count:
                    return
                await asyncio.sleep(5)

    async def main() -> None:
        others = ",".join(f"node-{number}" for number in range(1, nodes))
        async with Cluster(nodes=nodes, network="weave", dns=False, time="virtual") as cluster:
            await until_established(cluster, nodes - 1)
            async with cluster.impair("node-0", others, mtu=mtu):
                async with cluster.cut("node-0", others):
                    await until_established(cluster, 0)
                await until_established(cluster, nodes - 1)
                # Longer than a connection survives without messages, and than an MTU probe waits.
                await asyncio.sleep(400)
                status = await cluster.exec("node-0", "weave", "status", "connections")
                assert status.stdout.count(" established ") == nodes - 1, status.stdout
                shown = [int(each.split()[0]) for each in status.stdout.split("mtu=")[1:]]
                assert shown == [mtu - 62] * (nodes - 1), status.stdout

    run(main, time="virtual")
