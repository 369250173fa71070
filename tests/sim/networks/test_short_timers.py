"""``network.leaseDuration`` and ``network.holdTime`` make a silent node's routes expire soon."""

from __future__ import annotations

import asyncio

import pytest

import podwire

pytestmark = pytest.mark.slow


async def routes(cluster: podwire.Cluster) -> list[str]:
    """Return the routes of node-0 to the pods of other nodes."""
    lines = (await cluster.exec("node-0", "ip", "route")).stdout.splitlines()
    return [line for line in lines if "onlink" in line]


@pytest.mark.parametrize(
    "network",
    [{"type": "flannel", "leaseDuration": "4s"}, {"type": "calico", "holdTime": "4s"}],
    ids=lambda network: network["type"],
)
def test_a_route_lasts_while_its_node_responds_and_returns_with_it(network: dict[str, str]) -> None:
    async def main() -> None:
        settings = {"network": network, "nodes": 2, "dns": False}
        async with podwire.Cluster(settings, time="virtual") as cluster:
            await asyncio.sleep(1)
            [route] = await routes(cluster)
            for _ in range(20):
                await asyncio.sleep(0.5)
                assert await routes(cluster) == [route]
            async with cluster.cut("node-1"):
                await asyncio.sleep(5)
                assert await routes(cluster) == []
            async with asyncio.timeout(15):
                while await routes(cluster) != [route]:
                    await asyncio.sleep(0.5)

    podwire.run(main, time="virtual")
