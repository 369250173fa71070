"""Explains the packets that the graph of ``topology`` loses.

A missing link is no fault.  It is the cause only if nothing could have relayed the packet.
Otherwise, the cause is the fault that has broken the last path, or a route that ignores the graph.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.networks import WITHOUT_RELAYS
from podwire.diagnosis.core.datapath.hops import Connectivity
from podwire.diagnosis.core.datapath.loss import ROUTING_DROPS, losses_of
from podwire.diagnosis.core.model.finding import Depth, FindingKind, about_machine
from podwire.diagnosis.core.routing.detours import address_routing
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.steps import DropOrigin

if TYPE_CHECKING:
    from podwire.diagnosis.core.datapath.loss import Loss
    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.net.graphs.graph import Graph


def explain_in_graph(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return why a packet found no path through the graph, or None."""
    graph = evidence.topology.graph
    if graph is None:
        return None
    for loss in losses_of(attempt, evidence):
        if finding := _cause(loss, graph):
            return finding
    return None


def _cause(loss: Loss, graph: Graph) -> Finding | None:
    evidence, end = loss.evidence, loss.end
    here, target = loss.place.node, loss.target_machine
    if end is None:
        return None
    fate = f"the {end['direction']} is lost at {here}"

    def finding(kind: FindingKind, problem: str, remedy: str) -> Finding:
        depth = Depth.KERNEL if kind is FindingKind.WRONG_NEXT_HOP else Depth.LINK
        return about_machine(kind, depth, here, problem, remedy, peer=target, so=fate)

    if end["origin"] == DropOrigin.TOPOLOGY:
        remedy = "Lower the link's loss in the topology; 'podwire heal' does not change it"
        return finding(FindingKind.LINK_LOSS, end["note"].capitalize(), remedy)
    needs_link = end["origin"] == DropOrigin.NO_LINK
    if not needs_link and not (target in graph.unlinked_from(here) and _has_no_route(loss)):
        return None

    if target in graph.unreachable_from(here):
        problem = f"The topology has no two-way path between {here} and {target}"
        return finding(FindingKind.NO_LINK, problem, "Connect the parts of the topology")
    missing = f"the topology has no two-way link between {here} and {target}"
    if needs_link:
        missing = end["note"]
    is_for_machine = parse_address(loss.target) in evidence.topology.by_address
    if is_for_machine and not address_routing(evidence, here, loss.target):
        problem = f"{missing.capitalize()}, and packets to a node's own address are not relayed"
        return finding(FindingKind.NO_LINK, problem, "Use the address of a pod or of a neighbor")
    if evidence.network in WITHOUT_RELAYS:
        problem = f"{missing.capitalize()}, and {evidence.network} does not relay packets"
        remedy = "Use a pod network that relays, such as gossip, or place the pods on neighbors"
        return finding(FindingKind.NO_LINK, problem, remedy)
    if fault := evidence.derived(Connectivity).separating_fault(here, target):
        return fault.finding
    if not needs_link:
        return None
    problem = f"The route of {here} to {loss.target} needs a missing link ({missing})"
    routes = suggest("exec", here, "--", "ip", "route", "get", loss.target)
    remedy = Remedy(
        "Wait until routing has converged, or make this route lead to a neighbor", routes
    )
    return finding(FindingKind.WRONG_NEXT_HOP, problem, remedy)


def _has_no_route(loss: Loss) -> bool:
    """Return whether a packet found no next hop, or took the default route out of the cluster."""
    if loss.reason in (*ROUTING_DROPS, "neigh_failed"):
        return not (loss.end and loss.end["origin"])
    gateways = loss.evidence.topology.of_kind("gateway")
    next_hop = parse_address(loss.next_hop) if loss.next_hop else 0
    return any(next_hop in gateway.addresses for gateway in gateways)
