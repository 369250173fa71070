"""Explains the mistakes of any routing protocol from the path of a lost packet.

Nothing is known about the protocol, so the explanation names only the nodes that the packet has
passed and the routes that they chose.  The protocol would overwrite a corrected route, so a remedy
states what it must do, and its command only shows the routes.

A correct protocol also lacks a route while faults leave no path.  One of them is then the cause.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.datapath import removals
from podwire.diagnosis.core.datapath.hops import Connectivity, first_cycle, hops_of
from podwire.diagnosis.core.datapath.loss import ROUTING_DROPS, losses_of
from podwire.diagnosis.core.journal.machine_changes import made_in
from podwire.diagnosis.core.model.finding import (
    Depth,
    FindingKind,
    about_machine,
    advising_first,
    as_clause,
    with_effect,
)
from podwire.diagnosis.core.model.obstacle import natural_key, on_node
from podwire.diagnosis.core.packets.journey import ROOT, journey_of
from podwire.diagnosis.core.packets.step_texts import route_text
from podwire.diagnosis.core.services.addresses import is_within
from podwire.diagnosis.core.views.places import machine_with, place_at
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text import phrases
from podwire.emulator.net.steps import DropOrigin

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.diagnosis.core.datapath.hops import Hop
    from podwire.diagnosis.core.datapath.loss import Loss
    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.net.steps import ChosenRoute

# Of a longer loop, the cause names only this many routes.
MAX_NAMED_ROUTES: Final = 6
# How iptables and nftables match a packet that fits no tracked connection.
_INVALID_MATCHES: Final = ("state INVALID", "ct state invalid")


def explain_forwarding(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the loop, the missing or wrong route, or the asymmetry that lost a packet, or None."""
    for loss in losses_of(attempt, evidence):
        if loss.end is None or not loss.target_machine or loss.is_untranslated:
            continue
        if finding := _LostPacket(attempt, loss, loss.end).cause():
            return finding
    return None


