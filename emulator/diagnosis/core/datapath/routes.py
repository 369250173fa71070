"""Routes that take packets away from the cluster, and routes that are missing."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.families import DEFAULT_ROUTES, only
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind
from podwire.emulator.diagnosis.core.path import route_text
from podwire.emulator.diagnosis.core.places import is_in, machine_with, place_at, place_with
from podwire.emulator.diagnosis.core.routing.machines import default_route
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.places import Place
    from podwire.emulator.host.control.node_state import Route

DEFAULTS: Final = frozenset(DEFAULT_ROUTES.values())
# The protocols of routes that no routing daemon maintains.
_STATIC: Final = ("boot", "static")


def routes_to(place: Place, address: str) -> list[Route]:
    """Return the routes of the main table that cover an address, the longest first."""
    main = (route for route in place.state["routes"] if route["table"] == "main")
    found = [route for route in main if is_in(address, route["dst"])]
    return sorted(found, key=prefix_length, reverse=True)


def prefix_length(route: Route) -> int:
    """Return the length of a route's prefix."""
    return int(route["dst"].partition("/")[2])


def may_be_stray(place: Place, route: Route, evidence: Evidence) -> bool:
    """Whether a static route leads to no machine or pod of the cluster."""
    if route["protocol"] not in _STATIC:
        return False
    if route["via"]:
        return route["via"] not in evidence.owners
    device = place.device(route["device"])
    return device is None or device["kind"] != "veth"


def stray(place: Place, route: Route, address: str, evidence: Evidence) -> Finding | None:
    """Describe a route that overrides the proper one to an address, or return None."""
    if not may_be_stray(place, route, evidence):
        return None
    is_main = route["table"] == "main"
    others = [each for each in routes_to(place, address) if each != route]
    if route["type"] == "unicast":
        if not others or (is_main and others[0]["dst"] in DEFAULTS):
            return None
        if (others[0]["via"], others[0]["device"]) == (route["via"], route["device"]):
            return None
    text, whom = route_text(route), _whom(address, evidence)
    remove = f"ip route del {route_text({**route, 'device': ''})}"
    if route["type"] != "unicast":
        cause = f"{place} discards packets for {whom}: it has the route '{text}'"
    elif is_main:
        proper = others[0]
        cause = (
            f"{place}'s route '{text}' overrides {proper['dst']} dev {proper['device']} and takes "
            f"packets for {whom} away"
        )
    else:
        cause = f"An ip rule on {place} sends packets for {whom} away by the route '{text}'"
    remedy = f"Remove the route: {place.command(remove)}"
    peer = machine_with(evidence, address)
    return place.finding(FindingKind.STRAY_ROUTE, Depth.KERNEL, cause, remedy, peer)


def _whom(address: str, evidence: Evidence) -> str:
    owner = place_with(evidence, address)
    return f"{owner} ({address})" if owner else address


def missing(place: Place, address: str, evidence: Evidence, *, is_reply: bool) -> Finding:
    """Describe a route that a machine or pod lacks."""
    peer = machine_with(evidence, address)
    start = f"{place} has no route"
    if is_reply:
        start = f"The request arrives, but {start} back"
    if not place.is_machine or address not in evidence.pods_by_address:
        cause = f"{start} to {_whom(address, evidence)}, not even a default route"
        remedy = "Recreate the pod, which restores its routes"
        if place.is_machine:
            machine = evidence.topology.by_name.get(place.node)
            via = format_ip(machine.gateways[0]) if machine and machine.gateways else "GATEWAY"
            remedy = f"Restore it: {place.command(f'ip route add default via {via}')}"
        return place.finding(FindingKind.ROUTE_MISSING, Depth.KERNEL, cause, remedy, peer)
    # The owner knows the subnet, and any third node the way to it.
    others = (place_at(evidence, name) for name in evidence.nodes if name != place.node)
    known: list[tuple[bool, Route]] = []
    for other in filter(None, others):
        specific = (e for e in routes_to(other, address)[::-1] if e["dst"] not in DEFAULTS)
        known += ((other.node == peer, each) for each in specific)
    is_own, route = min(known, key=lambda each: each[0], default=(True, None))
    subnet = route["dst"] if route else address
    cause = f"{start} to {subnet}, the subnet of {_whom(address, evidence)} on {peer}"
    remedy = f"Restart the pod network's daemon on {place}, which writes its routes again"
    if route and not is_own and peer != place.node and place.device(route["device"]):
        line = f"ip route add {route_text(route)}" + (" onlink" if route["via"] else "")
        remedy = f"Add it: {place.command(line)}"
    return place.finding(FindingKind.ROUTE_MISSING, Depth.KERNEL, cause, remedy, peer)


def no_default(place: Place, evidence: Evidence) -> Finding | None:
    """Describe a pod that has no route to Services, or return None."""
    address = evidence.service_cidr.partition("/")[0]
    if not address or any(is_in(address, each["dst"]) for each in place.state["routes"]):
        return None
    cause, so = f"{place} has no default route", "it reaches neither Services nor cluster DNS"
    remedy = "Recreate the pod, which restores its routes"
    return place.finding(FindingKind.ROUTE_MISSING, Depth.KERNEL, cause, remedy, so=so)


def no_gateway(machine: Place, evidence: Evidence) -> Finding | None:
    """Describe a node whose NIC works but whose default route is gone, or return None."""
    known = evidence.topology.by_name.get(machine.node)
    if known is None or not known.gateways or not known.interfaces:
        return None
    nic = machine.device(known.nic.name)
    # The findings for a NIC that is down or has no address restore the route, too.
    if nic is None or not nic["up"] or not nic["addresses"]:
        return None
    own = machine.state["routes"]
    if any(prefix_length(each) <= 1 for each in own):
        return None
    effect = "it and its pods reach nothing outside its own subnets"
    if gateway := unproxied_gateway(machine, evidence):
        effect = (
            f"it does not answer its pods' ARP requests for their gateway {gateway}, and they "
            "can send nothing"
        )
    (line,) = default_route(known)
    cause = f"{machine} has no default route"
    remedy = f"Restore it: {machine.command(line)}"
    return machine.finding(FindingKind.NO_DEFAULT_ROUTE, Depth.KERNEL, cause, remedy, so=effect)


def unproxied_gateway(machine: Place, evidence: Evidence) -> str:
    """Return a gateway of pods for which proxy ARP fails, because it needs a route; or ""."""
    pods = evidence.nodes[machine.node]["namespaces"][1:]
    gateways = (each["via"] for pod in pods for each in pod["routes"] if each["dst"] in DEFAULTS)
    unowned = (each for each in only(gateways, 4) if each not in evidence.owners)
    return next((each for each in unowned if not routes_to(machine, each)), "")


def unencapsulated(place: Place, route: Route, address: str, evidence: Evidence) -> Finding:
    """Describe a route that gives packets for pods to a router."""
    peer = machine_with(evidence, address)
    cause = (
        f"{place} sends packets for the pods of {peer} without a tunnel to the router "
        f"{route['via']}, which has no route to {route['dst']}"
    )
    remedy = (
        "Encapsulate the traffic between subnets (VXLAN, or an IP pool's ipipMode CrossSubnet), "
        "or give the router routes to the pods"
    )
    return place.finding(FindingKind.NO_TUNNEL, Depth.CONFIGURATION, cause, remedy, peer)
