"""Explains a probe that ended at a router or on a link of a routed cluster.

The *fabric* consists of the routers and the links between machines.  The kind of loss selects the
explanation: a link or an unresolved next hop, an expired TTL, a missing route, or a route that
discards packets.  A missing route is usually a symptom, so it is followed back to the failed link
or session that has withdrawn it.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import pairwise
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.datapath.loss import losses_of
from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    Removal,
    about_machine,
    as_clause,
    causing,
    removing,
)
from podwire.diagnosis.core.model.obstacle import listed, on_node
from podwire.diagnosis.core.obstacles.fabric import Crossing
from podwire.diagnosis.core.packets.journey import ROOT, place_of
from podwire.diagnosis.core.packets.step_texts import route_text
from podwire.diagnosis.core.services import addresses, traffic
from podwire.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.diagnosis.core.views.objects import (
    about_service,
    endpoints_of,
    external_addresses,
    label,
    machine_of,
    punctuated,
)
from podwire.diagnosis.core.views.places import machine_with, places
from podwire.emulator.base.commands import advise, suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text import phrases
from podwire.emulator.host.control.node_changes import Deletion
from podwire.emulator.kube.client.announcements import (
    announced_condition,
    announcement_of,
    uses_bgp,
)
from podwire.emulator.net.addr import Prefix, parse_address
from podwire.emulator.net.faults import SPEAKER
from podwire.emulator.net.steps import DropOrigin

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.datapath.loss import Loss
    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Object
    from podwire.diagnosis.core.model.obstacle import Obstacle
    from podwire.diagnosis.core.obstacles.fabric import Fabric
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.host.control.node_state import Route
    from podwire.emulator.net.steps import ChosenRoute
    from podwire.emulator.net.topology import Interface, Machine


_LINK_DROPS: Final = ("link_broken", "neigh_failed", "device_down")


def explain_in_fabric(attempt: Attempt, fabric: Fabric) -> Finding | None:
    """Return the router or link that lost a probe; None if another layer has to explain it."""
    for loss in losses_of(attempt, fabric.evidence):
        if loss.end is None:
            continue
        if finding := _FabricLoss(attempt, loss, loss.end, fabric).cause():
            return finding
    return None


class _FabricLoss:
    """A lost request or reply, whose last step is ``end``."""

    def __init__(self, attempt: Attempt, loss: Loss, end: Step, fabric: Fabric) -> None:
        self._attempt = attempt
        self._end = end
        self._fabric = fabric
        self._evidence = loss.evidence
        self._steps = [step for step in loss.steps if step["direction"] == end["direction"]]
        # The address by which the packet is routed, and the machine that has it or its pod.
        self._address = loss.address
        self._ip = parse_address(loss.address)
        self._target = fabric.topology.by_name.get(machine_with(loss.evidence, loss.address))

    def cause(self) -> Finding | None:
        """Return the cause of the loss, or None if it is not in the fabric."""
        name, reason = self._end["node"], self._end["reason"]
        if self._end["event"] != "drop" or reason in _LINK_DROPS:
            return self._lost_on_link()
        if reason == "ttl_expired":
            return self._with_direction(self._loop())
        if name not in self._fabric.routers:
            return None
        if reason == "no_route":
            return self._with_direction(self._no_route(name))
        route = self._fabric.lookup(name, self._ip)
        # The reason names the route's type, except that "prohibit" becomes "prohibited".
        if route and route["type"] == reason.removesuffix("ed"):
            return _useless_route(name, route)
        return None

    def _with_direction(self, finding: Finding | None) -> Finding | None:
        """Make a finding state that it is about the reply, if the lost packet is one."""
        if finding is None or self._end["direction"] != "reply":
            return finding
        cause = f"The request arrives, but its reply does not: {as_clause(finding.cause)}"
        return replace(finding, cause=cause)

    # Links

    def _lost_on_link(self) -> Finding | None:
        """Explain a packet that a machine routed to a NIC, and that no other machine received."""
        fabric, name = self._fabric, self._end["node"]
        route = self._last_route()
        if route is None:
            return None
        nic = fabric.nic(name, route["device"])
        if nic is None:
            return None
        next_hop = parse_address(route["via"]) if route["via"] else self._ip
        if far := fabric.neighbour(nic, next_hop):
            return self._lost_on(Crossing(name, far, nic.segment))
        if name not in fabric.routers:
            return None
        if route["protocol"] != "kernel":
            return _useless_route(name, {**route})
        # The address is in the subnet of the link, but no machine responds for it.
        return self._unreachable_service(name) or self._unused_address(name)

    def _last_route(self) -> ChosenRoute | None:
        """Return the last route that the packet's last machine chose; None if it ended in a pod."""
        if self._end["netns"] != ROOT:
            return None
        for step in reversed(self._steps):
            if step["route"] and place_of(step) == place_of(self._end):
                return step["route"]
        return None

    def _lost_on(self, crossing: Crossing) -> Finding | None:
        """Return the fault of a link, or the loss that the cluster file gives it, or None."""
        if obstacle := self._fabric.blocking(crossing):
            return obstacle.finding
        end, attempt = self._end, self._attempt
        losses = {segment.name: segment.loss for segment in self._fabric.topology.segments}
        percent = losses[crossing.segment]
        # A lost ARP request or reply leaves no drop, but an injected fault would be named.
        is_resolving = end["event"] == "neigh" or end["reason"] == "neigh_failed"
        is_lost_arp = is_resolving and not end["origin"]
        if not percent or not (end["origin"] == DropOrigin.CLUSTER_FILE or is_lost_arp):
            return None
        near, far = crossing.near, crossing.far
        link = f"the link between {listed({near, far})}"
        cause = f"The cluster file makes {link} lose {percent:g} % of packets"
        symptom = f"{attempt.lost} of {attempt.sent} probes were lost" if attempt.lost else ""
        remedy = "Lower the link's 'loss' in the cluster file; 'podwire heal' does not change it"
        return about_machine(
            FindingKind.LINK_LOSS, Depth.LINK, near, cause, remedy, peer=far, so=symptom
        )

    def _unused_address(self, router: str) -> Finding | None:
        """Explain that nothing has the packet's address, or return None if something has it."""
        # An address on a dummy device has no owner, but a daemon can announce it.
        is_held = any(each.devices_with(self._address) for each in places(self._evidence))
        if is_held or not addresses.is_unused(self._address, self._evidence):
            return None
        cause = f"No machine has the address {self._address}."
        remedy = advise(
            Remedy("Use the address or name of a machine", suggest("status")),
            in_browser=Remedy("Use the address or name of a machine", "kubectl get nodes -o wide"),
        )
        finding = addresses.about_address(FindingKind.UNUSED_ADDRESS, self._address, cause, remedy)
        return causing(finding, f"{router} cannot deliver to it")

    # Routing loops

    def _loop(self) -> Finding | None:
        """Describe the machines that pass the packet around, and the likely wrong route."""
        fabric = self._fabric
        successors = self._last_lap()
        if fabric.routers.isdisjoint(successors):
            return None
        # A node that does not translate a Service's address sends the packet back to its router.
        is_service = addresses.services_at(self._address, self._evidence)
        if is_service and not fabric.routers.issuperset(successors):
            return None
        machines = sorted(successors)

        def detour(name: str) -> int:
            """Return by how many links a machine's next hop is farther from the target."""
            return len(self._path_from(successors[name])) - len(self._path_from(name))

        # The routes of nodes and of BIRD are wanted; only a router's static route may be changed.
        static_routers = list(filter(self._is_static_router, machines))
        culprit = max(static_routers or machines, key=detour)
        destination = self._destination_text(self._target) if self._target else self._address
        cycle = phrases.listed(machines)
        cause = f"Packets for {destination} circle between {cycle} until their TTL expires"
        remedy = Remedy("Compare their routes, as in", on_node(culprit, ["ip route"]))
        correction = ""
        if route := fabric.lookup(culprit, self._ip):
            cause += f": {culprit} has the route '{route_text(route)}'"
            if static_routers:
                correction = self._correction(culprit, route)
                remedy = Remedy("Correct the route", on_node(culprit, [correction]))
        finding = about_machine(FindingKind.ROUTING_LOOP, Depth.KERNEL, culprit, cause, remedy)
        return removing(finding, _removal(culprit, correction))

    def _last_lap(self) -> dict[str, str]:
        """Return the next machine for each one in the packet's last lap; empty without a loop."""
        passed = []
        for step in self._steps:
            if step["event"] != "receive" or step["netns"] != ROOT:
                continue
            passed.append(step["node"])
        # The lap begins with the previous visit to the last machine.
        for start in reversed(range(len(passed) - 1)):
            if passed[start] == passed[-1]:
                return dict(pairwise(passed[start:]))
        return {}

    def _path_from(self, name: str) -> list[Crossing]:
        """Return a shortest path from a machine to the target; empty if there is none."""
        if self._target is None:
            return []
        return self._fabric.path(name, self._target.name)

    def _is_static_router(self, name: str) -> bool:
        """Return whether a machine is a router whose route for the packet is not from BGP."""
        route = self._fabric.lookup(name, self._ip)
        return name in self._fabric.routers and route is not None and route["protocol"] != "bird"

    def _correction(self, router: str, route: Route) -> str:
        """Return the command that replaces a router's wrong route, or deletes it."""
        deletion = f"ip route del {route_text(route)}"
        path = self._path_from(router)
        # A router that is on the target's link, or that speaks BGP, has the right route anyway.
        if self._target is None or len(path) <= 1:
            return deletion
        if self._fabric.topology.by_name[router].speaks_bgp:
            return deletion
        gateway = self._fabric.via(path[0])
        if gateway == route["via"]:
            return deletion
        prefixes = self._prefix(self._target), Prefix.parse_any(route["dst"])
        longer = max(prefixes, key=lambda prefix: prefix.length)
        return f"ip route replace {longer} via {gateway}"

    # Missing routes

    def _no_route(self, router: str) -> Finding | None:
        """Explain why a router has no route for the packet."""
        evidence, target = self._evidence, self._target
        if addresses.services_at(self._address, evidence):
            return self._unreachable_service(router)
        if target is None:
            if finding := addresses.unused_address(self._address, evidence):
                return punctuated(finding)
            return self._unused_address(router)
        is_for_pod = self._ip not in target.addresses
        if is_for_pod and not self._routers_know_pods() and self._is_fault_of_sender():
            return None
        if root := _withdrawn_by(self._fabric, router, target, self._ip):
            return root.finding
        return self._missing_route(router, target)

    def _routers_know_pods(self) -> bool:
        """Return whether any router has a route into the range of the pods."""
        for name in self._fabric.routers & self._evidence.nodes.keys():
            for route in self._evidence.nodes[name]["namespaces"][0]["routes"]:
                network = route["dst"].partition("/")[0]
                if addresses.is_within(network, self._evidence.pod_cidr):
                    return True
        return False

    def _is_fault_of_sender(self) -> bool:
        """Return whether the sender should not have passed a packet for a pod to the routers."""
        # It is the last machine before them, such as the end of a tunnel that has lost its pods.
        senders = [step["node"] for step in self._steps if step["node"] not in self._fabric.routers]
        if not senders or addresses.is_outside(self._attempt.client, self._evidence):
            return True
        sender = senders[-1]
        state = self._evidence.nodes.get(sender)
        if state is None or state["misconfigurations"]:
            return False
        # A node that lacks a route of its pod network sends the packet to its gateway.
        route = self._fabric.lookup(sender, self._ip)
        return route is None or route["dst"].endswith("/0")

    def _unreachable_service(self, router: str) -> Finding | None:
        """Explain why a router cannot reach a Service's external address; None for any other."""
        evidence = self._evidence
        for service in addresses.services_at(self._address, evidence):
            if self._address not in external_addresses(service):
                continue
            if finding := why_no_endpoints(service, evidence):
                return punctuated(finding)
            if root := _silenced_by(self._fabric, router, service, self._ip):
                return root.finding
            return traffic.unannounced(service, evidence) or self._not_learned(router, service)
        return None

    def _not_learned(self, router: str, service: Object) -> Finding:
        """Describe a router that lacks the route to a Service for no known reason."""
        fabric = self._fabric
        informed = [name for name in fabric.routers - {router} if fabric.lookup(name, self._ip)]
        kind = FindingKind.NOT_ANNOUNCED
        cause = f"{router} has no route to Service {label(service)}'s address {self._address}"
        if informed:
            kind = FindingKind.ROUTE_MISSING
            cause += f", unlike {listed(informed, 'routers')}"
        remedy = Remedy("Add a route there, or see what BGP brings", on_node(router, ["ip route"]))
        return about_service(kind, service, f"{cause}.", remedy)

    def _missing_route(self, router: str, target: Machine) -> Finding:
        """Describe a route that a router lacks although its links and sessions work."""
        machines = self._fabric.topology.by_name
        path = self._path_from(router)
        without_bgp = [crossing.near for crossing in path if not machines[crossing.near].speaks_bgp]
        cause = f"{router} has no route to {self._destination_text(target)}"
        if not path:
            cause += ": no links through routers lead there"
            remedy = "Connect them in the cluster file's links, or use an address on a common link"
        elif without_bgp:
            cause += f"; {without_bgp[0]} has 'bgp: false', and neither learns nor announces routes"
            remedy = Remedy("Add the route", *self._static_routes(path, target))
        elif self._ip not in target.addresses:
            cause += ": nodes send pods' packets without a tunnel, and none announces them by BGP"
            remedy = "Use a tunnel between subnets, or let the nodes peer with their routers"
        else:
            remedy = Remedy(
                "See what its neighbors announce", on_node(router, ["birdc show route all"])
            )
        kind = FindingKind.ROUTE_MISSING
        return about_machine(kind, Depth.KERNEL, router, cause, remedy, peer=target.name)

    def _static_routes(self, path: Sequence[Crossing], target: Machine) -> list[str]:
        """Return the commands that add the route on each router of a path that lacks it."""
        fabric = self._fabric
        lacking = [crossing for crossing in path if not fabric.lookup(crossing.near, self._ip)]
        commands = []
        for crossing in lacking or path[:1]:
            line = f"ip route add {self._prefix(target)} via {fabric.via(crossing)}"
            commands.append(on_node(crossing.near, [line]))
        return commands

    def _prefix(self, target: Machine) -> Prefix:
        """Return the subnet of a machine or of its pods that has the packet's address."""
        if nic := _nic_with(self._fabric, target.name, self._ip):
            return nic.addresses[0].subnet
        if state := self._evidence.nodes.get(target.name):
            for subnet in state["subnets"]:
                is_range = "-" in subnet  # "first-last" has no route
                if not is_range and self._ip in Prefix.parse_any(subnet):
                    return Prefix.parse_any(subnet)
        return Prefix.single(self._ip)

    def _destination_text(self, target: Machine) -> str:
        """Return the subnet that has the packet's address, and whose it is."""
        if self._ip in target.addresses:
            return f"{self._prefix(target)} ({target.name})"
        return f"{self._prefix(target)} (the pods of {target.name})"


