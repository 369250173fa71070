"""Explains why a probe went through relays that are not those of the shortest path.

A node's route names only the first relay.  The fault that it avoids can be several links away, so
this module compares the probe's path with the one that the topology would give it without faults,
and looks up what the nodes on that one report.
"""

from __future__ import annotations

import heapq
from itertools import groupby, pairwise
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.packets.journey import journey_of, relays_of
from podwire.diagnosis.core.routing.detours import in_order
from podwire.emulator.host.control.node_state import LINK_PROBLEMS

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.net.topology import Topology

# A Service has a path to each endpoint; a trace explains this many.
MAX_PATHS: Final = 3
# Of the faults of one path.
MAX_FAULTS_NAMED: Final = 3
_NO_FORWARDING: Final = "no-forwarding"


def avoided_paths(attempt: Attempt, evidence: Evidence) -> list[list[str]]:
    """Return the nodes of each shortest path that the probes would have taken without detours."""
    paths = []
    for taken in dict.fromkeys(_relayed_paths(attempt)):
        source, target = taken[0], taken[-1]
        node = evidence.nodes.get(source)
        if node is None or target not in node["detours"]:
            continue
        shortest = shortest_path(evidence.topology, source, target)
        # The route's own comment has the daemon's reason for avoiding the direct link.
        is_explained = len(shortest) == 2 and target in node["detour_reasons"]
        if shortest and tuple(shortest) != taken and not is_explained:
            paths.append(shortest)
    return paths[:MAX_PATHS]


def _relayed_paths(attempt: Attempt) -> Iterator[tuple[str, ...]]:
    """Yield each sequence of relays that a request has passed, with the nodes at its ends."""
    for exchange in attempt.made_for("connect"):
        steps = [] if exchange.failed else journey_of(exchange).going("request")
        relays = relays_of(steps, attempt.routers)
        visited = groupby(step["node"] for step in steps if step["node"] not in attempt.routers)
        nodes = [name for name, _ in visited]
        ends = [index for index, name in enumerate(nodes) if name not in relays]
        for first, last in pairwise(ends):
            if last - first > 1:
                yield tuple(nodes[first : last + 1])


def shortest_path(topology: Topology, source: str, target: str) -> list[str]:
    """Return the nodes of the path with the fewest links; the list is empty if there is none.

    Like gossip routing, this prefers the path whose highest address is the lowest.
    """
    if topology.has_two_way_link(source, target):
        return [source, target]
    nodes = sorted(topology.of_kind("node"), key=lambda node: node.ip or node.ip6)
    remaining = {node.name: 1 << rank for rank, node in enumerate(nodes) if node.name != source}
    queue = [(0, 0, [source])]
    while queue:
        links, weight, path = heapq.heappop(queue)
        if path[-1] == target:
            return path
        for name in [each for each in remaining if topology.has_two_way_link(path[-1], each)]:
            heapq.heappush(queue, (links + 1, weight + remaining.pop(name), [*path, name]))
    return []


def avoidance_notes(paths: Sequence[Sequence[str]], evidence: Evidence) -> Iterator[str]:
    """Yield a note on each path for which the evidence has a fault."""
    for path in paths:
        faults = [*_relay_faults(path, evidence), *_link_faults(path, evidence)]
        if not faults:
            continue
        avoided = f"the path through {in_order(path[1:-1])}" if path[2:] else "the direct path"
        yield f"{avoided} is avoided: {'; '.join(faults[:MAX_FAULTS_NAMED])}"


def _relay_faults(path: Sequence[str], evidence: Evidence) -> Iterator[str]:
    for relay in path[1:-1]:
        reports = (node["link_problems"].get(relay) for node in evidence.nodes.values())
        if relay in evidence.silent:
            yield f"{relay} does not respond"
        elif _NO_FORWARDING in reports:
            yield f"{relay} does not forward packets"


def _link_faults(path: Sequence[str], evidence: Evidence) -> Iterator[str]:
    for one, other in pairwise(path):
        if one not in evidence.nodes or other not in evidence.nodes:
            continue
        reports = {
            evidence.nodes[node]["link_problems"].get(peer)
            for node, peer in ((one, other), (other, one))
        }
        # The ends can differ: one that has not found a black hole yet sees only its losses.
        for problem in ("down", "no-tunnel", "no-large-packets", "flapping", "lossy"):
            if problem in reports:
                yield f"the link between {one} and {other} {LINK_PROBLEMS[problem]}"
                break
