"""The links between a cluster's nodes, and the paths over them."""

from __future__ import annotations

import itertools
from collections import defaultdict, deque
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.faults import Impairment, LinkFault, machines
from podwire.emulator.net.steps import DropOrigin

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence, Set

# A relay needs two other nodes.
MIN_NODES: Final = 3
# Of a comparison: every packet crosses the emulated kernels, so a run of this size takes minutes.
MAX_NODES: Final = 100
# Of a graph: as many as a cluster can have on one host.
MAX_GRAPH_NODES: Final = 1000
# A full mesh of 100 nodes fits.  The cluster's status lists every link.
MAX_LINKS: Final = 5000
# Of one link in one direction: twice the interval in which gossip expects a probe's response.
MAX_LATENCY_S: Final = 2.0
# A path of links without a declared cost costs its hops.  The maximum is that of OSPF.
DEFAULT_COST: Final = 1
MAX_COST: Final = 65_535

# Two nodes by their numbers.  For a link, the lower number comes first.
Pair = tuple[int, int]


def link_between(one: int, other: int) -> Pair:
    """Return the link of two nodes, given in any order."""
    return min(one, other), max(one, other)


def full_mesh(nodes: Iterable[int]) -> set[Pair]:
    """Return all links between these nodes."""
    return set(itertools.combinations(sorted(nodes), 2))


def check_size(nodes: int, links: int = 0) -> None:
    """Raise UsageError if a graph would be too small or too large."""
    if not MIN_NODES <= nodes <= MAX_GRAPH_NODES:
        raise UsageError(f"a topology has {MIN_NODES} to {MAX_GRAPH_NODES} nodes, got {nodes}")
    if links > MAX_LINKS:
        raise UsageError(f"a topology has at most {MAX_LINKS} links, got {links}")


