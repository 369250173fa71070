"""Separately started nodes find each other, share one ring, and follow new host addresses."""

from __future__ import annotations

import asyncio
import itertools
import json
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from podwire.agents.weave.core.ipam.storage import STORE
from podwire.agents.weave.network import Weave
from podwire.cluster.virtual.simulated import SimulatedNode, start_nodes
from podwire.emulator.net.addr import Prefix
from podwire.emulator.net.sim.world import World, simulate

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.agents.node_base.underlay_map import UnderlayEntry

pytestmark = pytest.mark.slow

WEAVE = Weave(Prefix.parse("10.32.0.0/12"))
# Far below the 60 s after which a silent connection closes.
WITHIN_S = 15


class Terminals:
    """Starts the ``nodes`` of a cluster file as ``podwire node`` does."""

    def __init__(self, world: World, nodes: list[SimulatedNode]) -> None:
        self.world, self.nodes = world, nodes
        self._configs = [node._machine.config for node in nodes]
        self._started: dict[str, UnderlayEntry] = {}
        self.is_partitioned = False

    @classmethod
    async def create(cls, world: World, root: Path, network: Weave = WEAVE) -> Terminals:
        return cls(world, await start_nodes(world, network, root, count=4, later=4))

    def start(self, number: int, at: int | None = None, root: Path | None = None) -> SimulatedNode:
        """Start a node, optionally on the host of node ``at``, or with another directory."""
        config = self._configs[number]
        node = self.nodes[number if at is None else at]
        own = replace(config.nodes[number], underlay=node._machine.config.host)
        kept = (each for each in self._started.values() if each.underlay != own.underlay)
        self._started = {each.name: each for each in (*kept, own)}

        def find_nodes() -> tuple[UnderlayEntry, ...]:
            visible = () if self.is_partitioned else self._started.values()
            return tuple(each for each in visible if each.name != own.name)

        node.name = own.name
        node._machine.config = replace(
            config,
            host=own.underlay,
            root=root or config.root,
            nodes=tuple(own if each.name == own.name else each for each in config.nodes),
            find_nodes=find_nodes,
            has_local_peers=False,
        )
        node.start()
        return node

    async def check_healthy(self, *nodes: SimulatedNode, within_s: float = WITHIN_S) -> None:
        """Wait for a full mesh without faults, and send packets between all nodes' pods."""
        pairs = list(itertools.permutations(nodes, 2))
        await self.world.until(
            lambda: (
                all(node.is_ready and not node.network.faults() for node in nodes)
                and all(one.network.reaches(other.name) for one, other in pairs)
            ),
            within_s=within_s,
        )
        pods = {node: await node.add_pod() for node in nodes}
        assert len({pod.ip for pod in pods.values()}) == len(nodes)
        for one, other in pairs:
            assert await pods[one].network.ping(pods[other].ip) is not None
        for node in nodes:
            connections = node.network.status()["connections"]
            assert sum(each["state"] == "established" for each in connections) == len(nodes) - 1


def seeds_on_disks(root: Path) -> set[tuple[str, ...]]:
    return {tuple(json.loads(path.read_text())["seeds"]) for path in root.rglob(STORE)} - {()}


