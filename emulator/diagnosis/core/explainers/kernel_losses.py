"""Follows a lost packet back from where it ended to the first thing on its way that is wrong."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core import earlier_releases
from podwire.emulator.diagnosis.core.datapath import (
    addresses,
    devices,
    diversions,
    drops,
    links,
    routes,
    settings,
    tunnels,
)
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, as_clause
from podwire.emulator.diagnosis.core.journey import ROOT, journey_of, place_of
from podwire.emulator.diagnosis.core.path import route_text
from podwire.emulator.diagnosis.core.places import (
    is_in,
    is_node,
    machine_with,
    place_at,
    place_with,
)
from podwire.emulator.diagnosis.core.reach import is_idle_daemon, why_unreachable
from podwire.emulator.host.control.node_state import Route
from podwire.emulator.net.topology import NIC

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.journey import Journey
    from podwire.emulator.diagnosis.core.places import Place
    from podwire.emulator.host.control.node_messages import Step

# The types of the routes that reject packets, by the reason of their drops.
REJECTING_ROUTES: Final = {
    "blackhole": "blackhole",
    "unreachable": "unreachable",
    "prohibited": "prohibit",
}


def explain_loss(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the reason why a kernel or a link lost or delayed the packets of an attempt."""
    exchanges = [each for each in attempt.exchanges if each.purpose != "lookup"]
    journeys = [journey_of(each) for each in exchanges]
    # The kernel of a frozen pod accepts connections, so only a request fails.
    has_failed_request = any(each.failed and each.purpose != "connect" for each in exchanges)
    suspects = (each for each in exchanges if each.failed or has_failed_request)
    failing = {ip for each in suspects for ip in (each.address, each.endpoint)}
    for address, finding in links.failed_pods(evidence):
        if address in failing:
            return finding
    for journey in journeys:
        place = journey.end and place_at(evidence, *place_of(journey.end))
        if journey.end and place:
            loss = _Loss(journey, journey.end, place, evidence)
            if found := next(filter(None, loss.candidates()), None):
                return found
    if any(each.result in ("refused", "tls-error", "http-error") for each in exchanges):
        return None
    if any(each.failed and not each.steps for each in exchanges):
        return _unsent(attempt, evidence)
    is_degraded = bool(attempt.lost) or any(
        each.failed or (each.round_trip_s or 0.0) >= links.SLOW_S for each in exchanges
    )
    impaired = (
        _qdisc_on(each, evidence, is_degraded) or links.degraded(attempt, each, evidence)
        for each in journeys
    )
    if found := next(filter(None, impaired), None):
        return found
    # A probe whose retransmission succeeded was lost all the same.
    lost = (journey_of(replace(each, result="timeout")) for each in attempt.losses)
    return next(filter(None, (_why_dropped(each, evidence) for each in lost)), None)


def _why_dropped(journey: Journey, evidence: Evidence) -> Finding | None:
    end = journey.end
    place = place_at(evidence, *place_of(end)) if end else None
    return drops.explain_drop(place, end, journey, evidence) if end and place else None


