"""The start of each pod network, compared with flannel's in the same run.

``python -m tests.bench.networks.bench_starts [NETWORK …] [--nodes N …] [--busy]``

The time runs from ``podwire up`` until every node has a path to every other: a route, or in Weave
a connection with heartbeats in both directions.  A sample of the nodes must then reach each
other's pods.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import signal
import statistics
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.bench.cluster.bench_cluster import status_of
from tests.bench.cluster.bench_growth import Roles
from tests.bench.rows import Row, show
from tests.bench.trees import WITHIN_S, Tree, tree
from tests.support.cluster.convergence import POLL_S, half_of_the_cpus_taken, until_converged
from tests.support.cluster.delivery import check_sample
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

BASELINE: Final = "flannel"
TITLES: Final = {
    BASELINE: "flannel",
    "calico": "Calico's full mesh",
    "gossip": "Gossip",
    "weave": "Weave",
}
SAMPLED_NODES: Final = 4
# The smallest cluster that fills the caches of large ones.
WARM_UP_NODES: Final = 6


class Start(NamedTuple):
    """Seconds until the prompt and until convergence, and the CPU time of each component."""

    prompt_s: float
    converged_s: float
    cpu_s: dict[str, float]


def start(version: Tree, network: str, nodes: int) -> Start:
    """Start a cluster, wait until it has converged, and check it with packets."""
    began_at = time.monotonic()
    with version.cluster(nodes, f"--network={network}") as podwire:
        prompt_s = time.monotonic() - began_at
        status = status_of(podwire)
        roles, polled_at = Roles(status), time.monotonic()
        cpu_s = roles.used()
        waited_s = asyncio.run(until_converged(status["nodes"], network, WITHIN_S)) - polled_at
        # Otherwise the CPU time since the prompt is only that of the queries.
        if waited_s > POLL_S:
            cpu_s = roles.used()
        check_sample(podwire, status["nodes"][:: -max(1, nodes // SAMPLED_NODES)])
    return Start(prompt_s, prompt_s + waited_s, cpu_s)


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


def main(arguments: Sequence[str] = ()) -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("networks", nargs="*", metavar="NETWORK", help=", ".join(TITLES))
    parser.add_argument("--nodes", nargs="+", type=int, default=[50, 100])
    parser.add_argument("--rounds", type=int, default=1, help="starts of each network")
    parser.add_argument("--busy", action="store_true", help="other processes take half the CPUs")
    parser.add_argument("--cache", type=Path, help="keep bytecode here, and warm up only once")
    options = parser.parse_args(arguments)
    networks = options.networks or [name for name in TITLES if name != BASELINE]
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
        show(
            row
            for nodes in options.nodes
            for row in rows(version, networks, nodes, rounds=options.rounds, details=True)
        )


if __name__ == "__main__":
    # A benchmark that is terminated still takes its cluster down.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    main(sys.argv[1:])
