"""The start of each pod network, compared with flannel's in the same run.

``python -m tests.bench.networks.bench_starts [NETWORK …] [--nodes N …] [--racks N] [--busy]``

The time runs from ``podwire up`` until every node has a path to every other: a route, or in Weave
a connection with heartbeats in both directions.  A sample of the nodes must then reach each
other's pods.  With ``--racks``, each network in that many racks is compared with itself on one
segment, and with ``--against COMMIT``, with itself in that commit.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import functools
import signal
import statistics
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.bench.cluster.bench_cluster import node_mb, status_of
from tests.bench.cluster.bench_growth import Roles, processor_s
from tests.bench.rows import Row, show
from tests.bench.trees import WITHIN_S, Tree, tree
from tests.support.cluster.convergence import POLL_S, half_of_the_cpus_taken, until_converged
from tests.support.cluster.delivery import check_sample
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

BASELINE: Final = "flannel"
TITLES: Final = {
    BASELINE: "flannel",
    "calico": "Calico's full mesh",
    "gossip": "gossip",
    "weave": "Weave",
}
SAMPLED_NODES: Final = 4
# The smallest cluster that fills the caches of large ones.
WARM_UP_NODES: Final = 6


class Start(NamedTuple):
    """Seconds until the prompt and until convergence, the components' CPU time, and memory."""

    prompt_s: float
    converged_s: float
    cpu_s: dict[str, float]
    node_mb: float


