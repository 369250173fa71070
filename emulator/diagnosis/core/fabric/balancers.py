"""Addresses of LoadBalancer Services to which the routers have no route."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.finding import Finding, FindingKind, causing
from podwire.emulator.diagnosis.core.objects import about_service, endpoints_of, label, machine_of
from podwire.emulator.diagnosis.core.obstacle import listed, on_node
from podwire.emulator.diagnosis.core.services.traffic import (
    ADVERTISEMENTS,
    with_setting,
)
from podwire.emulator.kube.client.announcements import (
    ADD_POOL,
    NO_SESSION,
    SEE_DIAGNOSE,
    announced_condition,
    uses_bgp,
)
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.faults import SPEAKER

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Object
    from podwire.emulator.diagnosis.core.fabric.paths import Fabric
    from podwire.emulator.diagnosis.core.obstacle import Obstacle


def _address(service: Object, ip: int) -> str:
    return f"Service {label(service)}'s address {format_ip(ip)}"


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
    return with_setting(_symptom(fabric, router, service, ip), service, fabric.evidence)


def _symptom(fabric: Fabric, router: str, service: Object, ip: int) -> Finding:
    address, owner = _address(service, ip), dict(fabric.topology.floating).get(ip, "")
    informed = [name for name in fabric.routers if name != router and fabric.lookup(name, ip)]
    routes, condition = fabric.lookup(router, ip), announced_condition(service)
    message, so = condition.get("message", ""), ""
    is_on_link = any(ip in nic.addresses[0].subnet for nic in fabric.nics(owner))
    # If BGP is meant to carry the address, ARP is not the cause.
    if owner and not is_on_link and not uses_bgp(service):
        kind = FindingKind.LAYER_2_BEHIND_ROUTER
        effect = (
            f"asks for it on another link ({routes[0]['dst']})" if routes else "has no route to it"
        )
        cause = (
            f"{owner} announces {address} by ARP (layer 2), which reaches only its own link, and "
            f"{router} {effect}"
        )
        remedy = (
            "Announce it by BGP (loadBalancerMode bgp, or a BGPAdvertisement), or take the "
            "address from the subnet of the nodes"
        )
    elif informed and not routes:
        kind = FindingKind.ROUTE_MISSING
        cause = f"{router} has no route to {address}, unlike {listed(informed, 'routers')}"
        remedy = f"Add a route there, or see what BGP brings: {on_node(router, ['ip route'])}"
    else:
        kind = FindingKind.NOT_ANNOUNCED
        effect = "gets no ARP reply for it" if routes else "has no route to it"
        cause = f"No node announces {address}" + ("" if routes else " by BGP")
        so = f"{router} {effect}"
        if message and (owner or condition.get("status") == "False"):
            so += f" ({message.removesuffix(f'; {SEE_DIAGNOSE}')})"
        remedy = f"Make an advertisement select the pool and a node: {ADVERTISEMENTS}"
        if setting := message.partition(ADD_POOL)[2]:
            remedy = f"Add the pool's range to {setting}"
        elif NO_SESSION in message:
            remedy = "Give each node a BGPPeer with the address and AS of a router on its link"
    return causing(about_service(kind, service, f"{cause}.", remedy), so)
