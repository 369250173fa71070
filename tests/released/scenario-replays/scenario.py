"""Fails only if both blocks cut a link."""

import asyncio

import pytest


async def is_cut(cluster):
    async with cluster.chaos(targets=["node-0", "node-1"], faults=["cut"]):
        await asyncio.sleep(1)
        return bool((await cluster.topology()).faults)


@pytest.mark.podwire(time="virtual", nodes=2, dns=False, explore=20)
async def test_two_blocks(podwire_cluster):
    assert [await is_cut(podwire_cluster), await is_cut(podwire_cluster)] != [True, True]
