"""Explains a probe that ended at a router, or on a link."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.emulator.base.commands import suggest
from podwire.emulator.diagnosis.core.fabric import balancers, routes
from podwire.emulator.diagnosis.core.fabric.paths import Crossing
from podwire.emulator.diagnosis.core.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    about_machine,
    as_clause,
    causing,
)
from podwire.emulator.diagnosis.core.journey import ROOT, journey_of
from podwire.emulator.diagnosis.core.objects import external_addresses, punctuated
from podwire.emulator.diagnosis.core.obstacle import listed
from podwire.emulator.diagnosis.core.places import machine_with, place_at
from podwire.emulator.diagnosis.core.services import addresses
from podwire.emulator.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.steps import DropOrigin

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.fabric.paths import Fabric
    from podwire.emulator.diagnosis.core.journey import Journey
    from podwire.emulator.host.control.node_messages import Step


def explain_in_fabric(attempt: Attempt, fabric: Fabric) -> Finding | None:
    """Return the router or link that lost a probe; None if another layer has to explain it."""
    failed = [each for each in attempt.exchanges if each.failed and each.purpose != "lookup"]
    # A probe whose retransmission succeeded was lost all the same.
    lost = [] if failed else [replace(each, result="timeout") for each in attempt.losses]
    for journey in map(journey_of, (*failed, *lost)):
        if journey.end and (found := _Loss(attempt, journey, journey.end, fabric).cause()):
            return found
    return None


class _Loss:
    def __init__(self, attempt: Attempt, journey: Journey, end: Step, fabric: Fabric) -> None:
        self._attempt, self._journey, self._end, self._fabric = attempt, journey, end, fabric
        self._evidence = fabric.evidence
        steps = journey.going(end["direction"])
        self._steps = steps[: steps.index(end) + 1]
        self._address = (end["outer"] or end["header"])["dst"]
        self._ip = parse_address(self._address)
        self._target = fabric.topology.by_name.get(machine_with(self._evidence, self._address))

    def cause(self) -> Finding | None:
        """Return the cause, or None."""
        end, fabric = self._end, self._fabric
        is_on_link = end["reason"] in ("link_broken", "neigh_failed", "device_down")
        if end["event"] != "drop" or is_on_link:
            return self._on_link()
        if end["reason"] == "ttl_expired":
            return self._loop()
        place = place_at(self._evidence, end["node"])
        if place is None or end["node"] not in fabric.routers:
            return None
        if end["reason"] == "no_route":
            return self._of_reply(self._no_route(end["node"]))
        found = fabric.lookup(end["node"], self._ip)
        if found and found[0]["type"] == end["reason"].removesuffix("ed"):
            return routes.useless(end["node"], found[0])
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
                return routes.useless(name, {**route})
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
        passed = [s["node"] for s in self._steps if s["event"] == "receive" and s["netns"] == ROOT]
        earlier = [at for at, name in enumerate(passed[:-1]) if name == passed[-1]]
        circle = passed[earlier[-1] : -1] if earlier else []
        routers = self._fabric.routers
        # A node that does not translate a Service's address sends the packet back to its router.
        is_service = addresses.services_at(self._address, self._evidence)
        if routers.isdisjoint(circle) or (is_service and not routers.issuperset(circle)):
            return None
        return self._of_reply(routes.loop(self._fabric, circle, self._target, self._ip))

    def _of_service(self, router: str) -> Finding | None:
        """Explain why a router cannot reach the external address of a Service."""
        fabric, ip = self._fabric, self._ip
        for service in addresses.services_at(self._address, self._evidence):
            if self._address in external_addresses(service):
                if found := why_no_endpoints(service, self._evidence):
                    return punctuated(found)
                root = balancers.silenced_by(fabric, router, service, ip)
                return root.finding if root else balancers.unannounced(fabric, router, service, ip)
        return None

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
            is_default = all(each["dst"].endswith("/0") for each in fabric.lookup(source, ip))
            if state and is_default and not state["misconfigurations"]:
                return None
        root = routes.withdrawn_by(
            fabric, router, self._target, ip, source, is_tunnel=bool(self._end["outer"])
        )
        return root.finding if root else routes.missing(fabric, router, self._target, ip)

    def _routers_know_pods(self) -> bool:
        cidr, states = self._evidence.pod_cidr, self._evidence.nodes
        return any(
            addresses.is_within(route["dst"].partition("/")[0], cidr)
            for name in self._fabric.routers & states.keys()
            for route in states[name]["namespaces"][0]["routes"]
        )
