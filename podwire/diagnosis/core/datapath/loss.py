"""Describes the path of a lost packet: the namespaces, devices and addresses that had a part in it.

A kernel usually has many harmless changes.  To find the one that lost a packet, the explainers ask
a ``Loss`` what the packet depended on.  For example, a device that is down can be the cause only if
it is among ``devices_at`` one of the ``places``.
"""

from __future__ import annotations

from dataclasses import replace
from functools import cached_property
from itertools import groupby
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.obstacle import listed
from podwire.diagnosis.core.obstacles.survey import obstacles, why_unreachable
from podwire.diagnosis.core.packets.journey import journey_of, outermost_header, place_of
from podwire.diagnosis.core.packets.unmasqueraded import unmasqueraded
from podwire.diagnosis.core.policies.drops import dropped_flow
from podwire.diagnosis.core.policies.evaluation import end_at, is_allowed
from podwire.diagnosis.core.routing.detours import address_routing
from podwire.diagnosis.core.services.addresses import services_at
from podwire.diagnosis.core.views.host_ports import dialed_host_port
from podwire.diagnosis.core.views.places import machine_with, place_at, place_with
from podwire.emulator.net.steps import DropOrigin, RuleOwner

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.agents.networkpolicy.core.flows import Flow
    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.core.packets.unmasqueraded import Unmasqueraded
    from podwire.diagnosis.core.views.places import NetworkNamespace
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.host.control.node_state import AddressRouting
    from podwire.emulator.net.steps import MatchedRule

# The reasons for a drop that result from a lookup in the routing table.
ROUTING_DROPS: Final = ("no_route", "blackhole", "unreachable", "prohibited")
# The reasons for a drop that name their own cause.
_SELF_EVIDENT_DROPS: Final = ("qdisc_drop", "link_broken", "conntrack_full", "nat_exhausted")
# The kinds of deviations that BIRD announces to other machines.
_ANNOUNCED_DEVIATIONS: Final = ("foreign-route", "foreign-address")


def losses_of(attempt: Attempt, evidence: Evidence) -> Iterator[Loss]:
    """Yield the packets of an attempt that were lost or never sent, except DNS queries."""
    for exchange in _lost_exchanges(attempt):
        end = journey_of(exchange).end
        if end is not None:
            place = place_at(evidence, *place_of(end))
        elif not exchange.steps and exchange.result in ("not-sent", "unreachable"):
            place = place_with(evidence, attempt.client.ip)
        else:
            continue
        if place is not None:
            yield Loss(exchange, place, evidence)


def _lost_exchanges(attempt: Attempt) -> Iterator[Exchange]:
    for exchange in attempt.exchanges:
        if exchange.failed and exchange.purpose != "lookup":
            yield exchange
    # A probe whose retransmission succeeded was lost all the same.
    for exchange in attempt.losses:
        yield replace(exchange, result="timeout")


