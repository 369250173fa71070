"""A large Weave cluster in virtual time forms its mesh first, and then holds one vote."""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from typing import TYPE_CHECKING

import pytest

import podwire
from podwire.agents.weave.core.mesh.connection import Connection
from podwire.agents.weave.core.mesh.messages import Gossip, Tag
from podwire.cluster.supervisor.startup import AT_ONCE

if TYPE_CHECKING:
    from pathlib import Path
    from typing import Any

NODES = AT_ONCE + 1


@pytest.fixture
def sent(monkeypatch: pytest.MonkeyPatch) -> Counter[str]:
    """Count the messages of each gossip channel."""
    counts = Counter[str]()

    def count(connection: Connection, kind: str, message: bytes = b"\0") -> None:
        if kind == "sent" and message[0] in (Tag.GOSSIP, Tag.UNICAST, Tag.BROADCAST):
            counts[Gossip.parse(message[0], message[1:]).channel] += 1

    monkeypatch.setattr(Connection, "notify", count)
    return counts


async def report_of(cluster: podwire.Cluster, node: str) -> dict[str, Any]:
    return json.loads((await cluster.exec(node, "weave", "report")).stdout)


async def check_full_mesh(cluster: podwire.Cluster, node: str) -> None:
    report = await report_of(cluster, node)
    peers = report["Router"]["Peers"]
    established = [sum(each["Established"] for each in peer["Connections"]) for peer in peers]
    assert established == [NODES - 1] * NODES
    assert len({entry["Peer"] for entry in report["IPAM"]["Entries"]}) == NODES


def test_the_gossip_of_a_start_is_linear_in_the_number_of_nodes(sent: Counter[str]) -> None:
    async def main() -> None:
        async with podwire.Cluster(
            nodes=NODES, network="weave", dns=False, time="virtual"
        ) as cluster:
            await check_full_mesh(cluster, f"node-{NODES - 1}")
            await asyncio.sleep(10)

    podwire.run(main, time="virtual", seed=1)
    # The collector's record, a node's own, and all others.
    assert sent["topology"] == 3 * (NODES - 1)
    # A greeting for each node; then proposal, promise, value, acceptance and ring.
    assert sent["IPallocation"] == NODES + 5 * (NODES - 1)


@pytest.mark.thorough("2")
@pytest.mark.parametrize("racks", [0, 2])
def test_the_collector_rejoins_after_a_crash_without_the_barrier(racks: int) -> None:
    async def main() -> None:
        options = {"racks": racks} if racks else {}
        async with podwire.Cluster(
            nodes=NODES, network="weave", time="virtual", **options
        ) as cluster:
            await check_full_mesh(cluster, "node-9")
            async with cluster.crash("node-0"):
                await asyncio.sleep(5)
            await asyncio.sleep(10)
            for node in ("node-0", "node-9"):
                await check_full_mesh(cluster, node)

    podwire.run(main, time="virtual", seed=2)


@pytest.mark.thorough(
    repeats="tests/sim/networks/test_weave_joining.py"
    "::test_the_last_node_requests_addresses_from_the_same_peer"
)
def test_nodes_that_join_in_order_get_the_same_addresses_in_every_run(tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    network = "{type: weave, joining: inOrder, seed: 25}"
    file.write_text(f"nodes: {NODES}\ndns: false\nnetwork: {network}\n")

    async def main() -> list[str]:
        async with podwire.Cluster(file, time="virtual") as cluster:
            listed = [await cluster.exec(f"node-{each}", "weave", "ps") for each in range(NODES)]
        return [each.stdout.split()[-1] for each in listed]

    first, second = (podwire.run(main, time="virtual", seed=seed) for seed in (3, 4))
    assert first == second
    # As in a small cluster with this seed.
    assert first[1:3] == ["10.44.0.0/12", "10.36.0.0/12"]
