"""A running node whose Node object was deleted."""

from __future__ import annotations

import asyncio

import pytest

SETTLED_S = 90
NETWORKS = [
    pytest.param(name, marks=pytest.mark.podwire(time="virtual", nodes=2, network=name))
    for name in ("flannel", "calico", "weave", "gossip")
]


@pytest.mark.thorough("weave", "gossip")
@pytest.mark.parametrize("network", NETWORKS)
async def test_it_is_reported_until_it_restarts(podwire_cluster, network) -> None:
    cluster = podwire_cluster
    await cluster.delete("node/node-1")
    await asyncio.sleep(SETTLED_S)
    first, *_ = await cluster.diagnose()
    assert (first.kind, first.node) == ("node-unregistered", "node-1")
    assert "podwire crash " in first.remedy
    async with cluster.crash("node-1"):
        pass
    await asyncio.sleep(SETTLED_S)
    assert not await cluster.diagnose()
