"""The connected graphs that remain of a full mesh after the cuts."""

from __future__ import annotations

import itertools
import random
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable

# Two node numbers, the lower one first.
Link = tuple[int, int]


class Graph(NamedTuple):
    """Nodes are numbered from 0; ``links`` are those that keep working."""

    name: str
    nodes: int
    links: frozenset[Link]

    @property
    def cuts(self) -> list[Link]:
        """The links of the full mesh that fail."""
        return sorted(full_mesh(range(self.nodes)) - self.links)


def full_mesh(nodes: Iterable[int]) -> frozenset[Link]:
    """Return all links between these nodes, which must be in ascending order."""
    return frozenset(itertools.combinations(nodes, 2))


def _line(nodes: int) -> frozenset[Link]:
    return frozenset(itertools.pairwise(range(nodes)))


def _random_links(nodes: int, count: int, seed: int) -> frozenset[Link]:
    """Return a random spanning tree, and further random links up to ``count``."""
    rng = random.Random(seed)
    tree = frozenset((rng.randrange(node), node) for node in range(1, nodes))
    others = sorted(full_mesh(range(nodes)) - tree)
    return tree | frozenset(rng.sample(others, count - len(tree)))


GRAPHS: Final = (
    Graph("line", 7, _line(7)),
    Graph("ring", 8, _line(8) | {(0, 7)}),
    Graph("star", 8, frozenset((0, node) for node in range(1, 8))),
    Graph("tree", 10, frozenset(((node - 1) // 2, node) for node in range(1, 10))),
    Graph("two-sites", 8, full_mesh(range(4)) | full_mesh(range(4, 8)) | {(3, 4)}),
    Graph("bridge", 9, full_mesh(range(5)) | full_mesh(range(4, 9))),
    Graph("random", 12, _random_links(12, 22, seed=0)),
)
