"""Finds a Service's address that a client machine, a router or a pod has too.

A node may have such an address, since kube-proxy translates a packet before the node would accept
it.  Any other namespace that has the address accepts the Service's connections itself.

Without this module the address would count as a stray one, and be deleted even from a machine that
had it before the Service.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.journal.machine_changes import made_in
from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.model.finding import Depth, FindingKind, Removal, removing
from podwire.diagnosis.core.packets.journey import journey_of, place_of
from podwire.diagnosis.core.services.addresses import frontend_of, services_at
from podwire.diagnosis.core.views.objects import label, machine_of, subject
from podwire.diagnosis.core.views.places import place_at, places
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.announcements import addresses_of
from podwire.emulator.kube.client.meta import created_at

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.journal.machine_changes import Made
    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.core.views.places import NetworkNamespace
    from podwire.emulator.kube.changes.undo import Undo

# The fields of a Service or an IPAddressPool that decide about a Service's addresses.
_ASSIGNING: Final = frozenset(
    ("type", "clusterIP", "ipFamilyPolicy", "externalIPs", "loadBalancerIP", "addresses")
)


def check_service_duplicates(evidence: Evidence) -> Iterator[Finding]:
    """Yield a finding for each address of MetalLB that another machine has on a NIC."""
    for place in places(evidence):
        if not place.is_machine:
            continue
        for made in _added_addresses(place, evidence):
            device = place.device(made.effect["device"])
            if device is None or device["kind"] != "underlay" or not device["up"]:
                continue
            for service in services_at(_address_of(made), evidence):
                is_of_metallb = not service["spec"].get("loadBalancerClass")
                if is_of_metallb and _address_of(made) in addresses_of(service):
                    yield _describe(place, made, service, evidence)
                    break


def explain_service_duplicate(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain a connection to a Service that another owner of its address has received."""
    for exchange in attempt.made_for("connect"):
        request = journey_of(exchange).going("request")
        if not request or request[-1]["header"]["dst"] != exchange.address:
            continue
        place = place_at(evidence, *place_of(request[-1]))
        frontend = frontend_of(exchange, evidence)
        if place is None or frontend is None or not services_at(exchange.address, evidence):
            continue
        for made in _added_addresses(place, evidence):
            if _address_of(made) == exchange.address:
                return _describe(place, made, frontend.service, evidence)
    return None


def _added_addresses(place: NetworkNamespace, evidence: Evidence) -> Iterator[Made]:
    """Yield the addresses that commands have added to a namespace, unless that is a node."""
    if place.is_machine and place.node in evidence.derived(_node_machines):
        return
    for made in made_in(place.key, evidence):
        is_added = made.effect["kind"] == "address" and made.effect["after"]
        if is_added and place.devices_with(_address_of(made)):
            yield made


def _node_machines(evidence: Evidence) -> set[str]:
    return {machine_of(name_of(node), evidence) for node in evidence.all("Node")}


def _address_of(made: Made) -> str:
    return made.effect["subject"].partition("/")[0]


def _describe(place: NetworkNamespace, made: Made, service: Object, evidence: Evidence) -> Finding:
    address = _address_of(made)
    problem = f"{place} and Service {label(service)} have the same address {address}"
    removal = None
    if made.age_s <= _age_of_assignment(service, evidence):
        deletion = f"ip addr del {made.effect['subject']} dev {made.effect['device']}"
        remedy: str = Remedy("Leave it to the Service", place.command(deletion))
        removal = Removal((place.deletion(deletion),), needs_reaction=True)
    else:
        remedy = f"{place} may have had it first, so give one of the two another address."
    consequence = f"{place} can receive the Service's connections"
    finding = place.finding(
        FindingKind.DUPLICATE_ADDRESS, Depth.KERNEL, problem, remedy, so=consequence
    )
    return removing(finding, removal)


def _age_of_assignment(service: Object, evidence: Evidence) -> float:
    """Return the age of the newest change that may have given a Service its address."""
    assignments = search(evidence).where(_assigns_addresses)
    own = assignments.about(subject("Service", service)).first()
    of_pool = assignments.of_kinds("IPAddressPool").first()
    times = [undo.change["time"] for undo in (own, of_pool) if undo]
    return evidence.journal_time - max([created_at(service), *times])


def _assigns_addresses(undo: Undo) -> bool:
    """Return whether a change has created its object, or edited what decides about addresses."""
    keys = [str(key) for part in undo.differences for key in part.path]
    return undo.result is None or any(key in _ASSIGNING or "metallb" in key for key in keys)
