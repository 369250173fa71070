"""The ground truth of a run: which links and nodes work at each moment."""

from __future__ import annotations

import dataclasses
import itertools
import math
from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.net.faults import Impairment
from podwire.emulator.net.graphs.graph import link_between

if TYPE_CHECKING:
    from collections.abc import Sequence, Set

    from podwire.emulator.net.graphs.graph import Graph, Pair


class Effect(NamedTuple):
    """What a scheduled fault does to the graph: it impairs ``links``, and stops nodes."""

    start_s: float
    end_s: float = math.inf
    links: frozenset[Pair] = frozenset()
    impairment: Impairment = Impairment(loss=100)
    stopped: frozenset[int] = frozenset()
    # Of a one-way fault: the nodes whose packets pass unchanged.
    spared: frozenset[int] = frozenset()

    def delay_s(self, source: int, destination: int) -> float:
        """Return the mean delay of an echo, which has no port, in this direction."""
        is_hit = link_between(source, destination) in self.links and source not in self.spared
        return self.impairment.delay_s if is_hit and not self.impairment.port else 0.0


class Period(NamedTuple):
    """The time between two changes; ``graph`` has the links that work."""

    start_s: float
    end_s: float
    graph: Graph
    stopped: frozenset[int] = frozenset()
    # Whether an echo can be lost although all routes are right.
    is_lossy: bool = False
    # An upper bound of the time that a packet takes for one link.
    hop_s: float = 0.0
    # The active faults, and the impairment of all links.
    effects: Sequence[Effect] = ()

    def latency_s(self, source: int, destination: int, base_s: float) -> float:
        """Return an echo's mean time on a link that takes ``base_s`` without impairments."""
        own = self.graph.impairments.get(link_between(source, destination), Impairment())
        return (
            base_s + own.delay_s + sum(each.delay_s(source, destination) for each in self.effects)
        )

    def connects(self, pair: Pair) -> bool:
        """Return whether a path of working links joins two nodes."""
        return pair[1] in self.graph.distances[pair[0]]


def always_connected(periods: Sequence[Period], without: Set[int]) -> Graph:
    """Return a graph with a link for each pair that is connected in all periods."""
    graph = periods[0].graph
    pairs = filter(without.isdisjoint, graph.connected_pairs())
    links = frozenset(pair for pair in pairs if all(each.connects(pair) for each in periods))
    return dataclasses.replace(graph, links=links)


def periods_of(
    graph: Graph, uniform: Impairment, effects: Sequence[Effect], length_s: float
) -> list[Period]:
    """Divide the time up to ``length_s`` at each start and end of an effect."""
    changes = {at for each in effects for at in (each.start_s, each.end_s) if at < length_s}
    periods = []
    for start_s, end_s in itertools.pairwise(sorted({0.0, *changes, length_s})):
        active = [each for each in effects if each.start_s <= start_s < each.end_s]
        cut = {link for each in active if each.impairment.loss == 100 for link in each.links}
        links = graph.links - cut
        added = [uniform, *(each.impairment for each in active if each.links & links)]
        own = [each for link, each in graph.impairments.items() if link not in cut]
        slowest_s = max((each.delay_s for each in own), default=0.0)
        period = Period(
            start_s,
            end_s,
            dataclasses.replace(graph, links=links),
            stopped=frozenset(node for each in active for node in each.stopped),
            is_lossy=any(each.loss or each.corrupt for each in (*added, *own)),
            hop_s=slowest_s + sum(each.delay_s + each.jitter_s for each in added),
            effects=(*active, Effect(start_s, end_s, links, uniform)),
        )
        periods.append(period)
    return periods
