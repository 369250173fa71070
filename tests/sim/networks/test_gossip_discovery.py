"""Separately started gossip nodes begin alone, find each other, and follow those that move."""

from __future__ import annotations

import asyncio
import random
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.net.sim.world import World, simulate
from tests.support.networks.gossip_separate import NODES, SeparateNodes

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

SETTINGS = ("", "serf: false", "encryption: true", "behavior: memberlist")


@pytest.fixture(autouse=True)
def _no_tracebacks(caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    yield
    assert not [record for record in caplog.get_records("call") if record.exc_info]


def test_a_node_knows_only_those_that_run_and_leaves_stopped_ones_their_subnets(
    tmp_path: Path,
) -> None:
    async def scenario(world: World) -> None:
        cluster = await SeparateNodes.create(world, tmp_path)
        subnets = {}
        for number in (4, 3, 1):
            cluster.start(number, at=number)
            await asyncio.sleep(30)
            assert cluster.members(number) == {f"node-{number}": "alive"}
            assert (cluster.routes(number), cluster.nodes[number].network.faults()) == ({}, [])
            subnets[number] = cluster.subnet(number)
            await cluster.stop(number)
        assert subnets == {4: "10.244.3.0/24", 3: "10.244.7.0/24", 1: "10.244.1.0/24"}

        for number in range(NODES):
            cluster.start(number, at=number)
        await cluster.converge(within_s=1)
        assert {number: cluster.subnet(number) for number in subnets} == subnets

    simulate(scenario)


@pytest.mark.parametrize("settings", SETTINGS)
@pytest.mark.parametrize("down_s", [0, 15, 60])
def test_nodes_that_exchange_addresses_rejoin(tmp_path: Path, settings: str, down_s: int) -> None:
    async def scenario(world: World) -> None:
        cluster = await SeparateNodes.create(world, tmp_path, settings)
        for number in range(3):
            cluster.start(number, at=number)
        await cluster.converge(within_s=2)
        await cluster.stop(1)
        await cluster.stop(2)
        await asyncio.sleep(down_s)
        cluster.start(1, at=2)
        cluster.start(2, at=1)
        await cluster.converge(within_s=3)
        assert [cluster.subnet(number) for number in (1, 2)] == ["10.244.1.0/24", "10.244.2.0/24"]
        assert any("member moved: node-1 is now at" in line for line in world.trace.lines)
        await asyncio.sleep(10)
        assert [node.network.faults() for node in cluster.running.values()] == [[]] * 3

    simulate(scenario)


def test_a_deleted_node_is_no_longer_reported_as_failed(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        cluster = await SeparateNodes.create(world, tmp_path)
        cluster.start(0, at=0)
        cluster.start(3, at=3)
        await cluster.converge(within_s=2)
        await cluster.stop(3)
        await asyncio.sleep(30)
        assert cluster.nodes[0].network.faults() == ["failed: node-3"]
        del cluster.recorded[3]
        await world.until(lambda: not cluster.nodes[0].network.faults(), within_s=2)

    simulate(scenario)


def test_a_node_that_has_left_still_notices_a_failure(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        cluster = await SeparateNodes.create(world, tmp_path)
        cluster.start(0, at=0)
        cluster.start(1, at=1)
        await cluster.converge(within_s=2)
        await cluster.stop(1)
        await cluster.nodes[0].network.leave()
        await world.until(lambda: cluster.members(0)["node-1"] == "failed", within_s=60)

    simulate(scenario)


def test_a_node_is_not_joined_after_serf_leave_until_its_daemon_restarts(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        cluster = await SeparateNodes.create(world, tmp_path)
        cluster.start(0, at=0)
        cluster.start(1, at=1)
        await cluster.converge(within_s=2)
        await cluster.nodes[1].run("serf", "leave")
        await cluster.stop(0)
        cluster.start(2, at=0)
        await asyncio.sleep(3)
        assert "node-2" not in cluster.members(1)
        await cluster.nodes[1].run("systemctl", "restart", "gossip")
        await cluster.converge(within_s=3)

    simulate(scenario)


@pytest.mark.parametrize("seed", range(4))
def test_nodes_merge_after_random_starts_stops_and_partitions(tmp_path: Path, seed: int) -> None:
    settings, rng = SETTINGS[seed % len(SETTINGS)], random.Random(seed)

    async def scenario(world: World) -> None:
        cluster = await SeparateNodes.create(world, tmp_path, settings)
        places: dict[int, int] = {}

        def start(number: int) -> None:
            places[number] = rng.choice([at for at in range(NODES) if at not in places.values()])
            cluster.start(number, places[number])

        for _ in range(25):
            number = rng.randrange(NODES)
            if number not in places:
                start(number)
            elif rng.random() < 0.3:
                others = [node.host for node in cluster.nodes if node is not cluster.nodes[number]]
                world.fabric.partition([cluster.nodes[number].host], others)
            else:
                del places[number]
                await cluster.stop(number, gracefully=rng.random() < 0.5)
            if rng.random() < 0.2:
                world.fabric.heal()
            await asyncio.sleep(rng.choice((0.01, 0.01, 0.5, 3, 20)))
        world.fabric.heal()
        for number in sorted(set(range(NODES)) - places.keys()):
            start(number)
        # memberlist retries a failed member about every 30 s.
        await cluster.converge(within_s=120 if "memberlist" in settings else 10)
        # The warning about a connection that a partition has broken stays for a while.
        await world.until(
            lambda: not any(node.network.faults() for node in cluster.nodes), within_s=90
        )

    simulate(scenario, seed=seed)
