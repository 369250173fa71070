"""The way of a lost packet: the namespaces, devices and addresses that had a part in it."""

from __future__ import annotations

from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.journey import journey_of, place_of
from podwire.emulator.diagnosis.core.places import machine_with, place_at, place_with
from podwire.emulator.diagnosis.core.policies.drops import dropped_flow
from podwire.emulator.diagnosis.core.policies.evaluation import end_at, is_allowed
from podwire.emulator.diagnosis.core.services.addresses import services_at
from podwire.emulator.diagnosis.core.survey import obstacles, why_unreachable
from podwire.emulator.net.steps import DropOrigin, RuleOwner

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.attempt import Attempt, Exchange
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.places import NetworkNamespace
    from podwire.emulator.host.control.node_messages import Step

_OF_ROUTES: Final = ("no_route", "blackhole", "unreachable", "prohibited")
# Drops that name their own cause.
_SELF_EVIDENT: Final = ("qdisc_drop", "link_broken", "conntrack_full", "nat_exhausted")
_SPREAD: Final = ("foreign-route", "foreign-address")
_NO_ENDPOINTS: Final = (RuleOwner.KUBE_PROXY, "netfilter_reject")


def losses_of(attempt: Attempt, evidence: Evidence) -> Iterator[Loss]:
    """Yield the packets of an attempt that were lost or never sent, except DNS queries."""
    failed = [each for each in attempt.exchanges if each.failed and each.purpose != "lookup"]
    # A probe whose retransmission succeeded was lost all the same.
    for exchange in (*failed, *(replace(each, result="timeout") for each in attempt.losses)):
        end = journey_of(exchange).end
        if end is not None:
            place = place_at(evidence, *place_of(end))
        elif not exchange.steps and exchange.result in ("not-sent", "unreachable"):
            place = place_with(evidence, attempt.client.ip)
        else:
            continue
        if place is not None:
            yield Loss(exchange, place, evidence)