def start(version: Tree, network: str, nodes: int, racks: int = 0) -> Start:
    """Start a cluster, wait until it has converged, and check it with packets."""
    options = [f"--racks={racks}"] if racks else []
    began_at = time.monotonic()
    with version.cluster(nodes, f"--network={network}", *options) as podwire:
        prompt_s = time.monotonic() - began_at
        status = status_of(podwire)
        roles, polled_at = Roles(status), time.monotonic()
        cpu_s = roles.used()
        # Without tunnels, a node of Calico has no block to route to until it has a pod.
        routed = [] if racks and network == "calico" else status["nodes"]
        waited_s = max(asyncio.run(until_converged(routed, network, WITHIN_S)) - polled_at, 0)
        # Otherwise the CPU time since the prompt is only that of the queries.
        if waited_s > POLL_S:
            cpu_s = roles.used()
        if racks:
            cpu_s["routers"] = sum(processor_s(each["pid"]) for each in status["routers"])
        memory_mb = node_mb(status)
        check_sample(podwire, status["nodes"][:: -max(1, nodes // SAMPLED_NODES)])
    return Start(prompt_s, prompt_s + waited_s, cpu_s, memory_mb)


def warm_up(version: Tree, networks: Sequence[str]) -> None:
    """Compile the modules of these networks and of flannel."""
    for network in dict.fromkeys((BASELINE, *networks)):
        with version.cluster(WARM_UP_NODES, f"--network={network}"):
            pass


def rows(
    version: Tree, networks: Sequence[str], nodes: int, *, rounds: int = 1, details: bool = False
) -> Iterator[Row]:
    """Yield the medians of alternating starts; call ``warm_up`` first."""
    starts: dict[str, list[Start]] = {network: [] for network in (BASELINE, *networks)}
    for _ in range(rounds):
        for network, results in starts.items():
            results.append(start(version, network, nodes))

    def medians(network: str) -> dict[str, float]:
        figures = [
            {
                f"Start of {nodes} nodes": each.converged_s,
                "… until the prompt": each.prompt_s,
                "… CPU time": sum(each.cpu_s.values()),
                **{f"… CPU time of {role}": used_s for role, used_s in each.cpu_s.items()},
            }
            for each in starts[network]
        ]
        return {what: statistics.median(each[what] for each in figures) for what in figures[0]}

    baseline = medians(BASELINE)
    for network in networks:
        (what, took_s), *others = medians(network).items()
        yield Row(f"{what}, {TITLES[network]}", took_s, "s", {BASELINE: baseline[what]})
        if details:
            yield from (Row(what, value, "s", {BASELINE: baseline[what]}) for what, value in others)


def _cpu_s(role: str, result: Start) -> float:
    return result.cpu_s[role]


def rack_rows(
    version: Tree, network: str, nodes: int, racks: int, *, rounds: int = 1
) -> Iterator[Row]:
    """Yield the medians of alternating starts in racks and on one segment."""
    with version.cluster(2, f"--network={network}", "--racks=2"):
        pass  # compiles the modules that only routed clusters import
    pairs = [[start(version, network, nodes, each) for each in (racks, 0)] for _ in range(rounds)]
    routed, flat = zip(*pairs, strict=True)
    what = f"Start of {nodes} nodes in {racks} racks, {network}"
    figures: dict[str, Callable[[Start], float]] = {
        what: lambda each: each.converged_s,
        "… CPU time": lambda each: sum(each.cpu_s.values()),
    }
    for role in flat[0].cpu_s:
        figures[f"… of {role}"] = functools.partial(_cpu_s, role)
    for title, figure in figures.items():
        ours, theirs = (statistics.median(map(figure, starts)) for starts in (routed, flat))
        yield Row(title, ours, "s", {"one segment": theirs})
    yield Row("… of routers", statistics.median(each.cpu_s["routers"] for each in routed), "s")


def commit_rows(ours: Tree, base: Tree, network: str, nodes: int, rounds: int) -> Iterator[Row]:
    """Yield the medians of starts in two versions, which take turns to go first."""
    starts: dict[Tree, list[Start]] = {ours: [], base: []}
    for number in range(rounds):
        for version in (base, ours) if number % 2 else (ours, base):
            starts[version].append(start(version, network, nodes))
    figures: dict[str, Callable[[Start], float]] = {
        f"Start of {nodes} nodes until the prompt, {network}": lambda each: each.prompt_s,
        "… CPU time": lambda each: sum(each.cpu_s.values()),
    }
    for title, figure in figures.items():
        value, before = (statistics.median(map(figure, results)) for results in starts.values())
        yield Row(title, value, "s", {base.name: before})


def main(arguments: Sequence[str] = ()) -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("networks", nargs="*", metavar="NETWORK", help=", ".join(TITLES))
    parser.add_argument("--nodes", nargs="+", type=int, default=[50, 100])
    comparison = parser.add_mutually_exclusive_group()
    comparison.add_argument("--racks", type=int, default=0, help="compare racks with one segment")
    comparison.add_argument("--against", metavar="COMMIT", help="compare with an earlier version")
    parser.add_argument("--rounds", type=int, default=1, help="starts of each network")
    parser.add_argument("--busy", action="store_true", help="other processes take half the CPUs")
    parser.add_argument("--cache", type=Path, help="keep bytecode here, and warm up only once")
    options = parser.parse_args(arguments)
    others = [name for name in TITLES if name != BASELINE]
    networks = options.networks or ([BASELINE, "calico"] if options.racks else others)
    if unknown := [name for name in networks if name not in TITLES]:
        parser.error(f"unknown network {unknown[0]!r} (there are: {', '.join(TITLES)})")
    with contextlib.ExitStack() as stack:
        if options.cache is None:
            version = stack.enter_context(tree())
        else:
            version = Tree("working tree", ROOT, options.cache.absolute())
        if options.cache is None or not options.cache.exists():
            warm_up(version, networks)
        if options.busy:
            stack.enter_context(half_of_the_cpus_taken())
        if options.against:
            base = stack.enter_context(tree(options.against))
            warm_up(base, networks)
            show(
                row
                for nodes in options.nodes
                for network in networks
                for row in commit_rows(version, base, network, nodes, options.rounds)
            )
            return
        if options.racks:
            show(
                row
                for nodes in options.nodes
                for network in networks
                for row in rack_rows(version, network, nodes, options.racks, rounds=options.rounds)
            )
            return
        show(
            row
            for nodes in options.nodes
            for row in rows(version, networks, nodes, rounds=options.rounds, details=True)
        )


if __name__ == "__main__":
    # A benchmark that is terminated still takes its cluster down.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    main(sys.argv[1:])
