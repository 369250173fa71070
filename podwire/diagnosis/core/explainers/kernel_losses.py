"""Explains lost and delayed packets by the kernel's reason for the drop, or by a qdisc or link.

The three explainers run at different points of ``causes.EXPLAINERS``.  ``explain_duplicate`` and
``explain_stopped`` are certain of their causes, so they come early.  ``explain_loss`` comes last,
when no changed kernel state, policy or Service has explained the attempt.
"""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address
from itertools import pairwise
from typing import TYPE_CHECKING, Final, Literal

from podwire.diagnosis.core.datapath import checks
from podwire.diagnosis.core.datapath.loss import losses_of
from podwire.diagnosis.core.explainers.oversized_packets import explain_too_big
from podwire.diagnosis.core.model.attempt import UNANSWERED
from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    about_machine,
    as_clause,
    causing,
)
from podwire.diagnosis.core.model.obstacle import heal_all
from podwire.diagnosis.core.packets.journey import journey_of, place_of
from podwire.diagnosis.core.packets.step_texts import duration
from podwire.diagnosis.core.services.addresses import services_at
from podwire.diagnosis.core.services.pod_duplicates import shared_with_devices
from podwire.diagnosis.core.views.objects import machine_of
from podwire.diagnosis.core.views.places import machine_with, place_at, place_with
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.client.announcements import announcing_node
from podwire.emulator.net.faults import HEAL_HINT, MACHINE, SNAT_RACE
from podwire.emulator.net.steps import DropOrigin

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.datapath.loss import Loss
    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.packets.journey import Journey
    from podwire.diagnosis.core.views.places import NetworkNamespace
    from podwire.emulator.host.control.node_messages import Step

# Shorter round trips need no explanation.
_SLOW_S: Final = 0.05
# The results which show that packets get to the server and back.
_RESPONSES: Final = ("refused", "tls-error", "http-error")


