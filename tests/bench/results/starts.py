"""The tables of startup times."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from tests.bench.bgp import bird_meshes
from tests.bench.cluster import bench_nodes, bench_start, mininet_hosts
from tests.bench.cluster.bench_cluster import node_mb, status_of
from tests.bench.networks import bench_starts
from tests.bench.rows import amount, header, left_out, line, ratios_to, rounded
from tests.support.cluster.delivery import check_sample

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.bench.results.setup import Setup

NETWORKS: Final = ("calico", "gossip", "weave")
MININET: Final = "Mininet, hosts without Kubernetes"
BIRD: Final = "a mesh of BIRD 2 alone"


def _line(what: str, took_s: float, memory_mb: float, ratio: str) -> str:
    return line(what, amount(took_s, "s"), amount(memory_mb, "MB"), ratio)


def _mininet(hosts: int) -> dict[str, float]:
    try:
        mininet_hosts.start_s(2)  # writes its bytecode
        return {MININET: mininet_hosts.start_s(hosts)}
    except mininet_hosts.UnavailableError as error:
        left_out("Mininet", str(error))
        return {}


def _bird(daemons: int) -> dict[str, float]:
    took_s = asyncio.run(bird_meshes.start_s("bird2", daemons))
    if took_s is None:
        left_out(BIRD, "BIRD 2 is not installed, or its sessions did not come up")
        return {}
    return {BIRD: took_s}


def start(setup: Setup) -> Iterator[str]:
    """Start the default cluster, and each pod network."""
    ours, nodes = setup.working, setup.sizes.network_nodes
    yield header("Cluster", "Start", "Memory of a node", "Ratio of the start")
    with ours.cluster(3, dns=True) as podwire:
        memory_mb = node_mb(status_of(podwire))
    small = bench_start.row(ours, setup.sizes.small_starts)
    yield _line("3 nodes", small.value, memory_mb, ratios_to(small.value, small.peers, "s"))

    bench_starts.warm_up(ours, NETWORKS)
    flannel = bench_starts.start(ours, "flannel", nodes)
    ratio = ratios_to(flannel.converged_s, _mininet(nodes), "s")
    yield _line(f"{nodes} nodes, flannel", flannel.converged_s, flannel.node_mb, ratio)
    for network in NETWORKS:
        other = bench_starts.start(ours, network, nodes)
        what = f"{nodes} nodes, {bench_starts.TITLES[network]}"
        ratio = f"{rounded(other.converged_s / flannel.converged_s)} × flannel"
        yield _line(what, other.converged_s, other.node_mb, ratio)

    nodes = setup.sizes.bird_nodes
    calico = bench_starts.start(ours, "calico", nodes)
    what = f"{nodes} nodes, {bench_starts.TITLES['calico']}"
    ratio = ratios_to(calico.converged_s, _bird(nodes), "s")
    yield _line(what, calico.converged_s, calico.node_mb, ratio)


def large(setup: Setup) -> Iterator[str]:
    """Start large flannel clusters; the largest takes 10 GB of memory."""
    bench_starts.warm_up(setup.working, ())
    cpu_times = ("CPU time of etcd", "Of the control plane", "Of the nodes")
    yield header("Nodes", "Start", *cpu_times, "Memory of a node")
    for nodes in setup.sizes.large_nodes:
        with bench_nodes.started(setup.working, nodes) as cluster:
            step = max(1, nodes // bench_starts.SAMPLED_NODES)
            check_sample(cluster.podwire, cluster.status["nodes"][::-step])
        times = (amount(each, "s") for each in (cluster.took_s, *cluster.cpu_s.values()))
        yield line(f"{nodes:,}", *times, amount(cluster.node_mb, "MB"))
