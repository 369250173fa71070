"""Qdiscs that impair a device, and neighbor entries with a wrong MAC address."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.finding import Depth, FindingKind
from podwire.emulator.diagnosis.core.journey import place_of
from podwire.emulator.diagnosis.core.places import place_at, place_with

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.datapath.loss import Loss
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.places import Place
    from podwire.emulator.host.control.node_state import Device


def qdisc(place: Place, device: Device) -> Finding | None:
    """Describe the qdisc that impairs a device, or return None."""
    if not device["qdisc_effect"]:
        return None
    name = device["name"]
    cause = f"A qdisc that tc added to {name} of {place} {device['qdisc_effect']}"
    remedy = f"Remove it: {place.command(f'tc qdisc del dev {name} root')}"
    return place.finding(FindingKind.QDISC, Depth.LINK, cause, remedy)


def wrong_neighbour(loss: Loss, state: str) -> Finding | None:
    """Describe the last entry that a packet used if it is "permanent" or "stale", and wrong."""
    used, evidence = loss.neighbour, loss.evidence
    if used is None or not used["mac"] or not (place := place_at(evidence, *place_of(used))):
        return None
    ip, name, mac = used["next_hop"], used["device"], used["mac"]
    entries = (e for e in place.state["neighbours"] if (e["ip"], e["device"]) == (ip, name))
    entry, device = next(entries, None), place.device(name)
    if entry is None or device is None or device["kind"] == "vxlan":
        return None
    is_permanent, owner = entry["state"] == "PERMANENT", place_with(evidence, ip)
    # A machine may answer for any of its addresses, for those of its pods, and as their gateway.
    answering = (owner, place_at(evidence, (owner or place).node))
    macs = {each["mac"] for one in answering if one for each in one.state["devices"]}
    if mac in macs or is_permanent != (state == "permanent") or not (owner or is_permanent):
        return None
    table = "ARP" if place.version == 4 else "neighbor"
    cause = (
        f"{place} has a {state} {table} entry with the wrong "
        f"MAC address {mac} for {f'{owner} ({ip})' if owner else ip}"
    )
    remedy = f"Delete the entry: {place.command(f'ip neigh del {ip} dev {name}')}"
    peer = owner.node if owner else ""
    return place.finding(FindingKind.WRONG_NEIGHBOUR, Depth.KERNEL, cause, remedy, peer)