class _LostPacket:
    """A request or reply for an existing address, whose last step is ``end``."""

    def __init__(self, attempt: Attempt, loss: Loss, end: Step) -> None:
        self._attempt = attempt
        self._loss = loss
        self._end = end
        self._evidence = loss.evidence
        self._links = loss.evidence.derived(Connectivity)
        self._target = loss.target_machine
        self._destination = f"{loss.target} on {self._target}"
        # Before its last translation, a packet may rightly have passed the same nodes.
        steps = [
            step
            for step in loss.steps
            if step["direction"] == end["direction"] and step["header"]["dst"] == loss.target
        ]
        self._hops = hops_of(steps, self._links.nodes)

    def cause(self) -> Finding | None:
        """Return the first mistake on the packet's path, or None."""
        if not self._hops:
            return None
        if cycle := first_cycle(self._hops):
            return self._loop(cycle)
        return self._dead_end(*self._hops[-1]) or self._asymmetry(self._loss.place.node)

    def _mistake(self, kind: FindingKind, node: str, problem: str, correction: str) -> Finding:
        command = on_node(node, ["ip route" if self._evidence.version == 4 else "ip -6 route"])
        remedy = Remedy(
            f"Unless the routing protocol is still converging, {correction}; see", command
        )
        if self._loss.is_reply:
            problem = f"The request arrives, but its reply does not: {as_clause(problem)}"
        return about_machine(kind, Depth.KERNEL, node, problem, remedy)

    # Loops

    def _loop(self, cycle: Sequence[Hop]) -> Finding:
        # The finding is the same wherever a packet enters the loop.
        start = cycle.index(min(cycle, key=lambda hop: natural_key(hop.node)))
        cycle = [*cycle[start:], *cycle[:start]]
        names, first = [hop.node for hop in cycle], cycle[0].node
        routes = [f"{node} has '{route_text(route)}'" for node, route in cycle if route]
        problem = (
            f"Packets for {self._destination} are in the routing loop {_arrows([*names, first])}: "
            f"{phrases.abridged(routes, MAX_NAMED_ROUTES)}"
        )
        for fault in self._links.faults:
            if fault.daemon and not fault.nodes.isdisjoint(names):
                return _caused_by(fault.finding, problem)
        if path := self._links.working_path(first, self._target):
            correction = f"make these nodes agree on a path, such as {_arrows(path)}"
        else:
            correction = f"make it withdraw the routes to {self._target}, to which no path works"
        return self._mistake(FindingKind.ROUTING_LOOP, first, problem, correction)

    # The last node's route

    def _dead_end(self, node: str, route: ChosenRoute | None) -> Finding | None:
        """Explain why the last node did not pass a packet for a pod on to another one."""
        loss = self._loss
        if node == self._target or not is_within(loss.target, self._evidence.pod_cidr):
            return None
        subject = node
        if len(self._hops) > 1:
            subject = f"{node}, a relay on the path {_arrows(hop.node for hop in self._hops)},"
        missing = f"{subject} has no route to {self._destination}"
        if loss.reason in ROUTING_DROPS and loss.place.key == (node, ROOT):
            if self._end["outer"]:
                return None  # it is the tunnel's route
            if loss.reason != "no_route":
                missing += f" except one that discards packets ({loss.reason})"
            return self._missing_route(node, missing)
        if route is None:
            return None
        next_hop = machine_with(self._evidence, route["via"]) if route["via"] else ""
        if route["dst"].endswith("/0") and next_hop not in self._links.nodes:
            return self._missing_route(node, f"{missing}, and uses '{route_text(route)}' instead")
        choice = f"{subject} sends packets for {self._destination} by '{route_text(route)}'"
        if flaw := self._flaw_of(node, route, next_hop):
            path = self._links.working_path(node, self._target)
            correction = f"make it choose a neighbor, such as {path[1]}" if path else ""
            correction = correction or "make it withdraw the route, because no path works"
            return self._mistake(FindingKind.WRONG_NEXT_HOP, node, f"{choice}, {flaw}", correction)
        return self._unavoided_fault(node, next_hop, choice)

    def _missing_route(self, node: str, problem: str) -> Finding | None:
        if fault := self._links.separating_fault(node, self._target):
            return _caused_by(fault.finding, problem)
        path = self._links.working_path(node, self._target)
        if not path:
            return None  # the topology is partitioned; see ``graph_losses``
        # A network need not relay, and may exchange its routes through a server.
        if self._loss.obstacle:
            return _caused_by(self._loss.obstacle, f"{problem}, although {_arrows(path)} works")
        correction = f"make it give {node} a route, for example through {path[1]}"
        mistake = self._mistake(FindingKind.ROUTE_MISSING, node, problem, correction)
        return self._deletion(node) or mistake

    def _deletion(self, node: str) -> Finding | None:
        """Describe the user's command that has removed a node's route for the packet, or None."""
        place = place_at(self._evidence, node)
        for made in made_in((node, ROOT), self._evidence):
            effect = made.effect
            if effect["kind"] != "route" or not is_within(self._loss.target, effect["subject"]):
                continue
            # Only the newest change counts, and only if the route was the protocol's.
            is_deleted = not effect["after"] and not made.is_removal and made.change["undo"]
            return removals.describe(self._loss, place, made) if place and is_deleted else None
        return None

    def _flaw_of(self, node: str, route: ChosenRoute, next_hop: str) -> str:
        """Return why a route cannot work even without faults, as a clause; "" if it can."""
        loss, topology = self._loss, self._evidence.topology
        if next_hop == node:
            return f"but that next hop is {node} itself"
        if next_hop in self._links.nodes:
            if not topology.has_link(node, next_hop):
                return f"but the next hop {next_hop} is not its neighbor"
            if loss.reason == "neigh_failed" and not topology.has_link(next_hop, node):
                return f"but the next hop {next_hop} has no link back to respond on"
            return ""
        if next_hop:
            return "" if topology.is_routed else f"but the next hop {next_hop} is not a node"
        if loss.reason != "neigh_failed" or loss.next_hop != (route["via"] or loss.target):
            return ""
        if loss.obstacle:
            return ""
        if route["via"]:
            return f"but no machine has the address {route['via']}"
        return f"which has no next hop, and nothing on {route['device']} responds for the address"

    def _unavoided_fault(self, node: str, next_hop: str, choice: str) -> Finding | None:
        """Return the failed link or relay that a route still uses, or None."""
        fault = self._links.fault_between(node, next_hop) if next_hop else None
        if fault is None or not fault.loses_all_packets or not self._loss.is_in_transit:
            return None
        path = self._links.working_path(node, self._target)
        route = f"{choice} to {next_hop}"
        if not path:
            return _caused_by(fault.finding, route)
        finding = _caused_by(fault.finding, f"{route}, although {_arrows(path)} works")
        stale = f"The routing protocol on {node} still uses the next hop {next_hop}, not a detour."
        correction = "Unless the routing protocol is still converging, make it route around this"
        return advising_first(with_effect(finding, stale), f"{correction}.")

    # Asymmetric paths

    def _asymmetry(self, node: str) -> Finding | None:
        """Explain a drop by a node that expects both directions to take the same path."""
        end, rule = self._end, self._loss.rule
        if end["outer"] or end["netns"] != ROOT or len(self._hops) < 2:
            return None
        if end["origin"] == DropOrigin.RP_FILTER:
            problem = (
                f"{node} receives packets from {self._loss.source} on {end['device']}, but has no "
                "route back through that device, and rp_filter drops them"
            )
            remedy = f"Make the routing protocol give {node} a route back through {end['device']}."
        elif rule and node != self._target and any(m in rule["text"] for m in _INVALID_MATCHES):
            opposite = "request" if self._loss.is_reply else "reply"
            path = self._path_of(opposite)
            if node in path:
                return None
            taken = f" ({_arrows(path)})" if path else ""
            problem = (
                f"the {end['direction']} passes {_arrows(hop.node for hop in self._hops)}, but "
                f"{node} has not seen the {opposite}{taken}, and its chain {rule['chain']} drops "
                "what conntrack considers invalid"
            )
            remedy = (
                "Make the pod network exempt relayed packets from conntrack, as "
                "podwire.networks.PodRules does, or choose the same path in both directions."
            )
        else:
            return None
        cause = f"The path is asymmetric: {problem}"
        return about_machine(FindingKind.ASYMMETRIC_PATH, Depth.KERNEL, node, cause, remedy)

    def _path_of(self, direction: str) -> list[str]:
        """Return the nodes of a direction; after the handshake, only that shows the reply's."""
        lost = self._loss.exchange
        for exchange in (lost, *self._attempt.made_for("connect")):
            steps = journey_of(exchange).going(direction)
            if steps and exchange.receiver == lost.receiver:
                return [hop.node for hop in hops_of(steps, self._links.nodes)]
        return []


def _caused_by(fault: Finding, effect: str) -> Finding:
    cause = f"{fault.problem}; {as_clause(effect)}."
    return replace(fault, cause=cause, consequence="", is_note=False)


def _arrows(names: Iterable[str]) -> str:
    return " → ".join(names)
