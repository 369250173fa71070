"""Finds the failed daemons without which cut links have no detour."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.finding import Depth
from podwire.emulator.diagnosis.core.obstacle import Breaks, listed
from podwire.emulator.diagnosis.core.routing import detours
from podwire.emulator.diagnosis.core.routing.membership import connected_parts

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.obstacle import Obstacle


def promote_failed_relays(evidence: Evidence, roots: Sequence[Obstacle]) -> None:
    """Rank the failed daemon of an indispensable relay like a failed machine, above the cuts."""
    daemons = {
        name: node["member_list"]["daemon"]
        for name, node in evidence.nodes.items()
        if "member_list" in node and node["member_list"].get("relays")
    }
    for root in roots:
        is_relay = all(daemons.get(name) == root.daemon for name in root.nodes)
        if not (is_relay and root.finding.depth is Depth.DAEMON and Breaks.ROUTES in root.breaks):
            continue
        for part in _parts(evidence, daemons.keys()):
            pieces = _parts(evidence, {*part} - root.nodes)
            if pieces[1:] and not detours.paths_around(evidence, pieces[0][0], pieces[1][0]):
                root.finding = replace(root.finding, depth=Depth.MACHINE)
                near, far = map(listed, pieces[:2])
                root.add_effects([f"No other relay connects {near} with {far}."])


def _parts(evidence: Evidence, names: Collection[str]) -> list[list[str]]:
    """Return the groups of these nodes that are connected by links that are not cut."""
    cut = [
        (name, peer)
        for name in names
        for link in evidence.nodes[name]["links"]
        if link["loss"] == 100
        for peer in link["peers"]
        if peer in names
    ]
    return connected_parts(names, cut)