def _nic_with(fabric: Fabric, name: str, ip: int) -> Interface | None:
    """Return the NIC of a machine whose subnet contains an address, or None."""
    for nic in fabric.nics(name):
        if ip in nic.addresses[0].subnet:
            return nic
    return None


def _silenced_by(fabric: Fabric, router: str, service: Object, ip: int) -> Obstacle | None:
    """Return the obstacle that keeps all announcements of an address from a router, or None."""
    if owner := dict(fabric.topology.floating).get(ip):
        # A node announces the address by ARP.  If it is on that node's own link, the router has
        # no route to the link.
        if _nic_with(fabric, owner, ip) and (cut := fabric.cut_set(router, owner)):
            return cut[0]
        return None
    condition = announced_condition(service)
    is_without_session = condition.get("reason") == "NoSession"
    if condition.get("status") == "False" and not is_without_session:
        return None  # the speakers have another reason
    speakers = _announcing_nodes(service, fabric)
    cuts = [fabric.cut_set(router, name, needs_sessions=True) for name in speakers]
    if cuts and all(cuts):
        return cuts[0][0]
    # Perhaps only some nodes have a BGPPeer, so a fault of any speaker can be the cause.
    lacks_pool = bool(announcement_of(service).pool_setting)
    lacks_session = is_without_session and not lacks_pool
    for obstacle in fabric.obstacles:
        if obstacle.nodes.isdisjoint(speakers):
            continue
        ends_session = obstacle.finding.kind == FindingKind.SESSION_DOWN or obstacle.is_physical
        if (lacks_session and ends_session) or (obstacle.daemon == SPEAKER and uses_bgp(service)):
            return obstacle
    return None


