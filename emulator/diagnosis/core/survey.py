"""Follows the evidence back to why a node does not reach another node or the API server."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.finding import Depth, FindingKind
from podwire.emulator.diagnosis.core.obstacle import API_SERVER, ETCD, Breaks
from podwire.emulator.diagnosis.core.routing import (
    deviations,
    firewalls,
    link_reports,
    links,
    machines,
    membership,
    relays,
    sandboxes,
    sessions,
    settings,
    subnets,
)
from podwire.emulator.diagnosis.core.services.addresses import is_within

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.fabric import Fabric
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.obstacle import Obstacle


def obstacles(evidence: Evidence) -> list[Obstacle]:
    """Return the root causes of this layer with their effects, the most fundamental first."""
    # Callers add effects to them.
    return [*map(replace, evidence.derived(survey)[1])]


def survey(evidence: Evidence) -> tuple[Fabric | None, list[Obstacle]]:
    """Collect a routed cluster's fabric, and the obstacles in rounds that explain the later ones.

    A link breaks a session between routers, which withdraws a route, without which the sessions
    between nodes fail.
    """
    roots = list(machines.failed_machines(evidence))
    failed = frozenset().union(*(each.nodes for each in roots))
    roots += machines.failed_interfaces(evidence)
    roots += links.failed_links(evidence, failed)
    roots += firewalls.blocking_firewalls(evidence)
    roots += machines.failed_daemons(evidence)
    roots += settings.misconfigurations(evidence)
    roots += settings.disagreements(evidence)
    roots += sandboxes.unconnected_pods(evidence)
    roots += [*deviations.mismatches(evidence, roots)]
    fabric = None
    if evidence.topology.is_routed:
        from podwire.emulator.diagnosis.core.fabric import Fabric

        fabric = Fabric(evidence)
        roots += machines.lost_carriers(evidence, roots)
        fabric.add(roots)
        with_routers = [*sessions.failed_sessions(evidence, roots, with_routers=True)]
        fabric.add(with_routers)
        fabric.state_consequences()
        roots += with_routers
    roots += [*membership.splits(evidence, roots)]
    roots += [*subnets.shared_subnets(evidence, roots)]
    roots += [*link_reports.reported_links(evidence, roots)]
    roots += [*sessions.failed_sessions(evidence, roots)]
    relays.promote_failed_relays(evidence, roots)
    return fabric, sorted(roots, key=lambda each: each.finding.depth)


def why_unreachable(evidence: Evidence, near: str, far: str, has_crossed: bool) -> Finding | None:
    """Return why packets do not pass between the pods of two nodes; None if nothing is known.

    Call it only after packets were lost, or a route was missing: a session can be down while its
    routes still work.  If a packet ``has_crossed``, a failed daemon counts only by its effects.
    """
    found = obstacles(evidence)
    between = [each for each in found if each.separates(near, far) and not each.is_bypassed]
    of_routes = [each for each in between if Breaks.ROUTES in each.breaks]
    stores = (each for each in found if Breaks.ROUTES in each.breaks and not each.daemon)
    ranked = (
        *(each for each in between if Breaks.PODS in each.breaks),
        # A daemon that has nothing to do with sessions, such as a policy controller, comes later.
        *(each for each in of_routes if each.finding.effects),
        *(each for each in of_routes if not (has_crossed and each.daemon)),
        *(each for each in stores if each.separates(near, ETCD) or each.separates(far, ETCD)),
    )
    return ranked[0].finding if ranked else None


def why_ambiguous(evidence: Evidence, address: str) -> Finding | None:
    """Return the finding about two nodes that share the subnet of an address, or None."""
    for each in obstacles(evidence):
        if each.finding.kind == FindingKind.NO_FREE_SUBNET and any(
            is_within(address, subnet) for subnet in evidence.nodes[each.finding.node]["subnets"]
        ):
            return each.finding
    return None


def why_stale(evidence: Evidence, node: str) -> Finding | None:
    """Return why a node's rules for Services are outdated or missing; None if nothing is known."""
    for each in obstacles(evidence):
        is_own = each.finding.depth >= Depth.DAEMON
        applies = node in each.nodes if is_own else each.separates(node, API_SERVER)
        if applies and Breaks.SERVICES in each.breaks:
            return each.finding
    return None
