"""Explains the lost and delayed packets by the reason of their drop, or by a qdisc or link."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address
from itertools import pairwise
from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core import earlier_releases
from podwire.emulator.diagnosis.core.datapath import checks
from podwire.emulator.diagnosis.core.datapath.foreign_rules import unblocking
from podwire.emulator.diagnosis.core.datapath.loss import losses_of
from podwire.emulator.diagnosis.core.finding import (
    Depth,
    Finding,
    FindingKind,
    about_machine,
    as_clause,
    causing,
)
from podwire.emulator.diagnosis.core.journey import journey_of, place_of
from podwire.emulator.diagnosis.core.obstacle import heal_all, reported
from podwire.emulator.diagnosis.core.path import duration, rule_text
from podwire.emulator.diagnosis.core.places import machine_with, place_at, place_with
from podwire.emulator.diagnosis.core.routing.deviations import (
    deviations_at,
    is_larger_mtu,
    key_of,
    sentence,
)
from podwire.emulator.net.faults import HEAL_HINT, MACHINE, SNAT_RACE
from podwire.emulator.net.steps import DropOrigin, RuleOwner

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.datapath.loss import Loss
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.journey import Journey
    from podwire.emulator.host.control.node_messages import Step

# Shorter round trips need no explanation.
_SLOW_S: Final = 0.05


def explain_loss(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the reason why a kernel or a link lost or delayed the packets of an attempt."""
    exchanges = [each for each in attempt.exchanges if each.purpose != "lookup"]
    # The kernel of a frozen pod accepts connections, so only a request fails.
    has_failed_request = any(each.failed and each.purpose != "connect" for each in exchanges)
    suspects = (each for each in exchanges if each.failed or has_failed_request)
    failing = {ip for each in suspects for ip in (each.address, each.endpoint)}
    for address, finding in checks.failed_pods(evidence):
        if address in failing:
            return finding
    if found := _first_cause(replace(attempt, losses=()), evidence):
        return found
    if any(each.result in ("refused", "tls-error", "http-error") for each in exchanges):
        return None
    is_degraded = bool(attempt.lost) or any(
        each.failed or (each.round_trip_s or 0.0) >= _SLOW_S for each in exchanges
    )
    impaired = (
        _qdisc_on(each, evidence, is_degraded) or _link_on(attempt, each, evidence)
        for each in map(journey_of, exchanges)
    )
    found = next(filter(None, impaired), None)
    return found or _first_cause(replace(attempt, exchanges=()), evidence)


def _first_cause(attempt: Attempt, evidence: Evidence) -> Finding | None:
    lost = losses_of(attempt, evidence)
    causes = (each for loss in lost if loss.end for each in _candidates(loss, loss.end))
    return next(filter(None, causes), None)


def _qdisc_on(journey: Journey, evidence: Evidence, is_degraded: bool) -> Finding | None:
    """Return the first qdisc that impairs a journey."""
    for step in journey.steps:
        if step["event"] != "queue" or not (place := place_at(evidence, *place_of(step))):
            continue
        device = place.device(step["device"])
        if device and device["qdisc_effect"] and (is_degraded or device["qdisc_impairs"]):
            return checks.qdisc(place, device)
    return None


def _link_on(attempt: Attempt, journey: Journey, evidence: Evidence) -> Finding | None:
    """Return the impaired link that explains an attempt's loss or latency, or None."""
    slowest = max((each.round_trip_s or 0.0 for each in attempt.made_for("connect")), default=0.0)
    if attempt.lost:
        so = f"{attempt.lost} of {attempt.sent} probes were lost"
    elif slowest >= _SLOW_S:
        so = f"the round trip takes {duration(slowest)}"
    else:
        return None

    def explains(loss: float, delays: bool) -> bool:
        return loss < 100 and (loss > 0 if attempt.lost else delays)

    for near, far in pairwise(step["node"] for step in journey.steps):
        if near == far or near not in evidence.nodes:
            continue
        for link in evidence.nodes[near]["links"]:
            if far in link["peers"] and explains(link["loss"], earlier_releases.link_delays(link)):
                cause = f"The link between {near} and {far} {link['effect']}"
                return about_machine(FindingKind.LINK, Depth.LINK, near, cause, heal_all(), far, so)
    passed = {step["header"]["src"] for step in journey.steps}
    for fault, addresses, finding in checks.pod_links(evidence):
        ends = len(passed & addresses)
        # A machine on one side of the link is not among its pods.
        has_two_pods = fault.far and all(each.kind != MACHINE for each in fault.targets)
        delays = bool(fault.impairment.delay_s or fault.impairment.jitter_s)
        if ends >= (2 if has_two_pods else 1) and explains(fault.impairment.loss, delays):
            return causing(finding, so)
    return None


