"""Explains a probe that ended at a router, or on a link."""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise
from typing import TYPE_CHECKING

from podwire.emulator.base.commands import suggest
from podwire.emulator.base.text import phrases
from podwire.emulator.diagnosis.core.datapath.loss import losses_of
from podwire.emulator.diagnosis.core.fabric import Crossing
from podwire.emulator.diagnosis.core.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    about_machine,
    as_clause,
    causing,
)
from podwire.emulator.diagnosis.core.journey import ROOT
from podwire.emulator.diagnosis.core.objects import (
    about_service,
    endpoints_of,
    external_addresses,
    label,
    machine_of,
    punctuated,
)
from podwire.emulator.diagnosis.core.obstacle import listed, on_node
from podwire.emulator.diagnosis.core.path import route_text
from podwire.emulator.diagnosis.core.places import machine_with
from podwire.emulator.diagnosis.core.services import addresses, traffic
from podwire.emulator.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.emulator.kube.client.announcements import (
    announced_condition,
    announcement_of,
    uses_bgp,
)
from podwire.emulator.net.addr import Prefix, parse_address
from podwire.emulator.net.faults import SPEAKER
from podwire.emulator.net.steps import DropOrigin

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.datapath.loss import Loss
    from podwire.emulator.diagnosis.core.evidence import Object
    from podwire.emulator.diagnosis.core.fabric import Fabric
    from podwire.emulator.diagnosis.core.obstacle import Obstacle
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.host.control.node_state import Route
    from podwire.emulator.net.topology import Machine


def explain_in_fabric(attempt: Attempt, fabric: Fabric) -> Finding | None:
    """Return the router or link that lost a probe; None if another layer has to explain it."""
    lost = losses_of(attempt, fabric.evidence)
    losses = (_FabricLoss(attempt, each, each.end, fabric) for each in lost if each.end)
    return next(filter(None, (each.cause() for each in losses)), None)


