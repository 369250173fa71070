"""With ``joining: inOrder`` and a seed, each node gets the same addresses in every run."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from podwire.agents.weave.core.ipam.allocator import RETRY_S
from podwire.agents.weave.network import Weave
from podwire.agents.weave.settings import IN_ORDER
from podwire.emulator.net.addr import Prefix
from podwire.networks import LinkQuality, World, simulate, start_nodes

if TYPE_CHECKING:
    from pathlib import Path

NETWORK = Weave(Prefix.parse("10.32.0.0/12"), joining=IN_ORDER, seed=25)


@pytest.mark.thorough("2", "3")
@pytest.mark.parametrize("seed", range(4))
def test_the_last_node_requests_addresses_from_the_same_peer(seed: int, tmp_path: Path) -> None:
    async def scenario(world: World) -> list[str]:
        world.fabric.default = LinkQuality(latency_s=0.001, jitter_s=0.005)
        nodes = await start_nodes(world, NETWORK, tmp_path, count=3)
        return [(await node.add_pod()).ip for node in nodes[1:]]

    assert simulate(scenario, seed=seed) == ["10.44.0.1", "10.36.0.1"]


@pytest.mark.parametrize("seed", [2, 11])
def test_jitter_neither_stalls_a_node_nor_changes_its_addresses(seed: int, tmp_path: Path) -> None:
    async def scenario(world: World) -> list[str]:
        world.fabric.default = LinkQuality(latency_s=0.001, jitter_s=0.1)
        began = world.loop.time()
        nodes = await start_nodes(world, NETWORK, tmp_path, count=5)
        assert world.loop.time() - began < 10
        return [(await node.add_pod()).ip for node in nodes[1:]]

    assert simulate(scenario, seed=seed) == ["10.44.0.1", "10.36.0.1", "10.39.0.1", "10.42.0.1"]


@pytest.mark.parametrize("seed", [164, 158], ids=["request", "response"])
def test_a_message_on_a_replaced_connection_changes_no_address(seed: int, tmp_path: Path) -> None:
    async def scenario(world: World) -> list[str]:
        world.fabric.default = LinkQuality(latency_s=0.001, jitter_s=0.3)
        began = world.loop.time()
        nodes = await start_nodes(world, replace(NETWORK, password="sesame"), tmp_path, count=3)
        assert world.loop.time() - began > RETRY_S, "this seed no longer loses a message"
        return [(await node.add_pod()).ip for node in nodes[1:]]

    assert simulate(scenario, seed=seed) == ["10.44.0.1", "10.36.0.1"]