class Loss:
    """A request or reply that ended at ``place``."""

    def __init__(self, exchange: Exchange, place: NetworkNamespace, evidence: Evidence) -> None:
        self.exchange = exchange
        self.place: NetworkNamespace = place
        self.evidence = evidence
        self.journey = journey_of(exchange)
        # The last step of the packet.  It is None if the client could not send the packet, and
        # the following attributes then keep these values.
        self.end = self.journey.end
        # The steps up to ``end``.
        self.steps: tuple[Step, ...] = ()
        # The kernel's reason for the drop; "" if the packet was just not seen again.
        self.reason = "not-sent"
        # The rule that dropped the packet.
        self.rule: MatchedRule | None = None
        self.is_reply = False
        # The addresses by which the packet was last routed; in a tunnel, those of the tunnel.
        self.source = ""
        self.address = exchange.address
        # The packet's own destination after translation.
        self.target = exchange.address
        # The last lookup of a neighbor, and its address; the packet got past the earlier ones.
        self.neighbour: Step | None = None
        self.next_hop = ""
        if self.end is not None:
            self._read_steps_until(self.end)
        self.target_machine = machine_with(evidence, self.target)

    def _read_steps_until(self, end: Step) -> None:
        self.steps = self.journey.steps[: self.journey.steps.index(end) + 1]
        self.reason = end["reason"]
        if end["event"] == "neigh" and not end["mac"]:
            self.reason = "neigh_failed"
        if end["event"] == "drop":
            self.rule = end["rule"]
        self.is_reply = end["direction"] == "reply"
        header = outermost_header(end)
        self.source = header["src"]
        self.address = header["dst"] or self.address
        self.target = end["header"]["dst"]
        for step in self.steps:
            if step["event"] == "neigh":
                self.neighbour = step
                self.next_hop = step["next_hop"]

    @cached_property
    def places(self) -> list[NetworkNamespace]:
        """The namespaces whose state can have lost the packet, the most likely ones first.

        They are those that it has passed, the last one first, those that it was on its way to, the
        machines of all these, and the machines that have announced a stray route which it took.
        """
        evidence = self.evidence
        candidates: list[NetworkNamespace | None] = [self.place]
        for node, netns in dict.fromkeys(map(place_of, reversed(self.steps))):
            candidates.append(place_at(evidence, node, netns))
        awaiting = (self.next_hop, self.address, self.target)
        candidates += [place_with(evidence, address) for address in awaiting]
        machines = [place.node for place in candidates if place]
        machines += self._announcers()
        candidates += [place_at(evidence, name) for name in machines]
        distinct = {place.key: place for place in candidates if place}
        return list(distinct.values())

    def _announcers(self) -> Iterator[str]:
        """Yield the machines with a stray route or address that the packet followed through BGP."""
        if not self.bgp_prefixes:
            return
        for name, node in self.evidence.nodes.items():
            for deviation in node["namespaces"][0]["deviations"]:
                is_announced = deviation["kind"] in _ANNOUNCED_DEVIATIONS
                if is_announced and deviation["subject"] in self.bgp_prefixes:
                    yield name

    @cached_property
    def bgp_prefixes(self) -> list[str]:
        """The prefixes of the routes from BGP that the packet has taken."""
        prefixes = []
        for step in self.steps:
            route = step["route"]
            if route and route["protocol"] == "bird":
                prefixes.append(route["dst"])
        return prefixes

    @cached_property
    def addresses(self) -> set[str]:
        """The addresses that the packet had, and that of its last next hop."""
        addresses = {self.address, self.next_hop}
        for step in self.steps:
            for header in (step["header"], step["outer"]):
                if header:
                    addresses.update((header["src"], header["dst"]))
        addresses.discard("")
        return addresses

    def steps_at(self, place: NetworkNamespace) -> list[Step]:
        """Return the packet's steps in a namespace."""
        return [step for step in self.steps if place_of(step) == place.key]

    def lookups_at(self, place: NetworkNamespace) -> Iterator[tuple[Step, str]]:
        """Yield the routing decisions in a namespace, each with the address that was looked up."""
        for step in self.steps_at(place):
            if step["event"] in ("route", "ip-rule") or step["reason"] in ROUTING_DROPS:
                yield step, outermost_header(step)["dst"]

    @property
    def looping_endpoint(self) -> str:
        """The remote endpoint of a tunnel that dropped the packet for a circular route, or ""."""
        if self.end is None or self.reason != "loop" or self.end["outer"]:
            return ""
        # That is the address in a VXLAN device's FDB, or the gateway of a route through IPIP.
        for step in reversed(self.steps_at(self.place)):
            if step["event"] == "fdb" and step["next_hop"]:
                return step["next_hop"]
            if step["route"]:
                return step["route"]["via"]
        return ""

    def devices_at(self, place: NetworkNamespace) -> set[str]:
        """Return the names of a namespace's devices that the packet has passed, or would pass."""
        devices = place.state["devices"]
        if not place.is_machine:
            return {device["name"] for device in devices if device["kind"] != "lo"}
        names = self._veths_at(place)
        for step in self.steps_at(place):
            names.update((step["device"], step["in_device"]))
        # A packet that passes a port also passes its bridge.
        names |= {device["master"] for device in devices if device["name"] in names}
        for address in self.addresses:
            names.update(device["name"] for device in place.devices_with(address))
        kinds = []
        if self.end is not None and self.end["outer"]:
            kinds += ["vxlan", "ipip"]
        if place.node != self.place.node:
            kinds.append("underlay")
        names.update(device["name"] for device in devices if device["kind"] in kinds)
        return names

    def _veths_at(self, machine: NetworkNamespace) -> set[str]:
        """Return the names of a machine's devices that lead to the pods among ``places``."""
        indexes: set[int] = set()
        for place in self.places:
            if place.node == machine.node and not place.is_machine:
                indexes.update(device["peer_index"] for device in place.state["devices"])
        return {device["name"] for device in machine.state["devices"] if device["index"] in indexes}

    def has_reached(self, address: str, since: Step) -> bool:
        """Return whether the packet got to the owner of an address, from one of its steps on.

        If the owner is on another machine than that step, getting to its machine suffices.
        """
        owner = place_with(self.evidence, address)
        if owner is None:
            return False
        later = self.steps[self.steps.index(since) :]
        if owner.node != since["node"]:
            return any(step["node"] == owner.node for step in later)
        return any(place_of(step) == owner.key for step in later)

    @property
    def is_in_transit(self) -> bool:
        """Whether the packet was lost on its way, and not stopped by a rule or a closed port."""
        if self.rule is not None:
            return False
        # The closed port of a tunnel is not the packet's destination.
        return self.reason != "no_socket" or self.address != self.target

    @cached_property
    def is_untranslated(self) -> bool:
        """Whether the request has kept the address of a Service, a node port or a host port."""
        if self.is_reply or self.target != self.exchange.address:
            return False
        is_on_first_machine = all(step["node"] == self.place.node for step in self.steps)
        if is_on_first_machine and self.rule is not None and self.rule["table"] == "raw":
            return False  # it was dropped before any rule could translate it
        if self.exchange.port in self.evidence.node_ports:
            return True
        return bool(self.host_port_pod or services_at(self.target, self.evidence))

    @cached_property
    def host_port_pod(self) -> str:
        """The address of the pod to which rules should forward the dialed port, or ""."""
        dialed = dialed_host_port(self.exchange, self.evidence)
        if dialed is None or not dialed.is_forwarded:
            return ""
        return str(dialed.pod.get("status", {}).get("podIP", ""))

    @cached_property
    def unmasqueraded(self) -> Unmasqueraded | None:
        """The request, if it has kept its pod's address and there is no route back to that."""
        return unmasqueraded(self.exchange, self.evidence)

    @property
    def depends_on_rules(self) -> bool:
        """Whether other addresses, marks or conntrack states could have saved the packet."""
        is_checked = self.rule is not None or self.reason in ("martian", "not_forwarding")
        return is_checked or self.is_reply or self.is_untranslated or bool(self.unmasqueraded)

    @property
    def unused_routing(self) -> AddressRouting | None:
        """The routing of a node that sent a packet for another one directly, despite a detour."""
        node = self.evidence.nodes.get(self.place.node)
        if self.end is None or self.end["outer"] or node is None:
            return None
        if self.target_machine not in node["detours"]:
            return None
        return address_routing(self.evidence, self.place.node, self.target)

    @property
    def is_intended(self) -> bool:
        """Whether the packet would have ended like this in kernels without any deviation."""
        end = self.end
        if end is None:
            return False
        if routing := self.unused_routing:
            is_missing = end["origin"] == DropOrigin.NO_LINK
            if is_missing or (routing["avoids_faults"] and end["origin"] == DropOrigin.LINK_FAULT):
                return False
        # The other origins are injected faults, incidents and the cluster file's loss.
        if end["origin"] not in ("", DropOrigin.RULE, DropOrigin.RP_FILTER):
            return True
        if self.reason in _SELF_EVIDENT_DROPS or self.target_machine in self.evidence.silent:
            return True
        is_by_kube_proxy = self.rule is not None and self.rule["owner"] == RuleOwner.KUBE_PROXY
        if is_by_kube_proxy and self.reason == "netfilter_reject":
            return True  # the Service has no endpoints
        if flow := dropped_flow(self.exchange, self.evidence):
            return self._is_denied_by_policies(flow)
        is_closed = self.reason == "no_socket" and not self.is_reply and not end["outer"]
        is_at_target = place_with(self.evidence, self.target) == self.place
        return is_closed and is_at_target and not self.is_untranslated

    def _is_denied_by_policies(self, flow: Flow) -> bool:
        """Return whether policies deny a flow, also from the source that it had before any NAT."""
        if is_allowed(flow, self.evidence):
            return False
        client = end_at(self.steps[0]["header"]["src"], flow.source.port, self.evidence)
        return not is_allowed(flow._replace(source=client), self.evidence)

    @cached_property
    def obstacle(self) -> Finding | None:
        """The fault that the machines report between the packet's last machine and its target.

        If the packet got to the target's machine, it is the fault between its sender and that one.
        """
        far = self.target_machine
        if self.end is None or not far:
            return None
        near = self.end["node"]
        has_crossed = near == far
        if has_crossed:
            near = self.journey.going(self.end["direction"])[0]["node"]
        if near == far:
            return None
        return why_unreachable(self.evidence, near, far, has_crossed)

    @property
    def has_obstacle(self) -> bool:
        """Whether a fault of another layer is a better explanation than a mere suspicion."""
        if self.rule is None and not self.is_untranslated:
            return self.reason == "too_big" or self.obstacle is not None
        # A failed daemon leaves the rules of its node outdated.
        faults = obstacles(self.evidence)
        return any(fault.daemon and self.place.node in fault.nodes for fault in faults)

    @cached_property
    def looping_machines(self) -> list[str]:
        """The machines of a loop that the packet has passed; none if there is no loop."""
        direction = "reply" if self.is_reply else "request"
        steps = (step for step in self.steps if step["direction"] == direction)
        # A packet for a Service may return to a machine with another destination.
        stops = ((step["node"], outermost_header(step)["dst"]) for step in steps)
        visits = [stop for stop, _ in groupby(stops)]
        for index, visit in enumerate(visits):
            if visit in visits[:index]:
                return sorted({name for name, _ in visits[visits.index(visit) : index]})
        return []

    @property
    def fate(self) -> str:
        """What happens to the packet, as a clause."""
        if self.reason == "ttl_expired" and len(self.looping_machines) > 1:
            return f"packets loop between {listed(self.looping_machines)}"
        if self.reason == "neigh_failed":
            return f"{self.place} cannot resolve its next hop {self.next_hop}"
        if self.end is not None and self.reason == "martian":
            source = f"{self.source} on {self.end['device']}"
            return f"{self.place} rejects the source {source} (rp_filter, or a local address)"
        if self.unmasqueraded:
            return self.unmasqueraded.clause
        return f"packets are lost at {self.place}"
