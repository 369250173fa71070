"""Decides whether a node has the routes that the cluster's declared topology allows."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from podwire.emulator.net.graphs.graph import Graph


def has_all_paths(
    graph: Graph,
    own: str,
    live: Collection[str],
    relays_to: Callable[[str], Sequence[str] | None],
) -> bool:
    """Return whether a path of real links leads to each node that the ``live`` nodes connect.

    ``relays_to`` returns None for a node without a route.  A route alone proves nothing: until a
    relay's report arrives, it seems to have all links.
    """
    absent = graph.numbers.keys() - {own, *live}
    for name in graph.numbers.keys() - graph.unreachable_from(own, without=absent) - {own}:
        relays = relays_to(name)
        if relays is None:
            return False
        for one, other in itertools.pairwise((own, *relays, name)):
            if graph.lacks_link(one, other) or graph.lacks_link(other, one):
                return False
    return True