def explain_loss(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the reason why a kernel or a link lost or delayed the packets of an attempt."""
    exchanges = [exchange for exchange in attempt.exchanges if exchange.purpose != "lookup"]
    if finding := _failed_pod(exchanges, evidence):
        return finding
    if finding := _first_cause(replace(attempt, losses=()), evidence):
        return finding
    if any(exchange.result in _RESPONSES for exchange in exchanges):
        return None
    is_degraded = bool(attempt.lost) or any(map(_is_failed_or_slow, exchanges))
    for journey in map(journey_of, exchanges):
        if finding := _qdisc_on(journey, evidence, is_degraded=is_degraded):
            return finding
        if finding := _link_on(attempt, journey, evidence):
            return finding
    # What remains are the probes that were lost while others got through.
    return _first_cause(replace(attempt, exchanges=()), evidence)


def _is_failed_or_slow(exchange: Exchange) -> bool:
    return exchange.failed or (exchange.round_trip_s or 0.0) >= _SLOW_S


def _failed_pod(exchanges: Sequence[Exchange], evidence: Evidence) -> Finding | None:
    """Return the injected fault of a pod that failed to respond, or None."""
    suspects: Sequence[Exchange] = [exchange for exchange in exchanges if exchange.failed]
    # The kernel of a frozen pod accepts connections, so only a request fails.
    if any(exchange.purpose != "connect" for exchange in suspects):
        suspects = exchanges
    addresses = set(_addresses_of(suspects))
    for address, finding in checks.failed_pods(evidence):
        if address in addresses:
            return finding
    return None


def _addresses_of(exchanges: Sequence[Exchange]) -> Iterator[str]:
    """Yield the destinations of exchanges, before and after translation."""
    for exchange in exchanges:
        yield exchange.address
        yield exchange.endpoint


def _qdisc_on(journey: Journey, evidence: Evidence, *, is_degraded: bool) -> Finding | None:
    """Return the first qdisc that impairs a journey; a mild one counts only if ``is_degraded``."""
    for step in journey.steps:
        if step["event"] != "queue":
            continue
        place = place_at(evidence, *place_of(step))
        if place is None:
            continue
        device = place.device(step["device"])
        if device and device["qdisc_effect"] and (is_degraded or device["qdisc_impairs"]):
            return checks.qdisc(place, device)
    return None


def _link_on(attempt: Attempt, journey: Journey, evidence: Evidence) -> Finding | None:
    """Return the impaired link that explains an attempt's loss or latency, or None."""
    round_trips = [exchange.round_trip_s or 0.0 for exchange in attempt.made_for("connect")]
    slowest = max(round_trips, default=0.0)
    if attempt.lost:
        symptom = f"{attempt.lost} of {attempt.sent} probes were lost"
    elif slowest >= _SLOW_S:
        symptom = f"the round trip takes {duration(slowest)}"
    else:
        return None
    finding = _machine_link_on(attempt, journey, evidence)
    finding = finding or _pod_link_on(attempt, journey, evidence)
    if finding is None:
        return None
    return causing(finding, symptom)


def _has_symptom(attempt: Attempt, *, loss_percent: float, delays: bool) -> bool:
    """Return whether an impairment explains the attempt's partial loss, or else its latency."""
    if loss_percent >= 100:
        return False
    if attempt.lost:
        return loss_percent > 0
    return delays


def _machine_link_on(attempt: Attempt, journey: Journey, evidence: Evidence) -> Finding | None:
    """Return the first link between machines whose impairment fits the attempt, or None."""
    for sent, received in pairwise(journey.steps):
        near, far = sent["node"], received["node"]
        if near == far or near not in evidence.nodes:
            continue
        for link in evidence.nodes[near]["links"]:
            if far not in link["peers"]:
                continue
            delays = link["delays"]
            if _has_symptom(attempt, loss_percent=link["loss"], delays=delays):
                cause = f"The link between {near} and {far} {link['effect']}"
                return about_machine(FindingKind.LINK, Depth.LINK, near, cause, heal_all(), far)
    return None


def _pod_link_on(attempt: Attempt, journey: Journey, evidence: Evidence) -> Finding | None:
    """Return the first link of the journey's pods whose impairment fits the attempt, or None."""
    senders = {step["header"]["src"] for step in journey.steps}
    for fault, pod_addresses, finding in checks.pod_links(evidence):
        # A machine on one side of the link is not among its pods.
        is_between_pods = fault.far and all(target.kind != MACHINE for target in fault.targets)
        needed_ends = 2 if is_between_pods else 1
        if len(senders & pod_addresses) < needed_ends:
            continue
        impairment = fault.impairment
        delays = bool(impairment.delay_s or impairment.jitter_s)
        if _has_symptom(attempt, loss_percent=impairment.loss, delays=delays):
            return finding
    return None


def _first_cause(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the cause of the first lost packet of an attempt that has a known one."""
    for loss in losses_of(attempt, evidence):
        if loss.end is None:
            continue
        if finding := _cause_of_drop(loss, loss.end) or _cause_in_transit(loss, loss.end):
            return finding
    return None


def _cause_of_drop(loss: Loss, end: Step) -> Finding | None:
    """Return the cause that the kernel's reason for a drop implies, or None."""
    if end["origin"] == DropOrigin.SNAT_RACE:
        return checks.recorded(loss.place, SNAT_RACE, loss.evidence)
    if loss.reason == "nat_exhausted":
        return checks.recorded(loss.place, FindingKind.NAT_EXHAUSTED, loss.evidence)
    if loss.reason == "too_big":
        return explain_too_big(loss, end)
    if loss.reason == "link_broken":
        return _broken_link(loss, end)
    if loss.reason == "bad_checksum":
        return _bad_checksum(loss, end)
    if loss.is_reply:
        return _untranslated_reply(loss, end)
    if loss.reason == "no_socket":
        return _no_socket(loss, end)
    return None


def _cause_in_transit(loss: Loss, end: Step) -> Finding | None:
    """Return why a packet did not get to its next machine or pod, or None."""
    if not loss.is_in_transit:
        return None
    if obstacle := loss.obstacle:
        if loss.is_reply:
            return replace(obstacle, cause=f"The request arrives, but {as_clause(obstacle.cause)}")
        return obstacle
    if finding := _wrong_neighbour(loss, "stale"):
        return finding
    if loss.reason == "neigh_failed" and end["note"]:
        return _broken_link(loss, end)
    return None


def _broken_link(loss: Loss, step: Step) -> Finding:
    """Describe the fault that loses a packet, or that keeps its next hop from responding."""
    place = loss.place
    cause = step["note"].removesuffix(HEAL_HINT)
    if step["origin"] == DropOrigin.LINK_FAULT:
        cause = f"The link {cause}"
    peer = machine_with(loss.evidence, loss.address)
    if peer == place.node:
        peer = ""
    consequence = f"the {step['direction']} is lost at {place}"
    routing = loss.unused_routing
    if routing and not routing["avoids_faults"] and step["origin"] == DropOrigin.LINK_FAULT:
        consequence += (
            "; packets for a node's own address do not take the pods' detour, because the cluster "
            f"file has '{routing['setting']}: false'"
        )
    return place.finding(FindingKind.LINK, Depth.LINK, cause, heal_all(), peer, so=consequence)


def _bad_checksum(loss: Loss, drop: Step) -> Finding | None:
    """Blame the VXLAN device that last encapsulated a packet with a bad checksum."""
    if drop["outer"] is None or drop["outer"]["tunnel"] != "vxlan":
        return None
    steps = loss.journey.going(drop["direction"])
    encapsulations = [step for step in steps if step["event"] == "encap"]
    if not encapsulations:
        return None
    sender = place_at(loss.evidence, encapsulations[-1]["node"])
    if sender is None:
        return None
    return checks.bad_checksum(sender, encapsulations[-1]["device"])


def _no_socket(loss: Loss, drop: Step) -> Finding | None:
    """Explain a request to the client's own loopback address."""
    place, header = loss.place, drop["header"]
    if ip_address(header["dst"]).is_loopback:
        cause = (
            f"Nothing listens on {header['protocol'].upper()} port {header['dport']} in {place}; "
            f"{header['dst']} is the client itself"
        )
        remedy = "Use the name of the server's Service, or start a server on this port"
        return place.finding(FindingKind.NO_LISTENER, Depth.WORKLOAD, cause, remedy)
    return None


def _untranslated_reply(loss: Loss, end: Step) -> Finding | None:
    """Explain a reply that the client rejects because it still has the endpoint's address."""
    place, source, dialed = loss.place, end["header"]["src"], loss.exchange.address
    if loss.reason not in ("no_socket", "martian") or end["outer"] or source == dialed:
        return None
    requests = loss.journey.going("request")
    if requests and place_of(requests[0]) != place.key:
        return None  # a later machine may still translate it
    cause = f"The reply reaches {place} from {source} instead of {dialed}: it bypasses "
    translator = next((step["node"] for step in requests if step["event"] == "dnat"), "")
    if translator and all(step["node"] != translator for step in loss.journey.going("reply")):
        cause += f"{translator}, which translated the request"
        if all(step["event"] != "snat" for step in requests):
            cause += " without masquerading it"
    else:
        cause += "the conntrack entry that translated the request"
    remedy = "Make the reply return the way the request came, or masquerade the request"
    return place.finding(FindingKind.UNTRANSLATED_REPLY, Depth.KERNEL, cause, remedy)


def _wrong_neighbour(loss: Loss, state: Literal["permanent", "stale"]) -> Finding | None:
    """Describe the last neighbor entry that a packet used, if it has a wrong MAC address.

    Only an entry in this ``state`` counts; "stale" is any entry that the kernel has learned.
    """
    lookup, evidence = loss.neighbour, loss.evidence
    if lookup is None or not lookup["mac"]:
        return None
    place = place_at(evidence, *place_of(lookup))
    ip, device, mac = lookup["next_hop"], lookup["device"], lookup["mac"]
    if place is None or _neighbour_state(place, ip, device) != state:
        return None
    return _describe_entry(place, ip, device, mac, evidence)


def _misaddressed(exchange: Exchange, evidence: Evidence) -> Finding | None:
    """Describe the permanent neighbor entry that addressed a frame which no kernel accepted.

    It need not be the last lookup: a tunnel may carry the frame on, and a bridge uses the entry
    for a translated address without a step.
    """
    for step in reversed(exchange.steps):
        if step["outer"] is not None:
            continue
        if step["event"] in ("route", "deliver"):
            return None
        place = place_at(evidence, *place_of(step))
        if place is None or step["event"] not in ("neigh", "fdb"):
            continue
        ip = step["next_hop"] or step["header"]["dst"]
        for entry in place.state["neighbours"]:
            is_used = entry["ip"] == ip and entry["mac"] == step["mac"]
            if is_used and _neighbour_state(place, ip, entry["device"]) == "permanent":
                return _describe_entry(place, ip, entry["device"], step["mac"], evidence)
    return None


def _describe_entry(
    place: NetworkNamespace, ip: str, device: str, mac: str, evidence: Evidence
) -> Finding | None:
    """Describe a neighbor entry, unless its MAC address may be right."""
    state = _neighbour_state(place, ip, device)
    owner = place_with(evidence, ip)
    # A learned entry for an address without an owner may come from proxy ARP.
    if owner is None and state == "stale":
        return None
    if mac in _valid_macs(place, owner, evidence):
        return None
    table = "ARP" if place.version == 4 else "neighbor"
    neighbour, peer = ip, ""
    if owner is not None:
        neighbour, peer = f"{owner} ({ip})", owner.node
    cause = f"{place} has a {state} {table} entry with the wrong MAC address {mac} for {neighbour}"
    removal = place.command(f"ip neigh del {ip} dev {device}")
    remedy = Remedy("Delete the entry", removal)
    return place.finding(FindingKind.WRONG_NEIGHBOUR, Depth.KERNEL, cause, remedy, peer)


def _neighbour_state(place: NetworkNamespace, ip: str, device_name: str) -> str:
    """Return "permanent" or "stale" for a neighbor entry; "" if it is gone or a tunnel's."""
    device = place.device(device_name)
    # The daemons compare the entries of a VXLAN device with those that they want.
    if device is None or device["kind"] == "vxlan":
        return ""
    for entry in place.state["neighbours"]:
        if entry["ip"] == ip and entry["device"] == device_name:
            return "permanent" if entry["state"] == "PERMANENT" else "stale"
    return ""


def _valid_macs(
    place: NetworkNamespace, owner: NetworkNamespace | None, evidence: Evidence
) -> set[str]:
    """Return the MAC addresses that ``place`` may have for an IP address of ``owner``.

    A machine may respond for any of its addresses, for those of its pods, and as their gateway,
    whose address may have no owner.
    """
    machine = place_at(evidence, (owner or place).node)
    macs: set[str] = set()
    for namespace in (owner, machine):
        if namespace is not None:
            macs.update(device["mac"] for device in namespace.state["devices"])
    return macs


def explain_stopped(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain a packet that a qdisc, a full conntrack table or an unresolved next hop stops."""
    for loss in losses_of(attempt, evidence):
        if finding := _stopped_by_kernel(loss) or _stopped_at_next_hop(loss):
            return finding
    for exchange in attempt.exchanges:
        is_lost = exchange.result == "timeout" and exchange.purpose != "lookup"
        if is_lost and (finding := _misaddressed(exchange, evidence)):
            return finding
    return None


def _stopped_by_kernel(loss: Loss) -> Finding | None:
    """Describe the full conntrack table or the qdisc that dropped a packet, or return None."""
    if loss.reason == "conntrack_full":
        return checks.conntrack_full(loss.place)
    if loss.end is None or loss.reason != "qdisc_drop":
        return None
    device = loss.place.device(loss.end["device"])
    if device is None:
        return None
    return checks.qdisc(loss.place, device)


def _stopped_at_next_hop(loss: Loss) -> Finding | None:
    """Describe why a packet's next hop was resolved wrongly or not at all, or return None."""
    lookup = loss.neighbour
    if lookup is None or not loss.is_in_transit:
        return None
    if lookup["mac"]:
        return _wrong_neighbour(loss, "permanent")
    # The request and its response pass only these machines; a pod's gateway is its node.
    machines = lookup["node"], machine_with(loss.evidence, loss.next_hop)
    for place in loss.places:
        if place.node not in machines:
            continue
        is_asking = place.key == place_of(lookup)
        takes_part = is_asking or place.is_machine or place.devices_with(loss.next_hop)
        if takes_part and (finding := checks.filtered_discovery(place)):
            return finding
        if finding := _lossy_qdisc(loss, place):
            return finding
    announcer = _announcer_of(loss.next_hop, loss.evidence)
    return checks.filtered_discovery(announcer) if announcer else None


def _announcer_of(address: str, evidence: Evidence) -> NetworkNamespace | None:
    """Return the machine that responds for a load balancer's address, which no device has."""
    for service in services_at(address, evidence):
        if node := announcing_node(service):
            return place_at(evidence, machine_of(node, evidence))
    return None


def _lossy_qdisc(loss: Loss, place: NetworkNamespace) -> Finding | None:
    """Describe a qdisc that loses packets on one of the packet's devices in a namespace."""
    for name in sorted(loss.devices_at(place)):
        device = place.device(name)
        if device and device["qdisc_loses"]:
            return checks.qdisc(place, device)
    return None


def explain_duplicate(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain that the target's address is ambiguous, even if one of its owners responded.

    The address of a client's pod counts only if the client has got no response.
    """
    of_pods = evidence.derived(shared_with_devices)
    findings = checks.duplicates(evidence) | of_pods
    for address in _addresses_of(attempt.exchanges):
        if address in findings:
            return findings[address]
    if attempt.client.pod and any(each.result in UNANSWERED for each in attempt.exchanges):
        return of_pods.get(attempt.client.ip)
    return None