class _FabricLoss:
    def __init__(self, attempt: Attempt, loss: Loss, end: Step, fabric: Fabric) -> None:
        self._attempt, self._end, self._fabric = attempt, end, fabric
        self._evidence, self._address = loss.evidence, loss.address
        self._ip = parse_address(loss.address)
        self._steps = [s for s in loss.steps if s["direction"] == end["direction"]]
        self._target = fabric.topology.by_name.get(machine_with(self._evidence, self._address))

    def cause(self) -> Finding | None:
        """Return the cause, or None."""
        end, fabric = self._end, self._fabric
        is_on_link = end["reason"] in ("link_broken", "neigh_failed", "device_down")
        if end["event"] != "drop" or is_on_link:
            return self._on_link()
        if end["reason"] == "ttl_expired":
            return self._of_reply(self._loop())
        if end["node"] not in fabric.routers:
            return None
        if end["reason"] == "no_route":
            return self._of_reply(self._no_route(end["node"]))
        found = fabric.lookup(end["node"], self._ip)
        if found and found["type"] == end["reason"].removesuffix("ed"):
            return _useless(end["node"], found)
        return None

    def _of_reply(self, found: Finding | None) -> Finding | None:
        if found is None or self._end["direction"] != "reply":
            return found
        cause = f"The request arrives, but its reply does not: {as_clause(found.cause)}"
        return replace(found, cause=cause)

    def _on_link(self) -> Finding | None:
        end, fabric = self._end, self._fabric
        name = end["node"]
        own = [s for s in self._steps if s["node"] == name and s["netns"] == ROOT and s["route"]]
        if end["netns"] != ROOT or not own or not (route := own[-1]["route"]):
            return None
        if (nic := fabric.nic(name, route["device"])) is None:
            return None
        far = fabric.neighbour(nic, parse_address(route["via"]) if route["via"] else self._ip)
        if far and (obstacle := fabric.blocking(Crossing(name, far, nic.segment))):
            return obstacle.finding
        if not far and name in fabric.routers:
            if route["protocol"] != "kernel":
                return _useless(name, {**route})
            return self._of_service(name) or self._unowned(name)
        segment = next(each for each in fabric.topology.segments if each.name == nic.segment)
        # A lost ARP request or reply leaves no drop, but an injected fault would be named.
        is_asking = end["event"] == "neigh" or end["reason"] == "neigh_failed"
        is_own = end["origin"] == DropOrigin.CLUSTER_FILE or (is_asking and not end["origin"])
        if not far or not segment.loss or not is_own:
            return None
        attempt, link = self._attempt, f"the link between {listed({name, far})}"
        cause = f"The cluster file makes {link} lose {segment.loss:g} % of packets"
        so = f"{attempt.lost} of {attempt.sent} probes were lost" if attempt.lost else ""
        remedy = "Lower the link's 'loss' in the cluster file; 'podwire heal' does not change it"
        return about_machine(FindingKind.LINK_LOSS, Depth.LINK, name, cause, remedy, far, so)

    def _unowned(self, router: str) -> Finding | None:
        if not addresses.is_unused(self._address, self._evidence):
            return None
        cause = f"No machine has the address {self._address}."
        remedy = f"Use the address or name of a machine: {suggest('status')}"
        subject = Subject("Address", self._address)
        found = Finding(FindingKind.UNUSED_ADDRESS, Depth.SERVICE, cause, remedy, subject)
        return causing(found, f"{router} cannot deliver to it")

    def _loop(self) -> Finding | None:
        """Describe machines that pass the packet around, and the likely wrong route."""
        fabric, target, ip = self._fabric, self._target, self._ip
        passed = [s["node"] for s in self._steps if s["event"] == "receive" and s["netns"] == ROOT]
        earlier = [at for at, name in enumerate(passed[:-1]) if name == passed[-1]]
        after = dict(pairwise(passed[earlier[-1] :] if earlier else ()))
        # A node that does not translate a Service's address sends the packet back to its router.
        is_service = addresses.services_at(self._address, self._evidence)
        if fabric.routers.isdisjoint(after) or (
            is_service and not fabric.routers.issuperset(after)
        ):
            return None
        paths = {name: fabric.path(name, target.name) if target else [] for name in after}
        routes = {name: found for name in sorted(after) if (found := fabric.lookup(name, ip))}
        # The routes of nodes and of BIRD are wanted; only a router's static route may be changed.
        static = [x for x in routes if x in fabric.routers and routes[x]["protocol"] != "bird"]
        # The wrong one leads away from the target.
        name = max(static or sorted(after), key=lambda x: len(paths[after[x]]) - len(paths[x]))
        whom, cycle = self._whom(target) if target else self._address, phrases.listed(sorted(after))
        cause = f"Packets for {whom} circle between {cycle} until their TTL expires"
        remedy = f"Compare their routes, as in: {on_node(name, ['ip route'])}"
        if route := routes.get(name):
            cause += f": {name} has the route '{route_text(route)}'"
        if route and static:
            line, path = f"ip route del {route_text(route)}", paths[name]
            learns_routes = fabric.topology.by_name[name].speaks_bgp
            if target and path[1:] and not learns_routes and fabric.via(path[0]) != route["via"]:
                prefixes = self._prefix(target), Prefix.parse_any(route["dst"])
                prefix = max(prefixes, key=lambda each: each.length)
                line = f"ip route replace {prefix} via {fabric.via(path[0])}"
            remedy = f"Correct the route: {on_node(name, [line])}"
        return about_machine(FindingKind.ROUTING_LOOP, Depth.KERNEL, name, cause, remedy)

    def _of_service(self, router: str) -> Finding | None:
        """Explain why a router cannot reach the external address of a Service."""
        evidence = self._evidence
        for service in addresses.services_at(self._address, evidence):
            if self._address in external_addresses(service):
                if found := why_no_endpoints(service, evidence):
                    return punctuated(found)
                if root := _silenced_by(self._fabric, router, service, self._ip):
                    return root.finding
                return traffic.unannounced(service, evidence) or self._not_learned(router, service)
        return None

    def _not_learned(self, router: str, service: Object) -> Finding:
        fabric = self._fabric
        informed = [name for name in fabric.routers - {router} if fabric.lookup(name, self._ip)]
        cause = f"{router} has no route to Service {label(service)}'s address {self._address}"
        cause += f", unlike {listed(informed, 'routers')}." if informed else "."
        remedy = f"Add a route there, or see what BGP brings: {on_node(router, ['ip route'])}"
        kind = FindingKind.ROUTE_MISSING if informed else FindingKind.NOT_ANNOUNCED
        return about_service(kind, service, cause, remedy)

    def _no_route(self, router: str) -> Finding | None:
        fabric, evidence, ip = self._fabric, self._evidence, self._ip
        source = self._steps[0]["node"]
        if addresses.services_at(self._address, evidence):
            return self._of_service(router)
        if self._target is None:
            found = addresses.unused_address(self._address, evidence)
            return punctuated(found) if found else self._unowned(router)
        is_pod = ip not in self._target.addresses
        state = evidence.nodes.get(source)
        if is_pod and not self._routers_know_pods():
            if addresses.is_outside(self._attempt.client, evidence) or source in fabric.routers:
                return None
            # A node that lacks a route of its pod network sends the packet to its gateway.
            is_default = not (route := fabric.lookup(source, ip)) or route["dst"].endswith("/0")
            if state and is_default and not state["misconfigurations"]:
                return None
        root = _withdrawn_by(fabric, router, self._target, ip)
        return root.finding if root else self._missing(router, self._target)

    def _missing(self, router: str, target: Machine) -> Finding:
        """Describe a route that a router lacks although its links and sessions work."""
        fabric, prefix, known = self._fabric, self._prefix(target), self._fabric.topology.by_name
        cause = f"{router} has no route to {self._whom(target)}"
        if not (path := fabric.path(router, target.name)):
            cause += ": no links through routers lead there"
            remedy = "Connect them in the cluster file's links, or use an address on a common link"
        elif static := [each.near for each in path if not known[each.near].speaks_bgp]:
            cause += f"; {static[0]} has 'bgp: false', and neither learns nor announces routes"
            lacking = [each for each in path if not fabric.lookup(each.near, self._ip)] or path[:1]
            lines = (
                on_node(e.near, [f"ip route add {prefix} via {fabric.via(e)}"]) for e in lacking
            )
            remedy = f"Add the route: {' && '.join(lines)}"
        elif self._ip not in target.addresses:
            cause += ": nodes send pods' packets without a tunnel, and none announces them by BGP"
            remedy = "Use a tunnel between subnets, or let the nodes peer with their routers"
        else:
            remedy = f"See what its neighbors announce: {on_node(router, ['birdc show route all'])}"
        kind = FindingKind.ROUTE_MISSING
        return about_machine(kind, Depth.KERNEL, router, cause, remedy, target.name)

    def _prefix(self, target: Machine) -> Prefix:
        """Return the subnet of a machine or of its pods that has the address."""
        state = self._evidence.nodes.get(target.name)
        subnets = [nic.addresses[0].subnet for nic in self._fabric.nics(target.name)]
        # A range such as "a-b" has no route.
        subnets += (Prefix.parse_any(e) for e in state["subnets"] if "-" not in e) if state else ()
        return next((each for each in subnets if self._ip in each), Prefix.single(self._ip))

    def _whom(self, target: Machine) -> str:
        owner = target.name if self._ip in target.addresses else f"the pods of {target.name}"
        return f"{self._prefix(target)} ({owner})"

    def _routers_know_pods(self) -> bool:
        cidr, states = self._evidence.pod_cidr, self._evidence.nodes
        return any(
            addresses.is_within(route["dst"].partition("/")[0], cidr)
            for name in self._fabric.routers & states.keys()
            for route in states[name]["namespaces"][0]["routes"]
        )


