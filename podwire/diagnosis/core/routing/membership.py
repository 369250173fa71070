"""Finds running nodes that are missing from each other's gossip member lists.

A daemon retries a member that has failed, but not one that has left.  If both sides of a partition
force each other to leave, the cluster therefore stays split when the partition ends.

A *gap* is a node and a running peer that it lists as left, or not at all.  The pairs without a gap
connect the nodes into *parts*, and the remedy joins each further part to the largest one.
"""

from __future__ import annotations

from itertools import product
from typing import TYPE_CHECKING

from podwire.diagnosis.core.model.finding import Depth, FindingKind, about_machine
from podwire.diagnosis.core.model.obstacle import (
    MAX_NAMES,
    MAX_REPAIRED,
    Breaks,
    Obstacle,
    breaking_routes,
    in_natural_order,
    listed,
    on_node,
    sides,
)
from podwire.diagnosis.core.routing.links import cut_peers
from podwire.emulator.base.remedy import Remedy

if TYPE_CHECKING:
    from collections.abc import Collection, Container, Iterator, Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import MemberList

    # A node, and a peer that is missing from its member list.
    _Gap = tuple[str, str]
    _Part = Sequence[str]


def splits(evidence: Evidence, roots: Sequence[Obstacle]) -> Iterator[Obstacle]:
    """Yield the obstacles between the parts of a split cluster; they share one finding.

    ``roots`` are the obstacles that are already known, such as cut links.  A peer that one of them
    keeps a node from finding is no gap.
    """
    member_lists = _active_member_lists(evidence)
    left, unknown = _gaps(member_lists, roots)
    if unknown and (graph := evidence.topology.graph):
        unreachable = {name: graph.unreachable_from(name) for name in member_lists}
        unknown = [(name, peer) for name, peer in unknown if peer not in unreachable[name]]
    gaps = [*left, *unknown]
    if not gaps:
        return

    if left:
        example = _describe_left(left)
        action = "Make the nodes join each other again"
    else:
        example = _describe_unknown(unknown)
        action = "Wait until the nodes find each other again, or make them join"
    parts = connected_parts(member_lists.keys(), gaps)
    joins = _joins(evidence, parts) if len(parts) > 1 else gaps[:1]
    if len(joins) > MAX_REPAIRED:
        action += f" (here {MAX_REPAIRED + 1} of {len(parts)} parts)"
    commands = []
    for name, peer in joins[:MAX_REPAIRED]:
        commands.append(on_node(name, [("serf", "join", member_lists[peer]["address"])]))

    node, _ = gaps[0]
    daemon = member_lists[node]["daemon"]
    finding = about_machine(
        FindingKind.CLUSTER_SPLIT,
        Depth.SESSION,
        node,
        problem=f"The {daemon} cluster is split{_describe_parts(parts)}: {example}",
        so="routes between their pods are missing",
        remedy=Remedy(action, *commands),
    )
    # An obstacle lies between two sets of nodes, so the pairs are grouped into such sets.
    for near, far in sides(gaps):
        yield Obstacle(finding, Breaks.ROUTES | Breaks.PODS, near, far)


def _active_member_lists(evidence: Evidence) -> dict[str, MemberList]:
    """Return the member list of each node that has started and takes part in the cluster."""
    member_lists = {}
    for name, node in evidence.nodes.items():
        member_list = node["member_list"]
        if member_list and member_list["is_active"] and name not in evidence.starting:
            member_lists[name] = member_list
    return member_lists


def _gaps(
    member_lists: Mapping[str, MemberList], roots: Sequence[Obstacle]
) -> tuple[list[_Gap], list[_Gap]]:
    """Return the gaps whose peer is listed as left, and those whose peer is unknown."""
    breaking = breaking_routes(roots)
    left, unknown = [], []
    for name, member_list in member_lists.items():
        for peer in member_list["left"]:
            if peer in member_lists:
                left.append((name, peer))
        # A daemon looks for unknown nodes by itself, and finds them when their obstacle is gone.
        for peer in member_list["unknown"]:
            if peer in member_lists and not any(root.separates(name, peer) for root in breaking):
                unknown.append((name, peer))
    return left, unknown


def connected_parts(names: Collection[str], gaps: Sequence[_Gap]) -> list[list[str]]:
    """Return the groups of nodes that pairs without a gap connect, the largest first."""
    separated_from: dict[str, set[str]] = {name: set() for name in names}
    for name, peer in gaps:
        separated_from[name].add(peer)
        separated_from[peer].add(name)

    parts = []
    remaining = in_natural_order(names)
    while remaining:
        # This is a breadth-first search: the part grows while the loop runs over it.
        part = [remaining.pop(0)]
        for member in part:
            part += [name for name in remaining if name not in separated_from[member]]
            remaining = [name for name in remaining if name in separated_from[member]]
        parts.append(part)
    return sorted(parts, key=len, reverse=True)


def _describe_parts(parts: Sequence[_Part]) -> str:
    """Return a phrase such as " into 2 parts (a and b; c)"; "" for a single part."""
    if len(parts) == 1:
        return ""
    names = [listed(part) for part in parts[:MAX_NAMES]]
    if len(parts) > MAX_NAMES:
        names.append("...")
    return f" into {len(parts)} parts ({'; '.join(names)})"


def _describe_left(gaps: Sequence[_Gap]) -> str:
    name, peers = _example(gaps)
    runs = "it is running" if len(peers) == 1 else "they are running"
    return f"{name} lists {listed(peers)} as left, as after 'serf force-leave', although {runs}"


def _describe_unknown(gaps: Sequence[_Gap]) -> str:
    name, peers = _example(gaps)
    return f"{name}'s member list lacks {listed(peers)}, as after 'serf force-leave -prune'"


def _example(gaps: Sequence[_Gap]) -> tuple[str, list[str]]:
    """Return the first node with a gap, and all peers that it misses."""
    first, _ = gaps[0]
    return first, [peer for name, peer in gaps if name == first]


def _joins(evidence: Evidence, parts: Sequence[_Part]) -> list[tuple[str, str]]:
    """Choose pairs of nodes that connect all parts, if possible over links that are not cut."""
    cut = set()
    for name, node in evidence.nodes.items():
        for peer in cut_peers(node):
            cut.add(frozenset((name, peer)))

    joins = []
    joined, waiting = list(parts[0]), list(parts[1:])
    while waiting:
        part, name, peer = _next_join(waiting, joined, cut)
        joins.append((name, peer))
        joined += part
        waiting.remove(part)
    return joins


def _next_join(
    waiting: Sequence[_Part], joined: Sequence[str], cut: Container[frozenset[str]]
) -> tuple[_Part, str, str]:
    """Return a waiting part, one of its nodes, and the joined node that this one should contact."""
    for part in waiting:
        for name, peer in product(part, joined):
            if frozenset((name, peer)) not in cut:
                return part, name, peer
    # All links are cut, so the command works only after a repair.
    return waiting[0], waiting[0][0], joined[0]
