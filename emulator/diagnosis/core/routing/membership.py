"""Finds running nodes that are missing from each other's member lists.

A daemon retries a member that has failed, but not one that has left.  If both sides of a partition
force each other to leave, the cluster therefore stays split when the partition ends.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.finding import Depth, FindingKind, about_machine
from podwire.emulator.diagnosis.core.obstacle import (
    MAX_NAMES,
    MAX_REPAIRED,
    Breaks,
    Obstacle,
    in_natural_order,
    listed,
    on_node,
    sides,
)

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.node_state import MemberList

    # A node, and a peer that is missing from its member list.
    _Gap = tuple[str, str]


def splits(evidence: Evidence, roots: Sequence[Obstacle]) -> Iterator[Obstacle]:
    """Yield the obstacles between the parts of a split cluster; they share one finding."""
    lists = {
        name: node["member_list"]
        for name, node in evidence.nodes.items()
        if "member_list" in node and node["member_list"]["is_active"]
        if name not in evidence.starting
    }
    breaking = [each for each in roots if Breaks.ROUTES in each.breaks and not each.is_bypassed]
    left = [(name, peer) for name, own in lists.items() for peer in own["left"] if peer in lists]
    # A daemon looks for unknown nodes by itself, and finds them when their obstacle is gone.
    unknown = [
        (name, peer)
        for name, own in lists.items()
        for peer in own["unknown"]
        if peer in lists and not any(each.separates(name, peer) for each in breaking)
    ]
    gaps = [*left, *unknown]
    if not gaps:
        return
    parts = connected_parts(lists.keys(), gaps)
    first = gaps[0][0]
    reason = _who_has_left(left) if left else _who_is_unknown(unknown)
    cause = f"The {lists[first]['daemon']} cluster is split{_describe_parts(parts)}: {reason}"
    remedy = _remedy(evidence, lists, parts, gaps, is_forced=bool(left))
    so = "routes between their pods are missing"
    finding = about_machine(FindingKind.CLUSTER_SPLIT, Depth.SESSION, first, cause, remedy, so=so)
    for near, far in sides(gaps):
        yield Obstacle(finding, Breaks.ROUTES | Breaks.PODS, near, far)


def connected_parts(names: Collection[str], gaps: Sequence[_Gap]) -> list[list[str]]:
    """Return the groups of nodes that pairs without a gap connect, the largest first."""
    apart: dict[str, set[str]] = {name: set() for name in names}
    for name, peer in gaps:
        apart[name].add(peer)
        apart[peer].add(name)
    remaining, parts = in_natural_order(names), []
    while remaining:
        part = [remaining.pop(0)]
        for member in part:
            part += [each for each in remaining if each not in apart[member]]
            remaining = [each for each in remaining if each in apart[member]]
        parts.append(part)
    return sorted(parts, key=len, reverse=True)


def _describe_parts(parts: Sequence[Sequence[str]]) -> str:
    if len(parts) == 1:
        return ""
    names = [listed(each) for each in parts[:MAX_NAMES]]
    if parts[MAX_NAMES:]:
        names.append("...")
    return f" into {len(parts)} parts ({'; '.join(names)})"


def _who_has_left(gaps: Sequence[_Gap]) -> str:
    name, peers = _example(gaps)
    runs = "it is running" if len(peers) == 1 else "they are running"
    return f"{name} lists {listed(peers)} as left, as after 'serf force-leave', although {runs}"


def _who_is_unknown(gaps: Sequence[_Gap]) -> str:
    name, peers = _example(gaps)
    return f"{name}'s member list lacks {listed(peers)}, as after 'serf force-leave -prune'"


def _example(gaps: Sequence[_Gap]) -> tuple[str, list[str]]:
    """Return the first node with a gap, and all peers that it misses."""
    first = gaps[0][0]
    return first, [peer for name, peer in gaps if name == first]


def _remedy(
    evidence: Evidence,
    lists: Mapping[str, MemberList],
    parts: Sequence[Sequence[str]],
    gaps: Sequence[_Gap],
    *,
    is_forced: bool,
) -> str:
    joins = _joins(evidence, parts) if parts[1:] else gaps[:1]
    commands = [
        on_node(name, [("serf", "join", lists[peer]["address"])])
        for name, peer in joins[:MAX_REPAIRED]
    ]
    action = "Make the nodes join each other again"
    if not is_forced:
        action = "Wait until the nodes find each other again, or make them join"
    if joins[MAX_REPAIRED:]:
        action += f" (here {MAX_REPAIRED + 1} of {len(parts)} parts)"
    return f"{action}: {' && '.join(commands)}"


def _joins(evidence: Evidence, parts: Sequence[Sequence[str]]) -> list[_Gap]:
    """Choose pairs of nodes that connect all parts, if possible over links that are not cut."""
    cut = {
        frozenset((name, peer))
        for name, node in evidence.nodes.items()
        for link in node["links"]
        if link["loss"] == 100
        for peer in link["peers"]
    }
    joined, waiting, joins = list(parts[0]), list(parts[1:]), []
    while waiting:
        candidates = ((name, peer, part) for part in waiting for name in part for peer in joined)
        usable = (each for each in candidates if frozenset(each[:2]) not in cut)
        name, peer, part = next(usable, (waiting[0][0], joined[0], waiting[0]))
        joins.append((name, peer))
        joined += part
        waiting.remove(part)
    return joins
