"""Routers that lack a route, have a useless one, or forward packets in a loop."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.text import phrases
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, about_machine
from podwire.emulator.diagnosis.core.obstacle import (
    Obstacle,
    listed,
    on_node,
    reported,
)
from podwire.emulator.diagnosis.core.path import route_text
from podwire.emulator.net.addr import Prefix, format_ip

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.diagnosis.core.fabric.paths import Crossing, Fabric
    from podwire.emulator.host.control.node_state import NodeState, Route
    from podwire.emulator.net.topology import Machine


def _subnets(state: NodeState) -> list[Prefix]:
    """Return the subnets of a node's pods; a range such as "a-b" has no route."""
    return [Prefix.parse_any(each) for each in state["subnets"] if "-" not in each]


def withdrawn_by(
    fabric: Fabric, router: str, target: Machine, ip: int, source: str, *, is_tunnel: bool = False
) -> Obstacle | None:
    """Return the obstacle because of which a router has not learned a route, or None."""
    is_on_link = any(ip in nic.addresses[0].subnet for nic in fabric.nics(target.name))
    # A router announces a link's subnet, whatever happens to the hosts on it.
    own = (nic for nic in fabric.nics(target.name) if ip in nic.addresses[0].subnet)
    ports = [port for nic in own for port in fabric.topology.ports[nic.segment]]
    origins = [port.machine.name for port in ports if port.machine.name in fabric.routers]
    segments = {port.interface.segment for port in ports}
    for each in fabric.obstacles:
        if each.segment in segments and each.nodes.intersection(origins):
            return each
    announcers = origins if is_on_link else [target.name]
    for origin in announcers:
        if origin != router and (cut := fabric.cut_set(router, origin, needs_sessions=True)):
            return cut[0]
    if ip in target.addresses and (not is_tunnel or fabric.path(router, target.name)):
        return None
    settings_between = (
        each
        for each in fabric.obstacles
        if each.finding.depth is Depth.CONFIGURATION and each.adjoins(source, target.name)
    )
    return next(settings_between, None)


def useless(router: str, route: Route) -> Finding:
    """Describe a router's route that discards packets, or whose gateway does not exist."""
    text = route_text(route)
    effect = "leads to a gateway that no machine has"
    if route["type"] != "unicast":
        effect = "discards the packets for these addresses"
    elif not route["via"]:
        effect = "has no gateway, and looks for these addresses on the wrong link"
    remedy = f"Correct or remove it: {on_node(router, [f'ip route del {text}'])}"
    if route["protocol"] == "bird":
        remedy = _see_bgp(router, route["dst"])
    return _finding(FindingKind.STRAY_ROUTE, router, f"{router}'s route '{text}' {effect}", remedy)


def _see_bgp(name: str, prefix: str) -> str:
    birdc = "birdc6" if ":" in prefix else "birdc"
    return f"See where BIRD has learned it: {on_node(name, [f'{birdc} show route {prefix} all'])}"


def _prefix(fabric: Fabric, target: Machine, ip: int) -> Prefix:
    """Return the subnet of a machine or of its pods that has an address."""
    state = fabric.evidence.nodes.get(target.name)
    subnets = [nic.addresses[0].subnet for nic in fabric.nics(target.name)]
    subnets += _subnets(state) if state else ()
    return next((each for each in subnets if ip in each), Prefix.single(ip))


def _whom(fabric: Fabric, target: Machine, ip: int) -> str:
    prefix = _prefix(fabric, target, ip)
    if ip not in target.addresses:
        return f"{prefix} (the pods of {target.name})"
    names = [each.name for each in fabric.hosts if any(own in prefix for own in each.addresses)]
    return f"{prefix} ({listed(names or [target.name], 'machines')})"


def _via(fabric: Fabric, crossing: Crossing) -> str:
    nic = next(each for each in fabric.nics(crossing.far) if each.segment == crossing.segment)
    return format_ip(nic.addresses[0].ip)


