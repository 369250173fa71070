"""Measures gossip's round trips on Topology Zoo graphs, against those of the fastest paths.

The delays are those of light in fiber between the nodes' coordinates.  Exits with 1 if a graph's
mean ratio exceeds 1.03, or if a route changes after the network has settled.
"""

from __future__ import annotations

import argparse
import itertools
import math
import statistics
import sys
from pathlib import Path
from typing import NamedTuple

from podwire.agents.gossip.core.settings import GossipSettings
from podwire.emulator.net.graphs.exchange_formats import parse_graph
from tests.generated.routing import limits
from tests.generated.routing.costs import FastestPaths
from tests.generated.routing.graph import Graph, Paths, Use
from tests.generated.routing.network import LATENCY_S, Network
from tests.generated.routing.observation import follow_routes
from tests.generated.routing.runner import CHECK_S

MAX_MEAN_RATIO = 1.03
STEADY_S = 60.0


class Measurement(NamedTuple):
    """The round trips of all connected pairs as multiples of the best; infinite without a route."""

    mean_ratio: float
    worst_ratio: float
    route_changes: int

    @property
    def passes(self) -> bool:
        return self.mean_ratio <= MAX_MEAN_RATIO and not self.route_changes


class _JitteryNetwork(Network):
    """Lengthens the delay of each packet by a random share of up to ``jitter``."""

    jitter = 0.0

    def _delay_s(self, link: tuple[int, int], size: int) -> float:
        return super()._delay_s(link, size) * (1 + self.jitter * self.rng.random())


def read_graph(path: Path) -> Graph:
    """Return the links and delays of a GML or GraphML file."""
    zoo = parse_graph(path.read_text(encoding="utf-8"), path.name, by_distance=True)
    graph = Graph(zoo.nodes)
    for link in itertools.permutations(range(zoo.nodes), 2):
        if zoo.carries(*link):
            impairments = zoo.impairments_between(*map(zoo.name_of, link))
            graph.latency_s[link] = sum(each.delay_s for each in impairments)
        else:
            graph.cuts.add(link)
    return graph


def measure(graph: Graph, metric: str, seed: int, jitter: float = 0.0) -> Measurement:
    """Let an idle network settle, watch its routes, and then follow them."""
    network = _JitteryNetwork(graph, seed, settings=GossipSettings(metric=metric))
    network.jitter = jitter
    network.start_all()
    settled_at = limits.measuring_s(graph.size)
    before = after = _route_changes_until(network, settled_at)
    while network.now < settled_at + STEADY_S:
        after = _route_changes_until(network, network.now + CHECK_S)

    oracle, ratios = FastestPaths(graph, 2 * LATENCY_S), []
    for component in Paths(graph, Use.GOSSIP).components():
        for pair in itertools.permutations(component, 2):
            path = follow_routes(network, *pair)
            taken_s = oracle.round_trip_s(path) if path else math.inf
            ratios.append(taken_s / oracle.round_trip_s(oracle.best(*pair)))
    return Measurement(statistics.fmean(ratios), max(ratios), after - before)


def _route_changes_until(network: Network, end: float) -> int:
    network.run_until(end)
    network.refresh_routes()
    return sum(host.route_changes for host in network.hosts.values())


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.generated.routing.zoo", description=__doc__
    )
    add = parser.add_argument
    add("files", nargs="+", type=Path, help="GML or GraphML files of the Internet Topology Zoo")
    add("--metric", choices=("latency", "hops"), default="latency")
    add("--jitter", type=float, default=0.0, help="the largest random share added to a delay")
    add("--seed", type=int, default=1)
    args, results = parser.parse_args(), []
    for path in args.files:
        graph = read_graph(path)
        results.append(result := measure(graph, args.metric, args.seed, args.jitter))
        print(
            f"{path.stem}, {graph.size} nodes: mean {result.mean_ratio:.3f} x, worst "
            f"{result.worst_ratio:.2f} x, {result.route_changes} route changes in {STEADY_S:.0f} s",
            flush=True,
        )
    return int(not all(result.passes for result in results))


if __name__ == "__main__":
    sys.exit(main())
