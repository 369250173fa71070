"""Addresses of LoadBalancer Services to which the routers have no route."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.finding import Finding, FindingKind
from podwire.emulator.diagnosis.core.objects import about_service, endpoints_of, label, machine_of
from podwire.emulator.diagnosis.core.obstacle import listed, on_node
from podwire.emulator.diagnosis.core.services import traffic
from podwire.emulator.kube.client.announcements import ADD_POOL, announced_condition, uses_bgp
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.faults import SPEAKER

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Object
    from podwire.emulator.diagnosis.core.fabric.paths import Fabric
    from podwire.emulator.diagnosis.core.obstacle import Obstacle


def _announcers(fabric: Fabric, service: Object) -> list[str]:
    """Return the nodes that may announce a Service."""
    if service["spec"].get("externalTrafficPolicy") != "Local":
        return [each.name for each in fabric.topology.of_kind("node")]
    endpoints = endpoints_of(service, None, fabric.evidence)
    return [machine_of(each.node, fabric.evidence) for each in endpoints if each.node]


def silenced_by(fabric: Fabric, router: str, service: Object, ip: int) -> Obstacle | None:
    """Return the obstacle that keeps all announcements of an address from a router, or None."""
    if owner := dict(fabric.topology.floating).get(ip):
        # The router has no route to the owner's own link, if the address is on that.
        is_on_link = any(ip in nic.addresses[0].subnet for nic in fabric.nics(owner))
        return next(iter(fabric.cut_set(router, owner)), None) if is_on_link else None
    condition = announced_condition(service)
    if condition.get("status") == "False" and condition.get("reason") != "NoSession":
        return None
    names = _announcers(fabric, service)
    cuts = [fabric.cut_set(router, name, needs_sessions=True) for name in names]
    if cuts and all(cuts):
        return cuts[0][0]
    # Perhaps only some nodes have a BGPPeer.
    lacks_session = condition.get("reason") == "NoSession" and ADD_POOL not in condition["message"]
    for each in (each for each in fabric.obstacles if each.nodes.intersection(names)):
        is_down = each.finding.kind == FindingKind.SESSION_DOWN or each.is_physical
        if (lacks_session and is_down) or (each.daemon == SPEAKER and uses_bgp(service)):
            return each
    return None


def unannounced(fabric: Fabric, router: str, service: Object, ip: int) -> Finding:
    """Describe why a router does not reach a Service's address, although the fabric works."""
    if found := traffic.unannounced(service, fabric.evidence):
        return found
    informed = [name for name in fabric.routers if name != router and fabric.lookup(name, ip)]
    cause = f"{router} has no route to Service {label(service)}'s address {format_ip(ip)}"
    cause += f", unlike {listed(informed, 'routers')}." if informed else "."
    remedy = f"Add a route there, or see what BGP brings: {on_node(router, ['ip route'])}"
    kind = FindingKind.ROUTE_MISSING if informed else FindingKind.NOT_ANNOUNCED
    return about_service(kind, service, cause, remedy)
