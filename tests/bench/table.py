"""The main figures in one run and one table, each beside its peers: ``python -m tests.bench``."""

from __future__ import annotations

import asyncio
import statistics
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.etcd.core.pb import rpc_pb2 as pb
from tests.bench import (
    bench_calico,
    bench_etcd,
    bench_growth,
    bench_memory,
    bench_nodes,
    bench_packets,
    bird_meshes,
)
from tests.bench.bench_cluster import status_of
from tests.bench.rows import Row, show
from tests.bench.trees import FIRST_RELEASE, tree
from tests.support.etcd_servers import process_etcd, real_etcd_binary

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.bench.trees import Tree

STARTS: Final = 11
ETCD_CLIENTS: Final = 64
ETCD_S: Final = 2.0


def small_start(ours: Tree) -> Row:
    """In turns with the first release."""
    with tree(FIRST_RELEASE) as first:
        runs = [[bench_nodes.prompt_s(each, 3) for each in (ours, first)] for _ in range(STARTS)]
    own, theirs = map(statistics.median, zip(*runs, strict=True))
    return Row("3 nodes up, prompt back", own, "s", {"the first release": theirs})


def calico(ours: Tree, nodes: int, *, with_bird: bool = False) -> Row:
    """BIRD's daemons only open their sessions: they have no cluster around them."""
    began_at = time.monotonic()
    with ours.cluster(nodes, "--network=calico") as podwire:
        cluster = bench_calico.Cluster(podwire, began_at, status_of(podwire))
        took_s = asyncio.run(cluster.all_blocks())
    bird_s = asyncio.run(bird_meshes.start_s("bird2", nodes)) if with_bird else None
    peers = {} if bird_s is None else {"a mesh of BIRD 2 alone": bird_s}
    return Row(f"Calico, {nodes} nodes, every block in every node", took_s, "s", peers)


async def etcd() -> Row:
    """Both with fsync."""
    starters = {"ours": process_etcd}
    if real_etcd_binary() is not None:
        starters["the real one"] = bench_etcd.real_without_limit
    puts = [
        pb.PutRequest(key=b"key%06d" % number, value=bench_etcd.VALUE).SerializeToString()
        for number in range(bench_etcd.KEYS)
    ]
    rates = {}
    for name, start in starters.items():
        with tempfile.TemporaryDirectory(prefix="pw-bench-") as folder:
            async with start(Path(folder, "data")) as server:
                path = "/etcdserverpb.KV/Put"
                rates[name] = (
                    await bench_etcd.rate(server, path, puts, ETCD_CLIENTS, ETCD_S)
                ).per_s
    return Row(f"puts of etcd, {ETCD_CLIENTS} clients", rates.pop("ours"), "/s", rates)


def rows(ours: Tree) -> Iterator[Row]:
    """All of them; the largest cluster takes 10 GB of memory, with Python 3.11 19 GB."""
    yield small_start(ours)
    yield from bench_nodes.rows(ours, 100, idle=True)
    yield from bench_nodes.rows(ours, 300)
    yield from bench_nodes.rows(ours, 1000)
    calico(ours, 1)  # compiles its modules
    yield calico(ours, 30, with_bird=True)
    yield calico(ours, 100)
    yield from bench_growth.rows(ours, 1000, 30, changes=False)
    yield from bench_growth.rows(ours, 5000, 50, changes=False)
    yield from bench_growth.rows(ours, 200, 100)
    yield from bench_growth.rows(ours, 3, 3, 10)
    yield from bench_growth.rows(ours, 3, 3, 10_000)
    yield from bench_memory.rows(ours)
    yield from bench_packets.rows(ours)
    yield asyncio.run(etcd())


def main() -> None:
    """Print the table."""
    with tree() as ours:
        show(rows(ours))
