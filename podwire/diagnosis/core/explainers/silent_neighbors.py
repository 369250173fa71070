"""Explains a packet whose next hop does not reply to ARP or to neighbor discovery.

Many faults end in this way, such as a cut link, a stopped speaker or a deleted Service.  This cause
therefore applies only after the other explainers and the journal have found no deeper one.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.diagnosis.core.datapath.loss import losses_of
from podwire.diagnosis.core.model.families import ANSWERS, version_of
from podwire.diagnosis.core.model.finding import Depth, FindingKind
from podwire.diagnosis.core.services.addresses import services_at
from podwire.diagnosis.core.views.objects import kubectl, label
from podwire.diagnosis.core.views.places import machine_with, place_with
from podwire.emulator.base.remedy import Remedy

if TYPE_CHECKING:
    from podwire.diagnosis.core.datapath.loss import Loss
    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding


def explain_silent_neighbor(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the cause if a connection or a DNS query has failed for lack of a MAC address."""
    exchanges = attempt.exchanges
    if attempt.lookup and attempt.lookup.error:
        exchanges = tuple(replace(each, purpose="connect") for each in attempt.made_for("lookup"))
    for loss in losses_of(replace(attempt, exchanges=exchanges, losses=()), evidence):
        if loss.reason == "neigh_failed" and loss.neighbour and not loss.neighbour["mac"]:
            return _finding(loss, loss.neighbour["device"], evidence)
    return None


def _finding(loss: Loss, device: str, evidence: Evidence) -> Finding:
    place, address = loss.place, loss.next_hop
    is_gateway = address != loss.address
    problem = f"{place} gets no {ANSWERS[version_of(address)]} for {address} on {device}"
    if is_gateway:
        problem += f", its next hop to {loss.address}"
    route = place.command(("ip", "route", "get", loss.address))

    if owner := place_with(evidence, address) or machine_with(evidence, address):
        problem += f", although {owner} has that address"
        remedy: str = Remedy(
            f"Check that {owner} is on that link, or correct the route; see", route
        )
    elif services := services_at(address, evidence):
        problem += f": nothing on that link announces this address of Service {label(services[0])}"
        describe = kubectl("describe", services[0], "service")
        remedy = Remedy(
            "Route the address to a node, or let a load balancer announce it; see", describe
        )
    else:
        problem += ": no machine, pod or Service has that address"
        remedy = "Correct the address, or give it to a machine on that link."
        if is_gateway:
            remedy = Remedy("Correct the route, or give its gateway that address; see", route)
    return place.finding(FindingKind.NO_NEIGHBOUR, Depth.SERVICE, problem, remedy)