def _announcing_nodes(service: Object, fabric: Fabric) -> list[str]:
    """Return the nodes that may announce the address of a Service by BGP."""
    if service["spec"].get("externalTrafficPolicy") != "Local":
        return [node.name for node in fabric.topology.of_kind("node")]
    endpoints = endpoints_of(service, None, fabric.evidence)
    return [machine_of(endpoint.node, fabric.evidence) for endpoint in endpoints if endpoint.node]


def _withdrawn_by(fabric: Fabric, router: str, target: Machine, ip: int) -> Obstacle | None:
    """Return the obstacle because of which a router has not learned a route, or None."""
    origins = [target.name]
    # A router announces a link's subnet, whatever happens to the hosts on it.
    if nic := _nic_with(fabric, target.name, ip):
        origins = [port.machine.name for port in fabric.routers_on[nic.segment]]
        for obstacle in fabric.obstacles:
            if obstacle.segment == nic.segment and obstacle.nodes.intersection(origins):
                return obstacle
    for origin in origins:
        if origin != router and (cut := fabric.cut_set(router, origin, needs_sessions=True)):
            return cut[0]
    return None


def _useless_route(router: str, route: Route) -> Finding:
    """Describe a router's route that discards packets, or whose gateway does not exist."""
    text = route_text(route)
    if route["type"] == "unicast":
        cause = f"{router}'s route '{text}' leads to no machine on that link"
    else:
        cause = f"{router}'s route '{text}' discards the packets for these addresses"
    if route["protocol"] == "bird":
        client = "birdc6" if ":" in route["dst"] else "birdc"
        advice, line = "See where BIRD has learned it", f"{client} show route {route['dst']} all"
    else:
        advice, line = "Correct or remove it", f"ip route del {text}"
    remedy = Remedy(advice, on_node(router, [line]))
    finding = about_machine(FindingKind.STRAY_ROUTE, Depth.KERNEL, router, cause, remedy)
    return removing(finding, _removal(router, line))


def _removal(router: str, line: str) -> Removal | None:
    """Return what a command deletes on a router, or None."""
    words = tuple(line.split(" "))
    return Removal((Deletion(router, ROOT, words),)) if "del" in words else None