def _unsent(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain a probe for which the client's kernel made no packet."""
    place, address = place_with(evidence, attempt.client.ip), attempt.exchanges[-1].address
    if place is None:
        return None
    nic, found = place.device(NIC), routes.routes_to(place, address)
    if nic is not None and not nic["up"]:
        return devices.down(place, NIC)
    if not found:
        return routes.missing(place, address, evidence, is_reply=False)
    return routes.stray(place, found[0], address, evidence)


def _qdisc_on(journey: Journey, evidence: Evidence, is_degraded: bool) -> Finding | None:
    """Return the first qdisc that impairs a journey."""
    for step in journey.steps:
        if step["event"] != "queue" or not (place := place_at(evidence, *place_of(step))):
            continue
        device = place.device(step["device"])
        if device and device["qdisc_effect"] and (is_degraded or device["qdisc_impairs"]):
            return devices.qdisc(place, device)
    return None


class _Loss:
    """A request or reply that ended at ``place``, and the machine that it was for."""

    def __init__(self, journey: Journey, end: Step, place: Place, evidence: Evidence) -> None:
        self._journey, self._end, self._place, self._evidence = journey, end, place, evidence
        steps = journey.going(end["direction"])
        self._steps = steps[: steps.index(end) + 1]
        # The last address is the one after translation.
        self._address = end["header"]["dst"]
        self._near = self._steps[0]["node"]
        self._far = machine_with(evidence, self._address)
        # The last lookup of a neighbor; the packet got past the earlier ones.
        self._neighbour = next((s for s in reversed(self._steps) if s["event"] == "neigh"), None)

    def candidates(self) -> Iterator[Finding | None]:
        """Yield the possible causes, the most certain first."""
        end, evidence = self._end, self._evidence
        if end["reason"] == "no_socket" and end["direction"] == "request" and not end["outer"]:
            yield diversions.taken_locally(self._place, end, evidence)
            return
        if end["rule"] is None and (end["direction"] == "reply" or end["reason"] == "martian"):
            yield diversions.unowned_source(self._journey, evidence)
        yield drops.explain_drop(self._place, end, self._journey, evidence)
        if end["reason"] == "ttl_expired":
            yield diversions.expired(self._place, end, self._journey, evidence)
        yield from self._stray_routes()
        yield from self._wrong_neighbours()
        sender = place_at(evidence, *place_of(self._steps[0]))
        receiver = place_with(evidence, self._address)
        has_left = any(s["event"] == "route" and s["netns"] == ROOT for s in self._steps)
        if sender and not has_left:
            yield devices.detached(sender, evidence)
        if receiver and end["node"] == receiver.node:
            yield devices.detached(receiver, evidence)
            if end["reason"] == "fdb_miss" and sender == receiver:
                yield devices.hairpin_off(receiver, evidence)
        if end["reason"] == "no_route" and not self._place.is_machine:
            yield self._missing(self._place, self._address)
        if end["rule"] is not None:
            return
        yield diversions.lost_address(self._address, evidence)
        asked = self._neighbour if self._neighbour and not self._neighbour["mac"] else None
        if asked and (asker := place_at(evidence, *place_of(asked))):
            yield from self._filtered_discovery(asked, asker)
            yield from self._lossy_arp(asked, asker)
        if asked and asked["netns"] != ROOT:
            yield self._unproxied_arp(asked)
        yield self._between_machines()
        yield from self._machines()
        yield from self._missing_routes()
        if receiver:
            yield devices.detached(receiver, evidence)
        if asked:
            yield self._unanswered_arp(asked)
        if end["event"] == "neigh" or end["reason"] == "neigh_failed":
            for place, route, address in self._routed():
                yield addresses.wrong_link(place, route, address, evidence)

    def _routed(self) -> Iterator[tuple[Place, Route, str]]:
        """Yield each route that the packet or its tunnel took, and the address it was for."""
        for step in self._steps:
            place = place_at(self._evidence, *place_of(step))
            address = (step["outer"] or step["header"])["dst"]
            if place and step["route"] and step["route"]["type"] == "unicast":
                yield place, Route(**step["route"]), address
            elif place and (kind := REJECTING_ROUTES.get(step["reason"])):
                rejecting = (each for each in place.state["routes"] if each["type"] == kind)
                covering = [each for each in rejecting if is_in(address, each["dst"])]
                if covering:
                    yield place, max(covering, key=routes.prefix_length), address

    def _stray_routes(self) -> Iterator[Finding | None]:
        for place, route, address in self._routed():
            if machine_with(self._evidence, address) or route["type"] != "unicast":
                yield routes.stray(place, route, address, self._evidence)

    def _wrong_neighbours(self) -> Iterator[Finding | None]:
        """Check the ARP entry that was used last."""
        step = self._neighbour
        place = step and place_at(self._evidence, *place_of(step))
        if step is None or place is None or not step["mac"]:
            return
        device = place.device(step["device"])
        if device is not None and device["kind"] != "vxlan":
            for entry in place.state["neighbours"]:
                if (entry["ip"], entry["device"]) == (step["next_hop"], step["device"]):
                    yield devices.wrong_neighbour(place, entry, self._evidence)

    def _between_machines(self) -> Finding | None:
        """Return what the daemons and machines report about the way, from its last machine."""
        if not self._far:
            return None
        near = self._near if self._end["node"] == self._far else self._end["node"]
        if near == self._far:
            return None
        found = why_unreachable(self._evidence, near, self._far)
        has_crossed = self._end["node"] == self._far
        if found and has_crossed and is_idle_daemon(found):
            return None
        if found and self._end["direction"] == "reply":
            cause = as_clause(found.cause)
            lack = next(filter(None, self._missing_routes()), None)
            if lack and lack.kind == FindingKind.ROUTE_MISSING:
                cause = f"{lack.node} has no route back: {cause}"
            return replace(found, cause=f"The request arrives, but {cause}")
        return found

    def _machines(self) -> Iterator[Finding | None]:
        """Check the devices of the two machines, and the tunnel between them."""
        end, evidence = self._end, self._evidence
        here, far = place_at(evidence, end["node"]), place_at(evidence, self._far)
        device = self._place.device(end["device"])
        if end["reason"] == "device_down" and device and not device["up"]:
            yield devices.down(self._place, device["name"])
        if end["note"] and (end["event"] == "neigh" or end["reason"] == "neigh_failed"):
            yield drops.broken_link(self._place, end, self._journey, evidence)
        if here is None or far is None or self._near == self._far:
            return
        if is_node(evidence, far.node):
            yield tunnels.broken_tunnel(self._steps, far, evidence)
        for machine in (here, far):
            nic = machine.device(NIC)
            if nic is not None and not nic["up"]:
                yield devices.down(machine, NIC)

    def _missing_routes(self) -> Iterator[Finding | None]:
        evidence, far = self._evidence, place_at(self._evidence, self._far)
        for place, route, address in self._routed():
            if not place.is_machine or address not in evidence.pods_by_address or far is None:
                continue
            if route["dst"] in routes.DEFAULTS and is_node(evidence, place.node):
                yield tunnels.lost_device(place, far)
                yield self._missing(place, address)
            elif route["device"] == NIC and route["via"] and self._end["node"] == place.node:
                router = evidence.topology.by_name.get(machine_with(evidence, route["via"]))
                if router and router.kind == "gateway" and self._end["event"] == "transmit":
                    yield routes.unencapsulated(place, route, address, evidence)
        if self._end["reason"] == "no_route":
            yield self._missing(self._place, (self._end["outer"] or self._end["header"])["dst"])

    def _missing(self, place: Place, address: str) -> Finding:
        is_reply = self._end["direction"] == "reply"
        return routes.missing(place, address, self._evidence, is_reply=is_reply)

    def _filtered_discovery(self, asked: Step, place: Place) -> Iterator[Finding | None]:
        """Check the firewalls at both ends of an unanswered neighbor solicitation."""
        # Several machines can have the link-local gateway of a pod.
        is_gateway = asked["next_hop"].startswith("fe80:") and not place.is_machine
        evidence, hop = self._evidence, asked["next_hop"]
        owner = place_at(evidence, place.node) if is_gateway else place_with(evidence, hop)
        yield from map(settings.filtered_discovery, filter(None, (place, owner)))

    def _lossy_arp(self, asked: Step, place: Place) -> Iterator[Finding | None]:
        """Check the qdiscs that an unanswered ARP request and its reply have to pass."""
        passed = [(place, place.device(asked["device"]))]
        if owner := place_with(self._evidence, asked["next_hop"]):
            passed += [(owner, device) for device in owner.devices_with(asked["next_hop"])]
        for pod in (place, owner):
            if pod and not pod.is_machine and (machine := place_at(self._evidence, pod.node)):
                passed.append((machine, devices.host_end(pod, machine)))
                if owner and owner.node != place.node:
                    passed.append((machine, machine.device(NIC)))
        for where, each in passed:
            if each and earlier_releases.qdisc_loses(each):
                yield devices.qdisc(where, each)

    def _unproxied_arp(self, asked: Step) -> Finding | None:
        """Explain a pod whose node has no route to the gateway for which it should answer."""
        machine = place_at(self._evidence, asked["node"])
        if machine is None:
            return None
        is_cause = asked["next_hop"] == routes.unproxied_gateway(machine, self._evidence)
        return routes.no_gateway(machine, self._evidence) if is_cause else None

    def _unanswered_arp(self, asked: Step) -> Finding | None:
        """Explain a gateway that does not exist."""
        taken = [each for each in self._routed() if each[1]["via"] == asked["next_hop"]]
        if not taken:
            return None
        place, route, _ = taken[-1]
        if machine_with(self._evidence, route["via"]) or route["dst"] in routes.DEFAULTS:
            return None
        cause = f"{place}'s route '{route_text(route)}' leads to a gateway that no machine has"
        remedy = f"Correct or remove it: {place.command(f'ip route del {route_text(route)}')}"
        return place.finding(FindingKind.STRAY_ROUTE, Depth.KERNEL, cause, remedy)
