"""Explains the drops whose reason is itself the root cause."""

from __future__ import annotations

from ipaddress import ip_address
from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.datapath import anomalies, devices, settings
from podwire.emulator.diagnosis.core.datapath.foreign_rules import unblocking
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind
from podwire.emulator.diagnosis.core.journey import place_of
from podwire.emulator.diagnosis.core.obstacle import heal_all, reported
from podwire.emulator.diagnosis.core.path import rule_text
from podwire.emulator.diagnosis.core.places import machine_with, place_at
from podwire.emulator.diagnosis.core.routing.deviations import (
    deviations_at,
    is_larger_mtu,
    key_of,
    sentence,
)
from podwire.emulator.net.faults import HEAL_HINT, SNAT_RACE
from podwire.emulator.net.steps import DropOrigin, RuleOwner

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.emulator.diagnosis.core.datapath.loss import Loss
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.host.control.node_messages import Step


def explain_drop(loss: Loss, drop: Step) -> Finding | None:
    """Return the cause of a drop, or None if it is the consequence of another fault."""
    if drop["origin"] == DropOrigin.SNAT_RACE:
        return anomalies.recorded(loss.place, SNAT_RACE, loss.evidence)
    explainer = _EXPLAINERS.get(drop["reason"])
    return explainer(loss, drop) if explainer else None


def _too_big(loss: Loss, drop: Step) -> Finding:
    place, evidence, errors = loss.place, loss.evidence, loss.journey.errors
    chosen = [step["device"] for step in loss.steps_at(place)[-2:]]
    length = (drop["outer"] or drop["header"])["length"]
    device = next((e for e in map(place.device, chosen) if e and e["mtu"] < length), None)
    limit = drop["mtu"] or (device["mtu"] if device else drop["link_mtu"])
    where = f"{place}'s {device['name']}" if device else f"a link or route of {place}"
    cause, kind = f"Packets over {limit} bytes are dropped at {where}", FindingKind.MTU
    changed = [
        (at, each)
        for at in loss.places
        for each in deviations_at(at, evidence)
        if key_of(each) == "mtu" and each["repair"] and each["subject"] in loss.devices_at(at)
    ]
    remedies = []
    if changed:
        # A bridge's MTU follows those of its ports.
        at, mtu = min(changed, key=lambda each: (is_larger_mtu(each[1]), not each[1]["pod"]))
        if (at, mtu["subject"]) != (place, device and device["name"]):
            cause += f" ({sentence(at, mtu)})"
        remedies.append(f"restore the MTU: {at.command(reported(mtu['repair']))}")
    lost = next((step for step in errors if step["event"] == "drop"), None)
    blocker = lost and place_at(evidence, *place_of(lost))
    icmp = "ICMP" if place.version == 4 else "ICMPv6"
    if lost and blocker and lost["rule"] and lost["rule"]["owner"] == RuleOwner.USER:
        cause += f", and {blocker}'s firewall drops the {icmp} error that reports it"
        cause, kind = f"{cause} by {rule_text(lost['rule'])}", FindingKind.MTU_BLACK_HOLE
        remedies.append(f"let {icmp} pass: {unblocking(blocker, lost, evidence)[1]}")
    elif not errors:
        cause += f" without an {icmp} error"
    remedy = "; and ".join(remedies) or f"raise the link's MTU, or lower the pods' to fit {limit}"
    remedy, depth = remedy[0].upper() + remedy[1:], Depth.KERNEL
    if kind is FindingKind.MTU_BLACK_HOLE:
        depth = Depth.FIREWALL
    return place.finding(kind, depth, cause, remedy, so="large transfers hang")


def _qdisc(loss: Loss, drop: Step) -> Finding | None:
    device = loss.place.device(drop["device"])
    return device and devices.qdisc(loss.place, device)


def broken_link(loss: Loss, step: Step) -> Finding:
    """Describe the fault that loses a packet, or that keeps its next hop from responding."""
    place, cause = loss.place, step["note"].removesuffix(HEAL_HINT)
    if step["origin"] == DropOrigin.LINK_FAULT:
        cause = f"The link {cause}"
    far = machine_with(loss.evidence, loss.address)
    peer, so = "" if far == place.node else far, f"the {step['direction']} is lost at {place}"
    return place.finding(FindingKind.LINK, Depth.LINK, cause, heal_all(), peer, so)


def _bad_checksum(loss: Loss, drop: Step) -> Finding | None:
    wrapped = [s for s in loss.journey.going(drop["direction"]) if s["event"] == "encap"]
    if not wrapped or drop["outer"] is None or drop["outer"]["tunnel"] != "vxlan":
        return None
    sender = place_at(loss.evidence, wrapped[-1]["node"])
    return anomalies.bad_checksum(sender, wrapped[-1]["device"]) if sender else None


def _no_socket(loss: Loss, drop: Step) -> Finding | None:
    place, header, asked = loss.place, drop["header"], loss.exchange.address
    if not loss.is_reply and ip_address(header["dst"]).is_loopback:
        cause = (
            f"Nothing listens on {header['protocol'].upper()} port {header['dport']} in {place}; "
            f"{header['dst']} is the client itself"
        )
        remedy = "Use the name of the server's Service, or start a server on this port"
        return place.finding(FindingKind.NO_LISTENER, Depth.WORKLOAD, cause, remedy)
    if not loss.is_reply or drop["outer"] or header["src"] == asked:
        return None
    cause = (
        f"The reply reaches {place} from {header['src']} instead of {asked}: it bypasses "
        "the conntrack entry that translated the request"
    )
    remedy = "Make the reply return the way the request came, or masquerade the request"
    return place.finding(FindingKind.UNTRANSLATED_REPLY, Depth.KERNEL, cause, remedy)


def _nat_exhausted(loss: Loss, _: Step) -> Finding | None:
    return anomalies.recorded(loss.place, FindingKind.NAT_EXHAUSTED, loss.evidence)


_EXPLAINERS: Final[Mapping[str, Callable[[Loss, Step], Finding | None]]] = {
    "too_big": _too_big,
    "conntrack_full": lambda loss, _: settings.conntrack_full(loss.place),
    "qdisc_drop": _qdisc,
    "link_broken": broken_link,
    "bad_checksum": _bad_checksum,
    "nat_exhausted": _nat_exhausted,
    "no_socket": _no_socket,
}
