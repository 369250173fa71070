"""Collects all obstacles between machines, and picks the one that explains a failure.

Faults form chains: a cut link ends a session between routers, which withdraws a route, without
which the sessions between nodes fail.  Only the first of these is a root cause.  The survey
therefore runs the modules of ``routing`` in the order of such chains, and gives each the *roots*
that are known so far.  What one of them explains becomes its effect; the rest become new roots.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from podwire.diagnosis.core.model.finding import Depth, FindingKind
from podwire.diagnosis.core.model.obstacle import API_SERVER, ETCD, Breaks, breaking_routes
from podwire.diagnosis.core.routing import (
    control_plane,
    daemons,
    firewalls,
    interfaces,
    link_reports,
    links,
    machines,
    membership,
    mismatches,
    relays,
    sandboxes,
    sessions,
    settings,
    subnets,
)
from podwire.diagnosis.core.routing.missing_network import missing_network, stalled_manifests
from podwire.diagnosis.core.services.addresses import is_within

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.core.model.obstacle import Obstacle
    from podwire.diagnosis.core.obstacles.fabric import Fabric


class Survey(NamedTuple):
    """The obstacles of a cluster, the most fundamental first; only a routed one has a fabric."""

    fabric: Fabric | None
    obstacles: list[Obstacle]


def obstacles(evidence: Evidence) -> list[Obstacle]:
    """Return the obstacles with their effects, the most fundamental first.

    They are copies, so the caller may add effects to them.
    """
    return [replace(obstacle) for obstacle in evidence.derived(survey).obstacles]


def survey(evidence: Evidence) -> Survey:
    """Find all obstacles; call it through ``Evidence.derived``, so that it runs only once."""
    roots = _direct_faults(evidence)
    roots += mismatches.mismatches(evidence, roots)

    fabric = None
    if evidence.topology.is_routed:
        from podwire.diagnosis.core.obstacles.fabric import Fabric

        fabric = Fabric(evidence)
        roots += interfaces.lost_carriers(evidence, roots)
        fabric.add(roots)
        router_sessions = sessions.failed_sessions(evidence, roots, with_routers=True)
        fabric.add(router_sessions)
        fabric.state_consequences()
        roots += router_sessions

    roots += list(membership.splits(evidence, roots))
    roots += list(subnets.shared_subnets(evidence, roots))
    roots += link_reports.reported_links(evidence, roots)
    roots += sessions.failed_sessions(evidence, roots)
    relays.promote_failed_relays(evidence, roots)
    return Survey(fabric, sorted(roots, key=lambda root: root.finding.depth))


def _direct_faults(evidence: Evidence) -> list[Obstacle]:
    """Return the obstacles that are never the effect of another one."""
    roots = list(machines.failed_machines(evidence))
    failed_machines: set[str] = set()
    for root in roots:
        failed_machines |= root.nodes
    roots += interfaces.failed_interfaces(evidence)
    roots += links.failed_links(evidence, frozenset(failed_machines))
    roots += firewalls.blocking_firewalls(evidence)
    roots += control_plane.failed_programs(evidence)
    roots += missing_network(evidence)
    roots += stalled_manifests(evidence)
    roots += daemons.failed_daemons(evidence)
    roots += settings.misconfigurations(evidence)
    roots += settings.disagreements(evidence)
    roots += sandboxes.unconnected_pods(evidence)
    return roots


def why_unreachable(evidence: Evidence, near: str, far: str, has_crossed: bool) -> Finding | None:
    """Return why packets do not pass between the pods of two nodes; None if nothing is known.

    Call it only after packets were lost, or a route was missing: a session can be down while its
    routes still work.  If a packet ``has_crossed``, a failed daemon counts only by its effects.
    """
    known = obstacles(evidence)
    against_routes = []
    for obstacle in known:
        if obstacle.is_bypassed or not obstacle.separates(near, far):
            continue
        if Breaks.PODS in obstacle.breaks:
            return obstacle.finding
        if Breaks.ROUTES in obstacle.breaks:
            against_routes.append(obstacle)

    # A daemon that has nothing to do with sessions, such as a policy controller, has no effects.
    for obstacle in against_routes:
        if obstacle.finding.effects:
            return obstacle.finding
    for obstacle in against_routes:
        if not (has_crossed and obstacle.daemon):
            return obstacle.finding

    for end, other in ((near, far), (far, near)):
        for reflector in sessions.lost_reflectors(evidence, end, other):
            for obstacle in breaking_routes(known):
                if obstacle.separates(end, reflector) and obstacle.finding.effects:
                    return obstacle.finding

    # Some pod networks exchange their routes through etcd.
    for obstacle in known:
        if Breaks.ROUTES not in obstacle.breaks or obstacle.daemon:
            continue
        if obstacle.separates(near, ETCD) or obstacle.separates(far, ETCD):
            return obstacle.finding
    return None


def why_ambiguous(evidence: Evidence, address: str) -> Finding | None:
    """Return the finding about two nodes that share the subnet of an address, or None."""
    for obstacle in obstacles(evidence):
        if obstacle.finding.kind != FindingKind.NO_FREE_SUBNET:
            continue
        for subnet in evidence.nodes[obstacle.finding.node]["subnets"]:
            if is_within(address, subnet):
                return obstacle.finding
    return None


def why_disconnected(evidence: Evidence, address: str) -> Finding | None:
    """Return why the pod with an address is unreachable even from its own node, or None."""
    pod, owner = evidence.pods_by_address.get(address), evidence.owners.get(address)
    if pod is None or owner is None or pod["spec"].get("hostNetwork"):
        return None
    for obstacle in obstacles(evidence):
        if (
            obstacle.finding.kind == FindingKind.CALICO_NODE_MISSING
            and owner.node in obstacle.nodes
        ):
            return obstacle.finding
    return None


def why_stale(evidence: Evidence, node: str) -> Finding | None:
    """Return why a node's rules for Services are outdated or missing; None if nothing is known."""
    for obstacle in obstacles(evidence):
        if Breaks.SERVICES not in obstacle.breaks:
            continue
        if obstacle.finding.depth < Depth.DAEMON:
            # A machine, a link or a firewall keeps the updates from arriving.
            applies = obstacle.separates(node, API_SERVER)
        else:
            applies = node in obstacle.nodes
        if applies:
            return obstacle.finding
    return None
