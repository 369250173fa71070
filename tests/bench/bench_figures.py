"""Memory, large clusters, many pods and Services, and etcd: ``python -m tests.bench figures``."""

from __future__ import annotations

import asyncio
import statistics
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.etcd.core.pb import rpc_pb2 as pb
from tests.bench.bgp import bird_meshes
from tests.bench.cluster import bench_growth, bench_memory, bench_nodes
from tests.bench.cluster.bench_cluster import pss_kib, status_of
from tests.bench.etcd import bench_etcd
from tests.bench.networks import bench_calico
from tests.bench.rows import Row, show
from tests.bench.trees import tree
from tests.support.etcd.etcd_servers import process_etcd, real_etcd_binary

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.bench.trees import Tree

ETCD_CLIENTS: Final = 64
ETCD_S: Final = 2.0


def small_cluster(ours: Tree) -> Row:
    """Measure the memory of a cluster of the default size."""
    with ours.cluster(3) as podwire:
        each = statistics.median(pss_kib(node["pid"]) for node in status_of(podwire)["nodes"])
    return Row("Memory (PSS) of one of 3 nodes", each * 1.024 / 1000, "MB")


def calico(ours: Tree, nodes: int, *, with_bird: bool = False) -> Row:
    """BIRD's daemons only open their sessions: they have no cluster around them."""
    began_at = time.monotonic()
    with ours.cluster(nodes, "--network=calico") as podwire:
        cluster = bench_calico.Cluster(podwire, began_at, status_of(podwire))
        took_s = asyncio.run(cluster.all_blocks())
    bird_s = asyncio.run(bird_meshes.start_s("bird2", nodes)) if with_bird else None
    peers = {} if bird_s is None else {"a mesh of BIRD 2 alone": bird_s}
    return Row(f"Start of {nodes} Calico nodes, until all have all routes", took_s, "s", peers)


async def etcd() -> Row:
    """Both with fsync."""
    starters = {"ours": process_etcd}
    if real_etcd_binary() is not None:
        starters["etcd"] = bench_etcd.real_without_limit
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
    return Row(f"Embedded etcd: puts from {ETCD_CLIENTS} clients", rates.pop("ours"), "/s", rates)


def rows(ours: Tree) -> Iterator[Row]:
    """All of them; the largest cluster takes 10 GB of memory, with Python 3.11 19 GB."""
    yield small_cluster(ours)
    yield from bench_nodes.rows(ours, 100, idle=True)
    yield from bench_nodes.rows(ours, 300)
    yield from bench_nodes.rows(ours, 1000)
    calico(ours, 1)  # compiles its modules
    yield calico(ours, 30, with_bird=True)
    yield from bench_growth.rows(ours, 1000, 30, changes=False)
    yield from bench_growth.rows(ours, 5000, 50, changes=False)
    yield from bench_growth.rows(ours, 200, 100)
    yield from bench_growth.rows(ours, 3, 3, 10)
    yield from bench_growth.rows(ours, 3, 3, 10_000)
    yield from bench_memory.rows(ours)
    yield asyncio.run(etcd())


def main() -> None:
    """Print the table."""
    with tree() as ours:
        show(rows(ours))


if __name__ == "__main__":
    main()
