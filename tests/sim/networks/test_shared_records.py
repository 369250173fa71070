"""The nodes of one process share their records of each other, and still change independently."""

from __future__ import annotations

import asyncio
import gc
from collections import Counter
from typing import TYPE_CHECKING

import pytest

from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.virtual.simulated import start_nodes
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.sim.world import World, simulate

if TYPE_CHECKING:
    from pathlib import Path

NODES = 12
PAIRS = NODES * (NODES - 1)


def count_objects() -> Counter[str]:
    gc.collect()
    return Counter(type(each).__name__ for each in gc.get_objects())


@pytest.mark.parametrize(
    ("network", "records"),
    [
        ("flannel", ("Peer", "Lease", "LeaseAttrs")),
        ("gossip", ("Peer", "MemberRecord", "PodRoute")),
    ],
)
def test_records_exist_for_each_node_and_not_for_each_pair(
    network: str, records: tuple[str, ...], tmp_path: Path
) -> None:
    async def scenario(world: World) -> None:
        before = count_objects()
        settings = load_spec(f"network: {{type: {network}}}").network
        nodes = await start_nodes(world, settings, tmp_path, count=NODES, etcd=network == "flannel")
        await asyncio.sleep(2)
        created = count_objects() - before
        for record in records:
            assert NODES <= created[record] < PAIRS / 2, record

        one, other, target, *_ = nodes
        pod = await target.add_pod()
        there = await other.add_pod()
        address = parse_ip(pod.ip)
        route = one.kernel.root.main.lookup(address)
        assert route is not None
        assert route is other.kernel.root.main.lookup(address)

        assert await one.run("ip", "route", "del", str(route.dst)) == ""
        assert str(route.dst) not in await one.run("ip", "route")
        assert str(route.dst) in await other.run("ip", "route")
        reply = await there.network.ping(pod.ip)
        assert reply is not None
        assert reply.ok

    simulate(scenario)