class Loss:
    """A request or reply that ended at ``place``; without ``end``, the client could not send it.

    ``reason`` is that of the drop, "not-sent", or "" if the packet was not seen again.
    """

    def __init__(self, exchange: Exchange, place: NetworkNamespace, evidence: Evidence) -> None:
        self.exchange = exchange
        self.place: NetworkNamespace = place
        self.evidence = evidence
        self.journey = journey_of(exchange)
        self.end = end = self.journey.end
        self.steps = self.journey.steps[: self.journey.steps.index(end) + 1] if end else ()
        self.rule = end["rule"] if end and end["event"] == "drop" else None
        self.is_reply = end is not None and end["direction"] == "reply"
        header = end and (end["outer"] or end["header"])
        self.source, self.address = (header["src"], header["dst"]) if header else ("", "")
        self.address = self.address or exchange.address
        # The address after translation, and the machine that has it.
        self.target = end["header"]["dst"] if end else exchange.address
        self.far = machine_with(evidence, self.target)
        # The last lookup of a neighbor; the packet got past the earlier ones.
        self.neighbour = next((s for s in reversed(self.steps) if s["event"] == "neigh"), None)
        self.next_hop = self.neighbour["next_hop"] if self.neighbour else ""
        self.reason = end["reason"] if end else "not-sent"
        if end is not None and end["event"] == "neigh" and not end["mac"]:
            self.reason = "neigh_failed"

    @cached_property
    def places(self) -> list[NetworkNamespace]:
        """The namespaces that the packet has passed, the last first, and those that await it."""
        evidence, passed = self.evidence, dict.fromkeys(map(place_of, reversed(self.steps)))
        found = [self.place, *(place_at(evidence, *each) for each in passed)]
        found += (place_with(evidence, each) for each in (self.next_hop, self.address, self.target))
        found += [place_at(evidence, each.node) for each in found if each]
        # BGP spreads the foreign routes and addresses of other machines.
        for name, node in evidence.nodes.items() if self.learned else ():
            foreign = (
                e for e in node["namespaces"][0].get("deviations", ()) if e["kind"] in _SPREAD
            )
            if any(each["subject"] in self.learned for each in foreign):
                found.append(place_at(evidence, name))
        return [*{(each.node, each.state["name"]): each for each in found if each}.values()]

    @cached_property
    def learned(self) -> list[str]:
        """The prefixes of the routes from BGP that the packet has taken."""
        return [
            s["route"]["dst"] for s in self.steps if s["route"] and s["route"]["protocol"] == "bird"
        ]

    @cached_property
    def addresses(self) -> set[str]:
        """The addresses that the packet had, and that of its last next hop."""
        headers = [each for s in self.steps for each in (s["header"], s["outer"]) if each]
        found = {ip for each in headers for ip in (each["src"], each["dst"])}
        return {*found, self.address, self.next_hop} - {""}

    def steps_at(self, place: NetworkNamespace) -> list[Step]:
        """Return the steps in a namespace."""
        return [s for s in self.steps if place_of(s) == (place.node, place.state["name"])]

    def lookups_at(self, place: NetworkNamespace) -> Iterator[tuple[Step, str]]:
        """Yield the routing decisions in a namespace, each with its address."""
        for step in self.steps_at(place):
            if step["event"] in ("route", "ip-rule") or step["reason"] in _OF_ROUTES:
                yield step, (step["outer"] or step["header"])["dst"]

    def devices_at(self, place: NetworkNamespace) -> set[str]:
        """Return the devices of a namespace that the packet has passed, or would pass."""
        devices = place.state["devices"]
        if not place.is_machine:
            return {each["name"] for each in devices if each["kind"] != "lo"}
        pods = (each for each in self.places if each.node == place.node and not each.is_machine)
        ends = {each["peer_index"] for pod in pods for each in pod.state["devices"]}
        used = {name for s in self.steps_at(place) for name in (s["device"], s["in_device"])}
        used |= {each["name"] for each in devices if each["index"] in ends}
        used |= {each["master"] for each in devices if each["name"] in used}
        used |= {each["name"] for ip in self.addresses for each in place.devices_with(ip)}
        if self.end is not None and self.end["outer"]:
            used |= {each["name"] for each in devices if each["kind"] in ("vxlan", "ipip")}
        if place.node != self.place.node:
            used |= {each["name"] for each in devices if each["kind"] == "underlay"}
        return used

    def has_reached(self, address: str, since: Step) -> bool:
        """Whether the packet has arrived where an address belongs, or on that machine."""
        owner, later = place_with(self.evidence, address), self.steps[self.steps.index(since) :]
        if owner is not None and owner.node != since["node"]:
            return any(step["node"] == owner.node for step in later)
        return owner is not None and any(step in later for step in self.steps_at(owner))

    @property
    def is_in_transit(self) -> bool:
        """Whether neither a rule nor a socket has had the last word."""
        return self.rule is None and (self.reason != "no_socket" or self.address != self.target)

    @cached_property
    def is_untranslated(self) -> bool:
        """Whether the request has kept the address of a Service or of a node port."""
        exchange, evidence = self.exchange, self.evidence
        if self.is_reply or (self.end and self.target != exchange.address):
            return False
        return exchange.port in evidence.node_ports or bool(services_at(self.target, evidence))

    @property
    def depends_on_rules(self) -> bool:
        """Whether other addresses, marks or conntrack states could have saved the packet."""
        is_checked = self.rule is not None or self.reason in ("martian", "not_forwarding")
        return is_checked or self.is_reply or self.is_untranslated

    @property
    def is_intended(self) -> bool:
        """Whether the packet would have ended like this in kernels without any deviation."""
        end, evidence = self.end, self.evidence
        if end is None:
            return False
        if end["origin"] not in ("", DropOrigin.RULE, DropOrigin.RP_FILTER):
            return True
        if self.reason in _SELF_EVIDENT or self.far in evidence.silent:
            return True
        if self.rule and (self.rule["owner"], self.reason) == _NO_ENDPOINTS:
            return True
        if flow := dropped_flow(self.exchange, evidence):
            client = end_at(self.steps[0]["header"]["src"], flow.source.port, evidence)
            return not is_allowed(flow, evidence) and not is_allowed(
                flow._replace(source=client), evidence
            )
        is_closed = self.reason == "no_socket" and not self.is_reply and not end["outer"]
        is_owner = place_with(evidence, self.target) == self.place
        return is_closed and is_owner and not self.is_untranslated

    @cached_property
    def obstacle(self) -> Finding | None:
        """What the daemons and machines report about the way, from its last machine."""
        if self.end is None or not self.far:
            return None
        has_crossed = self.end["node"] == self.far
        first = self.journey.going(self.end["direction"])[0]
        near = first["node"] if has_crossed else self.end["node"]
        return (
            why_unreachable(self.evidence, near, self.far, has_crossed)
            if near != self.far
            else None
        )

    @property
    def has_obstacle(self) -> bool:
        """Whether a fault of another layer is a better explanation than a mere suspicion."""
        if self.rule is None and not self.is_untranslated:
            return self.reason == "too_big" or self.obstacle is not None
        return any(e.daemon and self.place.node in e.nodes for e in obstacles(self.evidence))

    @property
    def fate(self) -> str:
        """What happens to the packet, as a clause."""
        if self.reason == "neigh_failed":
            return f"{self.place} cannot resolve its next hop {self.next_hop}"
        if self.end is not None and self.reason == "martian":
            source = f"{self.source} on {self.end['device']}"
            return f"{self.place} rejects the source {source} (rp_filter, or a local address)"
        return f"packets are lost at {self.place}"