def _silenced_by(fabric: Fabric, router: str, service: Object, ip: int) -> Obstacle | None:
    """Return the obstacle that keeps all announcements of an address from a router, or None."""
    if owner := dict(fabric.topology.floating).get(ip):
        # The router has no route to the owner's own link, if the address is on that.
        is_on_link = any(ip in nic.addresses[0].subnet for nic in fabric.nics(owner))
        return next(iter(fabric.cut_set(router, owner)), None) if is_on_link else None
    condition = announced_condition(service)
    if condition.get("status") == "False" and condition.get("reason") != "NoSession":
        return None
    names = [each.name for each in fabric.topology.of_kind("node")]
    if service["spec"].get("externalTrafficPolicy") == "Local":
        endpoints = endpoints_of(service, None, fabric.evidence)
        names = [machine_of(each.node, fabric.evidence) for each in endpoints if each.node]
    cuts = [fabric.cut_set(router, name, needs_sessions=True) for name in names]
    if cuts and all(cuts):
        return cuts[0][0]
    # Perhaps only some nodes have a BGPPeer.
    lacks_pool = bool(announcement_of(service).pool_setting)
    lacks_session = condition.get("reason") == "NoSession" and not lacks_pool
    for each in (each for each in fabric.obstacles if each.nodes.intersection(names)):
        is_down = each.finding.kind == FindingKind.SESSION_DOWN or each.is_physical
        if (lacks_session and is_down) or (each.daemon == SPEAKER and uses_bgp(service)):
            return each
    return None


def _withdrawn_by(fabric: Fabric, router: str, target: Machine, ip: int) -> Obstacle | None:
    """Return the obstacle because of which a router has not learned a route, or None."""
    origins = [target.name]
    # A router announces a link's subnet, whatever happens to the hosts on it.
    if nic := next((e for e in fabric.nics(target.name) if ip in e.addresses[0].subnet), None):
        origins = [each.machine.name for each in fabric.routers_on[nic.segment]]
        for each in fabric.obstacles:
            if each.segment == nic.segment and each.nodes.intersection(origins):
                return each
    cuts = (fabric.cut_set(router, e, needs_sessions=True) for e in origins if e != router)
    return next((each[0] for each in cuts if each), None)


def _useless(router: str, route: Route) -> Finding:
    """Describe a router's route that discards packets, or whose gateway does not exist."""
    text = route_text(route)
    effect = "leads to no machine on that link"
    if route["type"] != "unicast":
        effect = "discards the packets for these addresses"
    remedy = f"Correct or remove it: {on_node(router, [f'ip route del {text}'])}"
    if route["protocol"] == "bird":
        line = f"{'birdc6' if ':' in route['dst'] else 'birdc'} show route {route['dst']} all"
        remedy = f"See where BIRD has learned it: {on_node(router, [line])}"
    cause = f"{router}'s route '{text}' {effect}"
    return about_machine(FindingKind.STRAY_ROUTE, Depth.KERNEL, router, cause, remedy)