@dataclass(frozen=True)
class Graph:
    """The nodes 0 to ``nodes - 1`` and their links.

    ``links`` work in both directions, and only they count for paths: routing protocols do not use
    a link that fails in one direction.  ``one_way`` has the remaining direction of such links, as
    source and destination.  ``impairments`` has the loss and latency of single links, and
    ``all_links`` adds to them.  Without ``names``, the nodes are node-0, node-1 and so on; the
    graph of a cluster always has names.  ``costs`` has those that are not the default; they are
    input for routing protocols, and do nothing to packets.  ``unused`` is the warning about the
    measurements in the graph's file that have no effect, if there are any.
    """

    nodes: int
    links: frozenset[Pair]
    one_way: frozenset[Pair] = frozenset()
    impairments: Mapping[Pair, Impairment] = field(default_factory=dict, hash=False)
    names: tuple[str, ...] = ()
    all_links: Impairment = Impairment()  # noqa: RUF009 - it is immutable
    costs: Mapping[Pair, int] = field(default_factory=dict, hash=False)
    unused: str = field(default="", compare=False)

    @classmethod
    def of_directions(cls, names: Sequence[str], directions: Set[Pair]) -> Graph:
        """Return the graph that carries packets from each source to its destination."""
        one_way = {(one, other) for one, other in directions if (other, one) not in directions}
        links = {link_between(*direction) for direction in directions - one_way}
        has_names = any(name != f"node-{number}" for number, name in enumerate(names))
        return cls(
            len(names), frozenset(links), frozenset(one_way), {}, (*names,) if has_names else ()
        )

    @property
    def link_count(self) -> int:
        """The number of links, including the one-way links."""
        return len(self.links) + len(self.one_way)

    def name_of(self, node: int) -> str:
        """Return a node's host name."""
        return self.names[node] if self.names else f"node-{node}"

    @cached_property
    def numbers(self) -> Mapping[str, int]:
        """The nodes' numbers, by host name."""
        return {self.name_of(node): node for node in range(self.nodes)}

    def cost(self, one: int, other: int) -> int:
        """Return the cost of a link, which is the same in both directions."""
        return self.costs.get(link_between(one, other), DEFAULT_COST)

    def lacks_link(self, source: str, destination: str) -> bool:
        """Return whether these are two of the nodes, and have no link in this direction."""
        one, other = self.numbers.get(source), self.numbers.get(destination)
        return not (one is None or other is None or one == other or self.carries(one, other))

    def unlinked_from(self, name: str) -> set[str]:
        """Return the other nodes with which a node has no two-way link."""
        lacks = self.lacks_link
        return {other for other in self.numbers if lacks(name, other) or lacks(other, name)}

    def unreachable_from(self, name: str, without: Iterable[str] = ()) -> set[str]:
        """Return the nodes to which a node has no path, if those in ``without`` are down."""
        if name not in self.numbers:
            return set()
        down = {self.numbers[each] for each in without}
        reached = _distances_from(self.numbers[name], self._neighbors, down)
        return {other for other, number in self.numbers.items() if number not in reached}

    def impairments_between(self, source: str, destination: str) -> tuple[Impairment, ...]:
        """Return what the packets between two machines suffer, with reasons for traces."""
        one, other = self.numbers.get(source), self.numbers.get(destination)
        if one is None or other is None or one == other:
            return ()
        if not self.carries(one, other):
            reason = f"the topology has no link from {source} to {destination}"
            return (Impairment(100, reason, origin=DropOrigin.NO_LINK),)
        link = f"the topology's link from {source} to {destination}"
        return tuple(
            each._replace(reason=f"{link} {each.describe()}", origin=DropOrigin.TOPOLOGY)
            for each in (self.impairments.get(link_between(one, other)), self.all_links)
            if each is not None and each != Impairment()
        )

    def to_json(self) -> dict[str, Any]:
        """Return the form that ``podwire status -o json`` prints; ends are positions in nodes."""
        links = [
            {
                "ends": [*ends],
                **({"one_way": True} if ends in self.one_way else {}),
                **({"cost": self.cost(*ends)} if link_between(*ends) in self.costs else {}),
                **_settings(self.impairments.get(link_between(*ends), Impairment())),
            }
            for ends in sorted(self.links | self.one_way)
        ]
        return {"nodes": [*self.numbers], "links": links, **_settings(self.all_links)}

    @classmethod
    def from_json(cls, value: Mapping[str, Any]) -> Graph:
        """Parse the result of ``to_json``."""
        links = {(each["ends"][0], each["ends"][1]): each for each in value["links"]}
        one_way = frozenset(ends for ends, each in links.items() if each.get("one_way"))
        impairments = {link_between(*ends): _impairment(each) for ends, each in links.items()}
        return cls(
            len(value["nodes"]),
            frozenset(links) - one_way,
            one_way,
            {link: each for link, each in impairments.items() if each != Impairment()},
            tuple(value["nodes"]),
            _impairment(value),
            {link_between(*ends): each["cost"] for ends, each in links.items() if "cost" in each},
        )

    def carries(self, source: int, destination: int) -> bool:
        """Return whether packets can travel directly in this direction."""
        is_link = link_between(source, destination) in self.links
        return is_link or (source, destination) in self.one_way

    @cached_property
    def distances(self) -> Sequence[Mapping[int, int]]:
        """For each node, the hops of the shortest path to every node that it can reach."""
        return [_distances_from(source, self._neighbors) for source in range(self.nodes)]

    @cached_property
    def _neighbors(self) -> Sequence[Sequence[int]]:
        neighbors: list[list[int]] = [[] for _ in range(self.nodes)]
        for one, other in self.links:
            neighbors[one].append(other)
            neighbors[other].append(one)
        return neighbors

    @property
    def diameter(self) -> int:
        """The hops of the longest shortest path."""
        return max(max(hops.values()) for hops in self.distances)

    def connected_pairs(self) -> list[Pair]:
        """Return each pair of nodes that has a path, once."""
        pairs = itertools.combinations(range(self.nodes), 2)
        return [(one, other) for one, other in pairs if other in self.distances[one]]

    def faults(self, names: Sequence[str], uniform: Impairment) -> list[LinkFault]:
        """Return the faults that turn a full mesh into this graph, with ``uniform`` on all links.

        A node's equal links share one fault, because every node processes every fault.
        """
        peers: dict[tuple[int, Impairment, bool], list[str]] = defaultdict(list)
        cut = Impairment(loss=100)
        for source, destination in itertools.permutations(range(self.nodes), 2):
            if not self.carries(source, destination):
                peers[source, cut, True].append(names[destination])
        for (one, other), impairment in sorted(self.impairments.items()):
            peers[one, impairment, False].append(names[other])
        faults = [
            LinkFault(machines(names[node]), machines(*far), impairment, one_way)
            for (node, impairment, one_way), far in peers.items()
        ]
        if uniform != Impairment():
            faults.append(LinkFault(machines(*names), machines(*names), uniform))
        return faults


def _settings(impairment: Impairment) -> dict[str, float]:
    settings = {"loss": impairment.loss, "delay_s": impairment.delay_s}
    return {name: value for name, value in settings.items() if value}


def _impairment(settings: Mapping[str, Any]) -> Impairment:
    return Impairment(loss=settings.get("loss", 0), delay_s=settings.get("delay_s", 0))


def _distances_from(
    source: int, neighbors: Sequence[Sequence[int]], down: Set[int] = frozenset()
) -> dict[int, int]:
    hops, queue = {source: 0}, deque([source])
    while queue:
        node = queue.popleft()
        for neighbor in neighbors[node]:
            if neighbor not in hops and neighbor not in down:
                hops[neighbor] = hops[node] + 1
                queue.append(neighbor)
    return hops