def test_nodes_that_never_ran_are_neither_awaited_nor_dialed(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        terminals = await Terminals.create(world, tmp_path)
        first = terminals.start(2)
        await terminals.check_healthy(first, within_s=1)
        assert first.network.status()["connections"] == []
        await terminals.check_healthy(first, terminals.start(0), within_s=3)

    simulate(scenario)


@pytest.mark.parametrize("is_partitioned", [False, True])
def test_nodes_that_start_together_create_one_ring(
    tmp_path: Path, is_partitioned: bool, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario(world: World) -> None:
        terminals = await Terminals.create(world, tmp_path)
        terminals.is_partitioned = is_partitioned
        # As on separate hosts, no node sees the disk of another.
        nodes = [terminals.start(n, root=tmp_path / f"host-{n}" / "root") for n in range(4)]
        if is_partitioned:
            await asyncio.sleep(60)
            (founder,) = (node for node in nodes if node.is_ready)
            assert caplog.text.count(f"belong to unreachable nodes ({founder.name})") == 3
            terminals.is_partitioned = False
        await terminals.check_healthy(*nodes, within_s=WITHIN_S if is_partitioned else 4)
        assert len(seeds_on_disks(tmp_path)) == 1

    simulate(scenario)


def test_a_new_node_takes_over_from_a_deleted_founder(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario(world: World) -> None:
        terminals = await Terminals.create(world, tmp_path)
        founder = terminals.start(0)
        await terminals.check_healthy(founder)
        await founder.crash()
        second = terminals.start(1)
        await asyncio.sleep(60)
        assert not second.is_ready
        assert "all pod addresses belong to unreachable nodes (node-0)" in caplog.text
        second.api.nodes.remove(founder.name)
        await terminals.check_healthy(second)
        await terminals.check_healthy(second, terminals.start(0))

    simulate(scenario)


def test_a_new_node_respects_the_ring_that_stopped_nodes_have_voted_for(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        nodes = await start_nodes(world, WEAVE, tmp_path, count=3, later=1)
        voted = seeds_on_disks(tmp_path)
        for node in nodes[:2]:
            await node.crash()
        terminals = Terminals(world, nodes)
        new = terminals.start(2)
        await asyncio.sleep(60)
        await terminals.check_healthy(new, terminals.start(0), terminals.start(1))
        assert seeds_on_disks(tmp_path) == voted

    simulate(scenario)


def test_a_node_learns_of_a_takeover_although_the_taker_is_stopped(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        terminals = await Terminals.create(world, tmp_path)
        deleted, taker = map(terminals.start, range(2))
        await terminals.check_healthy(deleted, taker)
        await deleted.kill()
        deleted.api.nodes.remove(deleted.name)
        await asyncio.sleep(WITHIN_S)
        await taker.crash()
        waiting = [terminals.start(0), terminals.start(2)]
        await asyncio.sleep(WITHIN_S)
        assert not any(node.network.pod_subnets() for node in waiting)
        await terminals.check_healthy(*waiting, terminals.start(1))

    simulate(scenario)


def test_a_takeover_spares_a_range_that_was_donated_unnoticed(tmp_path: Path) -> None:
    async def scenario(world: World) -> None:
        terminals = await Terminals.create(world, tmp_path)
        donor, taker = map(terminals.start, range(2))
        await terminals.check_healthy(donor, taker)
        await taker.run("iptables", "-I", "INPUT", "-s", terminals.nodes[2].address, "-j", "DROP")
        await taker.run("iptables", "-I", "INPUT", "-s", donor.address, "-j", "DROP")
        await asyncio.sleep(90)
        recipient = terminals.start(2)
        await world.until(lambda: recipient.is_ready, within_s=WITHIN_S)
        await recipient.crash()
        await donor.crash()
        donor.api.nodes.remove(donor.name)
        await asyncio.sleep(WITHIN_S)
        owners = await taker.run("weave", "status", "ipam")
        assert "(node-0)" not in owners
        assert "(node-2)" in owners

    simulate(scenario)


def test_joining_in_order_gives_the_ranges_of_a_supervised_cluster(tmp_path: Path) -> None:
    network = replace(WEAVE, joining="inOrder", seed=1)

    async def supervised(world: World) -> list[object]:
        nodes = await start_nodes(world, network, tmp_path / "up", count=4)
        return [node.network.pod_subnets() for node in nodes]

    async def separate(world: World) -> list[object]:
        terminals = await Terminals.create(world, tmp_path / "terminals", network)
        for number in (3, 1, 2, 0):
            terminals.start(number)
            await asyncio.sleep(3)
        await terminals.check_healthy(*terminals.nodes)
        return [node.network.pod_subnets() for node in terminals.nodes]

    assert simulate(separate) == simulate(supervised)


@pytest.mark.parametrize("password", ["", "sesame"])
@pytest.mark.parametrize("hosts", [(3, 2), (2, 1), (2, 3)], ids=["move", "exchange", "shift"])
def test_peers_follow_nodes_to_other_hosts(
    tmp_path: Path, password: str, hosts: tuple[int, int]
) -> None:
    async def scenario(world: World) -> None:
        terminals = await Terminals.create(world, tmp_path, replace(WEAVE, password=password))
        staying, *leaving = map(terminals.start, range(3))
        await terminals.check_healthy(staying, *leaving)
        ranges = [node.network.pod_subnets() for node in leaving]
        for node in leaving:
            await node.crash()
        moved = []
        for number, host in enumerate(hosts, start=1):
            moved.append(terminals.start(number, at=host))
            await asyncio.sleep(2)
        await terminals.check_healthy(staying, *moved)
        assert [node.network.pod_subnets() for node in moved] == ranges
        targets = await staying.run("weave", "status", "targets")
        assert sorted(targets.split()) == [node.entry.ip for node in moved]

    simulate(scenario)