def _candidates(loss: Loss, end: Step) -> Iterator[Finding | None]:
    """Yield the possible causes, the most certain first."""
    if end["origin"] == DropOrigin.SNAT_RACE:
        yield checks.recorded(loss.place, SNAT_RACE, loss.evidence)
    elif loss.reason == "nat_exhausted":
        yield checks.recorded(loss.place, FindingKind.NAT_EXHAUSTED, loss.evidence)
    elif loss.reason == "too_big":
        yield _too_big(loss, end)
    elif loss.reason == "link_broken":
        yield _broken_link(loss, end)
    elif loss.reason == "bad_checksum":
        yield _bad_checksum(loss, end)
    elif loss.reason == "no_socket":
        yield _no_socket(loss, end)
    if not loss.is_in_transit:
        return
    if (found := loss.obstacle) and loss.is_reply:
        yield replace(found, cause=f"The request arrives, but {as_clause(found.cause)}")
    yield found
    yield _wrong_neighbour(loss, "stale")
    if end["note"] and loss.reason == "neigh_failed":
        yield _broken_link(loss, end)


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
    remedies = {}
    if changed:
        # A bridge's MTU follows those of its ports.
        at, mtu = min(changed, key=lambda each: (is_larger_mtu(each[1]), not each[1]["pod"]))
        if (at, mtu["subject"]) != (place, device and device["name"]):
            cause += f" ({sentence(at, mtu)})"
        remedies["restore the MTU"] = str(at.command(reported(mtu["repair"])))
    lost = next((step for step in errors if step["event"] == "drop"), None)
    blocker = lost and place_at(evidence, *place_of(lost))
    icmp = "ICMP" if place.version == 4 else "ICMPv6"
    if lost and blocker and lost["rule"] and lost["rule"]["owner"] == RuleOwner.USER:
        cause += f", and {blocker}'s firewall drops the {icmp} error that reports it"
        cause, kind = f"{cause} by {rule_text(lost['rule'])}", FindingKind.MTU_BLACK_HOLE
        remedies[f"let {icmp} pass"] = unblocking(blocker, lost, evidence)[1]
    elif not errors:
        cause += f" without an {icmp} error"
    remedy = f"{' and '.join(remedies)}: {' && '.join(remedies.values())}"
    remedy = remedy if remedies else f"raise the link's MTU, or lower the pods' to fit {limit}"
    remedy = remedy[0].upper() + remedy[1:]
    depth = Depth.KERNEL if kind is FindingKind.MTU else Depth.FIREWALL
    return place.finding(kind, depth, cause, remedy, so="large transfers hang")


def _broken_link(loss: Loss, step: Step) -> Finding:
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
    return checks.bad_checksum(sender, wrapped[-1]["device"]) if sender else None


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


def _wrong_neighbour(loss: Loss, state: str) -> Finding | None:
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


def explain_stopped(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain a packet that a qdisc, a full conntrack table or an unresolved next hop stops."""
    found = (each for loss in losses_of(attempt, evidence) for each in _stops(loss, evidence))
    return next(filter(None, found), None)


def _stops(loss: Loss, evidence: Evidence) -> Iterator[Finding | None]:
    if loss.reason == "conntrack_full":
        yield checks.conntrack_full(loss.place)
    if loss.end and loss.reason == "qdisc_drop" and (used := loss.place.device(loss.end["device"])):
        yield checks.qdisc(loss.place, used)
    asked = loss.neighbour
    if asked is None or not loss.is_in_transit:
        return
    if asked["mac"]:
        yield _wrong_neighbour(loss, "permanent")
        return
    # A pod's gateway is its node.
    nodes = asked["node"], machine_with(evidence, loss.next_hop)
    for place in (each for each in loss.places if each.node in nodes):
        is_end = place_of(asked) == (place.node, place.state["name"]) or place.is_machine
        if is_end or place.devices_with(loss.next_hop):
            yield checks.filtered_discovery(place)
        for device in filter(None, map(place.device, sorted(loss.devices_at(place)))):
            if earlier_releases.qdisc_loses(device):
                yield checks.qdisc(place, device)


def explain_duplicate(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain that the target's address is ambiguous, even if one of its owners responded."""
    found = checks.duplicates(evidence)
    tried = (ip for each in attempt.exchanges for ip in (each.address, each.endpoint))
    return next((found[ip] for ip in tried if ip in found), None)
