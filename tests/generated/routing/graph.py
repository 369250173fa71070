"""The ground truth: which nodes run, and what each link does to packets."""

from __future__ import annotations

import enum
import itertools
from dataclasses import dataclass, field
from typing import NamedTuple

# Two nodes: the sender and the receiver, or for both directions the lower number first.
Link = tuple[int, int]
# From this loss on, a link does not count as a connection: most round trips fail.
SEVERE_LOSS = 0.5
# The MTU of the nodes' network, and so the size of a tunnel's largest packets.
FULL_SIZE = 1500


def both_ways(links: list[Link] | tuple[Link, ...]) -> tuple[Link, ...]:
    """Return both directions of each link."""
    return (*links, *((other, one) for one, other in links))


def undirected(one: int, other: int) -> Link:
    """Return the link between two nodes, whatever their order."""
    return (one, other) if one < other else (other, one)


class Flap(NamedTuple):
    """A link is down at the start of each period; periods count from the clock's zero."""

    period_s: float
    down_s: float

    def is_down(self, now: float) -> bool:
        """True if the link drops all packets at this time."""
        return now % self.period_s < self.down_s

    def next_change_s(self, now: float) -> float:
        """Return the time until the link next fails or recovers."""
        return (self.down_s if self.is_down(now) else self.period_s) - now % self.period_s


class Use(enum.Enum):
    """What a link has to be good for."""

    GOSSIP = enum.auto()
    PODS = enum.auto()
    FULL_SIZE_PACKETS = enum.auto()
    # Packets of any size, none of which may be lost.
    PODS_WITHOUT_LOSS = enum.auto()


@dataclass
class Graph:
    """A full mesh of ``size`` nodes, and its faults by direction."""

    size: int
    dead: set[int] = field(default_factory=set)
    cuts: set[Link] = field(default_factory=set)
    loss: dict[Link, float] = field(default_factory=dict)
    flaps: dict[Link, Flap] = field(default_factory=dict)
    uniform_loss: float = 0.0
    latency_s: dict[Link, float] = field(default_factory=dict)
    tunnel_drops: set[Link] = field(default_factory=set)
    not_forwarding: set[int] = field(default_factory=set)
    # The links that silently drop IP packets above a size.
    mtu: dict[Link, float] = field(default_factory=dict)
    # The links whose ``loss`` is caused by wrong checksums.
    corrupting: set[Link] = field(default_factory=set)
    # The largest random addition to a packet's latency.
    jitter_s: dict[Link, float] = field(default_factory=dict)
    # Bandwidths in bits per second; packets wait in a queue for them.
    rates: dict[Link, float] = field(default_factory=dict)
    # The bulk transfers from one node's pod to another's, with their windows in packets.
    transfers: dict[Link, float] = field(default_factory=dict)
    # For each slow node, how long it pauses at a time.
    pauses_s: dict[int, float] = field(default_factory=dict)

    @property
    def running(self) -> list[int]:
        """The nodes that are not dead."""
        return [node for node in range(self.size) if node not in self.dead]

    @property
    def hidden_faults(self) -> int:
        """The number of faults that affect pods' packets, but not gossip."""
        links = {undirected(*link) for link in (*self.tunnel_drops, *self.mtu)}
        return len(self.not_forwarding) + len(links)

    @property
    def has_varying_delays(self) -> bool:
        """True if round trips depend on chance or on the load, so that no path is the fastest."""
        return bool(self.jitter_s or self.rates or self.pauses_s)

    def is_cut(self, link: Link, now: float) -> bool:
        """True if a link is cut, or is flapping and down at this time."""
        return link in self.cuts or (link in self.flaps and self.flaps[link].is_down(now))

    def loss_between(self, one: int, other: int) -> float:
        """Return the loss of a link's worse direction, without the uniform loss."""
        return max(self.loss.get((one, other), 0.0), self.loss.get((other, one), 0.0))

    def round_trip_s(self, one: int, other: int) -> float:
        """Return the latency that was added to both directions of a link."""
        return self.latency_s.get((one, other), 0.0) + self.latency_s.get((other, one), 0.0)

    def longest_round_trip_s(self) -> float:
        """Return an upper bound of the added latency on any shortest path and back."""
        if not self.latency_s:
            return 0.0
        links = {undirected(*link) for link in self.latency_s}
        round_trips = sorted((self.round_trip_s(*link) for link in links), reverse=True)
        paths = Paths(self, Use.GOSSIP)
        diameter = max(max(paths.distances(node).values()) for node in self.running)
        return sum(round_trips[:diameter])

    def links(self, use: Use = Use.GOSSIP) -> list[Link]:
        """Return the links between running nodes that serve a use in both directions."""
        excluded = self.cuts | self.flaps.keys()
        if use is not Use.GOSSIP:
            excluded |= self.tunnel_drops
        if use in (Use.FULL_SIZE_PACKETS, Use.PODS_WITHOUT_LOSS):
            excluded |= self.mtu.keys()
        too_lossy = 0.0 if use is Use.PODS_WITHOUT_LOSS else SEVERE_LOSS
        excluded.update(link for link, loss in self.loss.items() if loss >= too_lossy)
        return [
            (one, other)
            for one, other in itertools.combinations(self.running, 2)
            if (one, other) not in excluded and (other, one) not in excluded
        ]


class Paths:
    """The shortest paths of a graph as it is now, for one use."""

    def __init__(self, graph: Graph, use: Use) -> None:
        self._neighbors: dict[int, set[int]] = {node: set() for node in graph.running}
        for one, other in both_ways(graph.links(use)):
            self._neighbors[one].add(other)
        self._dead_ends = set() if use is Use.GOSSIP else set(graph.not_forwarding)
        self._distances: dict[int, dict[int, int]] = {}

    def distances(self, source: int) -> dict[int, int]:
        """Return the hops to each node that ``source`` reaches, itself included."""
        if source not in self._neighbors:
            return {}
        if source not in self._distances:
            found, frontier, hops = {source: 0}, {source}, 0
            while frontier:
                hops += 1
                reached = set().union(*(self._neighbors[node] for node in frontier)) - found.keys()
                found.update(dict.fromkeys(reached, hops))
                frontier = reached - self._dead_ends
            self._distances[source] = found
        return self._distances[source]

    def components(self) -> list[set[int]]:
        """Return the groups of nodes that reach each other; only for ``Use.GOSSIP``."""
        groups: list[set[int]] = []
        for node in self._neighbors:
            if not any(node in group for group in groups):
                groups.append(set(self.distances(node)))
        return groups
