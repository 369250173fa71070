"""Decides whether a node has the routes that the cluster's declared topology allows."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

from podwire.agents.gossip.core.links.report import parse_report

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.agents.gossip.core.streams import MemberRecord
    from podwire.emulator.net.graphs.graph import Graph


def has_all_paths(
    graph: Graph,
    own: MemberRecord,
    live: Mapping[str, MemberRecord],
    relays_to: Callable[[str], Sequence[str] | None],
) -> bool:
    """Return whether a path of real links leads to each node that the ``live`` nodes connect.

    ``relays_to`` returns None for a node without a route.  A route alone proves nothing: until a
    relay's report arrives, it seems to have all links.  For the way back, each unlinked node must
    have reported its missing link to this one, which shows that it has heard of this node.
    """
    absent = graph.numbers.keys() - {own.name, *live}
    unreachable = graph.unreachable_from(own.name, without=absent)
    for name in graph.unlinked_from(own.name) - unreachable:
        report = parse_report(live[name].meta)
        if report is not None and own.ip not in report.down:
            return False
    for name in graph.numbers.keys() - unreachable - {own.name}:
        relays = relays_to(name)
        if relays is None:
            return False
        for one, other in itertools.pairwise((own.name, *relays, name)):
            if graph.lacks_link(one, other) or graph.lacks_link(other, one):
                return False
    return True
