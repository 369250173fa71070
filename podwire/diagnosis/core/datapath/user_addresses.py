"""Recognizes the addresses, routes and ip rules with which a user has built a destination.

No daemon wants the address 10.99.0.1 on a node's dummy device, or another node's route to it, so
both are deviations.  But a packet for 10.99.0.1 needs them.  Deleting a stray route to a pod
restores a path that works; deleting this route leaves none.  So what *serves* a packet is never the
cause of its loss.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.diagnosis.core.journal.machine_changes import all_removals
from podwire.diagnosis.core.services.addresses import is_within, services_at
from podwire.diagnosis.core.views.places import machine_with, places, route_to
from podwire.emulator.net.addr import parse_address

if TYPE_CHECKING:
    from podwire.diagnosis.core.datapath.loss import Loss
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.views.places import NetworkNamespace
    from podwire.emulator.host.control.node_state import Mismatch


def serves(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> bool:
    """Return whether a deviation is a user's address that was dialed, or leads to its machine."""
    dialed, evidence = loss.exchange.address, loss.evidence
    if deviation["kind"] == "foreign-address":
        return deviation["found"].startswith(f"{dialed}/") and not is_of_cluster(dialed, evidence)
    gateway = gateway_for(loss, place, deviation)
    if not gateway:
        return False
    # A gateway that exists is silent because of its link or its own settings.
    if loss.reason == "neigh_failed" and loss.next_hop == gateway:
        return True
    reached = {_machine_at(gateway, evidence), *(step["node"] for step in loss.steps)}
    return not (reached - {place.node}).isdisjoint(_hosts_of(dialed, evidence))


def gateway_for(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> str:
    """Return the existing gateway to which a user's route or ip rule sends the dialed address.

    Returns "" if there is none, or if the address is one that the cluster routes by itself.
    """
    dialed, evidence = loss.exchange.address, loss.evidence
    kind, prefix = deviation["kind"], deviation["subject"]
    if kind not in ("foreign-route", "foreign-rule") or not is_within(dialed, prefix):
        return ""
    route = route_to(dialed, place.state["routes"], deviation["table"])
    if route is None or not route["via"] or (kind == "foreign-route" and route["dst"] != prefix):
        return ""
    # A discarding route can precede a working one for the same prefix.
    if kind == "foreign-route" and route["via"] not in deviation["found"].split(" "):
        return ""
    if is_of_cluster(dialed, evidence) or not _machine_at(route["via"], evidence):
        return ""
    return route["via"]


def _machine_at(address: str, evidence: Evidence) -> str:
    """Return the machine that should have an address, even if another one has it too."""
    machine = evidence.topology.by_address.get(parse_address(address))
    return machine.name if machine else machine_with(evidence, address)


def is_of_cluster(address: str, evidence: Evidence) -> bool:
    """Return whether a Service, a pod, the cluster file or a daemon has assigned an address."""
    if services_at(address, evidence) or address in evidence.pods_by_address:
        return True
    if parse_address(address) in evidence.topology.by_address:
        return True
    return any(
        e.devices_with(address) and address not in e.added_addresses for e in places(evidence)
    )


def is_added(address: str, evidence: Evidence) -> bool:
    """Return whether an address exists only because a user has added it."""
    return bool(_hosts_of(address, evidence)) and not is_of_cluster(address, evidence)


def _hosts_of(address: str, evidence: Evidence) -> set[str]:
    """Return the machines on which a user has added an address, even if it is gone now."""
    hosts = {place.node for place in places(evidence) if address in place.added_addresses}
    for made in all_removals(evidence):
        effect = made.effect
        if effect["kind"] == "address" and effect["subject"].partition("/")[0] == address:
            hosts.add(made.node)
    return hosts