def missing(fabric: Fabric, router: str, target: Machine, ip: int) -> Finding:
    """Describe a route that a router lacks although its links and sessions work."""
    prefix, path = _prefix(fabric, target, ip), fabric.path(router, target.name)
    cause = f"{router} has no route to {_whom(fabric, target, ip)}"
    if not path:
        cause += ": no links through routers lead there"
        remedy = "Connect them in the cluster file's links, or use an address on a common link"
        return _finding(FindingKind.ROUTE_MISSING, router, cause, remedy, target.name)
    known = fabric.topology.by_name
    static = [each.near for each in path if not known[each.near].speaks_bgp]
    lacking = [each for each in path if not fabric.lookup(each.near, ip)]
    remedy = "Add the route: " + " && ".join(
        on_node(each.near, [f"ip route add {prefix} via {_via(fabric, each)}"])
        for each in lacking or path[:1]
    )
    state = fabric.evidence.nodes.get(router)
    mismatches = state["mismatches"] if state else []
    lost = (each for each in mismatches if each["kind"] == "route")
    if wanted := next((each for each in lost if ip in Prefix.parse_any(each["subject"])), None):
        cause += f"; {wanted['daemon']} has learned one, but the kernel lacks it"
        repair = reported(wanted["repair"]) or f"systemctl restart {wanted['daemon']}"
        remedy = f"Restore it: {on_node(router, [repair])}"
    elif static:
        who, verb = ("it", "learns") if router in static else (static[0], "announces")
        cause += f"; {who} has 'bgp: false', and {verb} no routes by itself"
    elif ip not in target.addresses:
        cause += ": nodes send pods' packets without a tunnel, and none announces them by BGP"
        remedy = "Use a tunnel between subnets, or let the nodes peer with their routers"
    else:
        remedy = f"See what its neighbors announce: {on_node(router, ['birdc show route all'])}"
    return _finding(FindingKind.ROUTE_MISSING, router, cause, remedy, target.name)


def loop(fabric: Fabric, routers: Sequence[str], target: Machine | None, ip: int) -> Finding:
    """Describe routers that pass the packets for an address around, in this order."""
    first = routers.index(min(routers))
    routers = [*routers[first:], *routers[:first]]
    routes = {name: found[0] for name in routers if (found := fabric.lookup(name, ip))}

    def detour(name: str) -> int:
        """Return how much farther from the target the next router of the loop is."""
        after = routers[(routers.index(name) + 1) % len(routers)]
        distances = [len(fabric.path(each, target.name)) for each in (name, after) if target]
        return distances[1] - distances[0] if distances else 0

    # The routes of nodes and of BIRD are wanted; only a router's static route may be changed.
    static = [x for x in routes if x in fabric.routers and routes[x]["protocol"] != "bird"]
    learned = [each for each in routes if routes[each]["protocol"] == "bird"]
    name = max(static or learned or routers, key=detour)
    whom = _whom(fabric, target, ip) if target else format_ip(ip)
    cause = f"Packets for {whom} circle between {phrases.listed(routers)} until their TTL expires"
    remedy = f"Compare their routes, as in: {on_node(name, ['ip route'])}"
    if route := routes.get(name):
        cause += f": {name} has the route '{route_text(route)}'"
        remedy = _see_bgp(name, route["dst"]) if learned else remedy
    if route and static:
        line = f"ip route del {route_text(route)}"
        path = fabric.path(name, target.name) if target else []
        if target and path[1:] and not fabric.topology.by_name[name].speaks_bgp:
            via = _via(fabric, path[0])
            if via != route["via"]:
                prefixes = _prefix(fabric, target, ip), Prefix.parse_any(route["dst"])
                line = f"ip route replace {max(prefixes, key=lambda each: each.length)} via {via}"
        remedy = f"Correct the route: {on_node(name, [line])}"
    return _finding(FindingKind.ROUTING_LOOP, name, cause, remedy)


def _finding(kind: FindingKind, router: str, cause: str, remedy: str, peer: str = "") -> Finding:
    return about_machine(kind, Depth.KERNEL, router, cause, remedy, peer)
