"""Finds the failed daemons without which cut links have no detour.

Suppose that the link between a and c is cut, and b relays their packets.  If b's gossip daemon then
fails, a and c lose each other.  By depth, the cut would be listed first, although the cluster had
coped with it.  The daemon's obstacle is therefore moved above it.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.diagnosis.core.model.finding import Depth
from podwire.diagnosis.core.model.obstacle import Breaks, listed
from podwire.diagnosis.core.routing import detours
from podwire.diagnosis.core.routing.links import cut_peers
from podwire.diagnosis.core.routing.membership import connected_parts

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.obstacle import Obstacle


def promote_failed_relays(evidence: Evidence, roots: Sequence[Obstacle]) -> None:
    """Rank the failed daemon of an indispensable relay like a failed machine, above the cuts."""
    daemon_by_relay = {}
    for name, node in evidence.nodes.items():
        member_list = node["member_list"]
        if member_list and member_list["relays"]:
            daemon_by_relay[name] = member_list["daemon"]

    for root in roots:
        if root.finding.depth is not Depth.DAEMON or Breaks.ROUTES not in root.breaks:
            continue
        if all(daemon_by_relay.get(name) == root.daemon for name in root.nodes):
            _promote_if_indispensable(root, daemon_by_relay.keys(), evidence)


def _promote_if_indispensable(root: Obstacle, relays: Collection[str], evidence: Evidence) -> None:
    """Promote an obstacle if a connected group of relays falls apart without its nodes."""
    for part in _parts(evidence, relays):
        fragments = _parts(evidence, set(part) - root.nodes)
        if len(fragments) < 2:
            continue
        near, far = fragments[:2]
        # A detour that is still installed keeps working without its daemon.
        if not detours.paths_around(evidence, near[0], far[0]):
            root.finding = replace(root.finding, depth=Depth.MACHINE)
            root.add_effects([f"No other relay connects {listed(near)} with {listed(far)}."])


def _parts(evidence: Evidence, names: Collection[str]) -> list[list[str]]:
    """Return the groups of these nodes that are connected by links that are not cut."""
    cut = []
    for name in names:
        for peer in cut_peers(evidence.nodes[name]):
            if peer in names:
                cut.append((name, peer))
    return connected_parts(names, cut)
