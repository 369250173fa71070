"""Adds the obstacles of routers and links to those of nodes, and finds whom they separate."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.fabric import links
from podwire.emulator.diagnosis.core.fabric.paths import Fabric
from podwire.emulator.diagnosis.core.obstacle import Breaks
from podwire.emulator.diagnosis.core.routing import kernels, sessions

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.obstacle import Obstacle


def examine(evidence: Evidence, roots: Sequence[Obstacle]) -> tuple[Fabric, list[Obstacle]]:
    """Return the fabric, and ``roots`` with all further obstacles.

    Each round may explain the next: a link breaks a session between routers, which withdraws a
    route, without which the sessions between nodes fail.
    """
    fabric = Fabric(evidence)
    found = [*roots, *links.failed_interfaces(fabric, roots)]
    _add(fabric, found)
    found += [*kernels.mismatches(evidence, found)]
    with_routers = [*sessions.failed_sessions(evidence, found, with_routers=True)]
    _add(fabric, with_routers)
    found += with_routers
    found += [*sessions.failed_sessions(evidence, found)]
    for each in fabric.obstacles:
        if each.lies_between is not None and each.is_physical:
            links.state_consequence(fabric, each)
    return fabric, found


def _add(fabric: Fabric, obstacles: Sequence[Obstacle]) -> None:
    fabric.add(obstacles)
    for each in obstacles:
        ends = each.nodes | each.peers
        if each.segment or (ends & fabric.routers and _is_of_neighbours(fabric, each)):
            each.lies_between = partial(_lies_between, fabric, each)


def _is_of_neighbours(fabric: Fabric, obstacle: Obstacle) -> bool:
    """Whether an obstacle is a machine or a link, and not a fault between distant machines."""
    return not obstacle.peers or any(
        fabric.shared_nic(near, far) for near in obstacle.nodes for far in obstacle.peers
    )


def _lies_between(fabric: Fabric, obstacle: Obstacle, pair: tuple[str, str]) -> bool:
    known = fabric.topology.by_name
    ends = [known.get(known[name].runs_on or name) for name in pair if name in known]
    if len(ends) < len(pair) or not all(each and fabric.nics(each.name) for each in ends):
        return False
    one, other = (each for each in ends if each)
    routers = (obstacle.nodes | obstacle.peers) & fabric.routers
    distance = len(fabric.path(one.name, other.name))
    detours = (len(fabric.path(x, one.name) + fabric.path(x, other.name)) for x in routers)
    is_on_path = bool(routers) and all(each == distance for each in detours)
    if is_on_path and (obstacle.filters_transit or fabric.routed_into(obstacle)):
        return True
    needs_sessions = Breaks.PODS not in obstacle.breaks
    cut = fabric.cut_set(one.name, other.name, needs_sessions=needs_sessions)
    return any(each is obstacle for each in cut)
