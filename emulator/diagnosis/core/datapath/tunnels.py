"""Compares the two ends of a tunnel in which a packet was lost."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.datapath import devices
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind
from podwire.emulator.diagnosis.core.places import is_node, machine_with, place_at
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.places import Place
    from podwire.emulator.host.control.node_messages import Step


def _restart(place: Place) -> str:
    return f"Restart the pod network's daemon on {place}, which sets up the tunnel again"


def lost_device(place: Place, peer: Place) -> Finding | None:
    """Describe a tunnel device that ``peer`` uses and that ``place`` lacks or has down."""
    for theirs in devices.carriers(peer.state):
        if theirs["kind"] not in devices.TUNNELS:
            continue
        ours = place.device(theirs["name"])
        if ours is None:
            cause = f"{place} has lost its tunnel device {theirs['name']}, and its routes with it"
            return place.finding(FindingKind.DEVICE_MISSING, Depth.KERNEL, cause, _restart(place))
        if not ours["up"]:
            return devices.down(place, ours["name"])
    return None


def broken_tunnel(steps: Sequence[Step], far: Place, evidence: Evidence) -> Finding | None:
    """Explain a packet that entered a tunnel to ``far``; ``steps`` end where it was lost."""
    end = steps[-1]
    entered = next((s for s in reversed(steps) if s["event"] == "encap"), None)
    near = place_at(evidence, (entered or end)["node"])
    device = near.device((entered or end)["device"]) if near else None
    if near is None or device is None or device["kind"] not in devices.TUNNELS:
        return None
    name, address = device["name"], format_ip(evidence.topology.by_name[far.node].ip)
    sent = (s["mac"] for s in reversed(steps) if s["event"] == "transmit" and s["device"] == name)
    mac = next(sent, "")
    repair = near.command(f"bridge fdb replace {mac} dev {name} dst {address}")
    if end["reason"] == "fdb_miss" and entered is None:
        cause = f"{near}'s {name} has no forwarding entry for {far} ({mac})"
        remedy, so = f"Restore it: {repair}", "it has no way there"
        return near.finding(FindingKind.FDB_MISSING, Depth.KERNEL, cause, remedy, far.node, so)
    if entered is None:
        return None
    is_misaddressed = end["reason"] == "not_for_us" and end["device"] == name
    leads_to_node = is_node(evidence, machine_with(evidence, entered["next_hop"]))
    if not leads_to_node or (is_misaddressed and end["node"] != far.node):
        cause = f"{near}'s tunnel to {far} leads to {entered['next_hop']}, but {far} is {address}"
        remedy = f"Correct the entry: {repair}" if mac else _restart(near)
        return near.finding(FindingKind.WRONG_TUNNEL_END, Depth.KERNEL, cause, remedy, far.node)
    theirs = far.device(name)
    if theirs is None or not theirs["up"]:
        return lost_device(far, near)
    if (theirs["vni"], theirs["port"]) != (device["vni"], device["port"]):
        cause = (
            f"{near}'s {name} uses VNI {device['vni']} on UDP {device['port']}, but {far}'s uses "
            f"VNI {theirs['vni']} on UDP {theirs['port']}"
        )
    elif is_misaddressed and theirs["mac"] != mac:
        cause = f"{far}'s {name} has the MAC address {theirs['mac']}, but {near} sends to {mac}"
    else:
        return None
    return far.finding(FindingKind.TUNNEL_MISMATCH, Depth.KERNEL, cause, _restart(far), near.node)
