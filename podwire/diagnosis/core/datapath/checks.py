"""Finds the faults that the state of a kernel shows without any probe.

``check_kernels`` reports all of them for ``diagnose``.  The other functions describe one fault
each; the explainers of a trace use them too, so that both commands print the same sentence.
An *anomaly* is a recent connection that a kernel recorded as harmed, for example by a NAT race.

On a router with ``bgp: false``, the routes that users add count as its configuration, and not as
differences.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.families import ANSWERS
from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    Removal,
    Subject,
    removing,
)
from podwire.diagnosis.core.model.obstacle import heal_all, on_node, reported
from podwire.diagnosis.core.obstacles.survey import obstacles
from podwire.diagnosis.core.routing.deviations import (
    describe,
    is_lost,
    key_of,
    obstacle_for,
)
from podwire.diagnosis.core.routing.interfaces import is_replaced
from podwire.diagnosis.core.routing.relevance import matters
from podwire.diagnosis.core.services.pod_duplicates import check_pod_duplicates
from podwire.diagnosis.core.views.objects import listed
from podwire.diagnosis.core.views.places import place_at, place_with, places
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.net.addr import join_host_port, parse_address
from podwire.emulator.net.faults import (
    DNS_RACE,
    INVALID_RESET,
    SNAT_RACE,
    VXLAN_CHECKSUM,
    LinkFault,
    ProcessFault,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.views.places import NetworkNamespace
    from podwire.emulator.host.control.node_state import Anomaly, Device, Mismatch

_CONNTRACK_MAX: Final = "net.netfilter.nf_conntrack_max"
_AMPLE_CONNTRACK_MAX: Final = 131072
# No resolver repeats a query sooner.
_RETRY_S: Final = 1.0


def check_kernels(evidence: Evidence) -> list[Finding]:
    """Return what nodes and pods have lost, their qdiscs and anomalies, and injected faults."""
    findings: list[Finding] = []
    # The effects of a deviation name the other machines that have it, and its remedy covers them.
    named: set[str] = set()
    for place in places(evidence):
        found = [e for e in _check_namespace(place, evidence) if f"{e.problem}." not in named]
        named.update(effect for each in found if not each.is_note for effect in each.effects)
        findings += found
    findings += [finding for _, _, finding in pod_links(evidence)]
    findings += [finding for _, finding in failed_pods(evidence)]
    findings += duplicates(evidence).values()
    findings += check_pod_duplicates(evidence)
    by_cause = {finding.cause: finding for finding in findings}
    return list(by_cause.values())


def _check_namespace(place: NetworkNamespace, evidence: Evidence) -> Iterator[Finding]:
    state = place.state
    for device in state["devices"]:
        if device["qdisc_impairs"] and (finding := qdisc(place, device)):
            yield finding
    if 0 < state["conntrack_max"] <= state["conntrack_count"]:
        yield conntrack_full(place)
    for anomaly in state["anomalies"]:
        yield _describe_anomaly(place, anomaly, evidence)
    if finding := filtered_discovery(place):
        yield finding
    # A namespace that is being set up or torn down is incomplete for a good reason.
    is_terminating = place.pod is not None and "deletionTimestamp" in place.pod["metadata"]
    if not is_terminating and place.node not in evidence.starting:
        yield from _check_deviations(place, evidence)


def _check_deviations(place: NetworkNamespace, evidence: Evidence) -> Iterator[Finding]:
    """Yield the deviations that usually harm; others count only if a flow fails by them."""
    for deviation in place.state["deviations"]:
        if place.is_machine and is_replaced(evidence, place.node, deviation):
            continue
        if _fails_reverse_path_check(place, deviation, evidence):
            consequence = "rp_filter drops the packets from that address"
            finding = describe(place, deviation, evidence, consequence)
            yield replace(finding, kind=FindingKind.RP_FILTER)
            continue
        is_suspect = is_lost(deviation) or key_of(deviation) == "mtu" or deviation["reason"]
        if not is_suspect or obstacle_for(place, deviation, obstacles(evidence)):
            continue
        is_note = not matters(place, deviation, evidence)
        yield replace(describe(place, deviation, evidence), is_note=is_note)
        if is_lost(deviation) and not is_note:
            return  # its repair restores the rest


def _fails_reverse_path_check(
    place: NetworkNamespace, deviation: Mismatch, evidence: Evidence
) -> bool:
    """Return whether rp_filter drops packets because of a stray route to the local pods' bridge.

    Such a route for an address on another machine makes that address invalid on the NIC.
    """
    if key_of(deviation) != "foreign-route" or not place.state["drops"].get("martian"):
        return False
    owner = evidence.owners.get(deviation["subject"].removesuffix("/32"))
    if owner is None or owner.node == place.node:
        return False
    device = place.device(deviation["device"])
    return device is not None and device["kind"] == "bridge"


def qdisc(place: NetworkNamespace, device: Device) -> Finding | None:
    """Describe the qdisc that impairs a device, or return None."""
    if not device["qdisc_effect"]:
        return None
    name = device["name"]
    cause = f"A qdisc that tc added to {name} of {place} {device['qdisc_effect']}"
    removal = place.command(f"tc qdisc del dev {name} root")
    return place.finding(FindingKind.QDISC, Depth.LINK, cause, Remedy("Remove it", removal))


def filtered_discovery(place: NetworkNamespace) -> Finding | None:
    """Describe a firewall that drops IPv6 neighbor discovery, or return None."""
    for traffic in place.state["filtered"]:
        if traffic["kind"] != "ndp":
            continue
        cause = (
            f"{place}'s firewall drops ICMPv6 neighbor discovery by '{traffic['rule']}'; "
            "unlike ARP it passes ip6tables"
        )
        consequence = "IPv6 fails when the neighbor entries expire"
        repair = place.command(reported(traffic["repair"]))
        remedy = Remedy("Let ICMPv6 types 135 and 136 pass", repair)
        return place.finding(
            FindingKind.NDP_FILTERED, Depth.FIREWALL, cause, remedy, so=consequence
        )
    return None


def conntrack_full(place: NetworkNamespace) -> Finding:
    """Describe a conntrack table that has reached its limit."""
    limit = place.state["conntrack_max"]
    cause = f"The conntrack table of {place} is full (nf_conntrack_max is {limit})"
    consequence = "it drops the first packet of new connections"
    larger = max(2 * limit, _AMPLE_CONNTRACK_MAX)
    # Only the root namespace can change the limit.
    command = on_node(place.node, [f"sysctl -w {_CONNTRACK_MAX}={larger}"])
    remedy = Remedy("Raise the limit", command)
    return place.finding(FindingKind.CONNTRACK_FULL, Depth.KERNEL, cause, remedy, so=consequence)


def duplicates(evidence: Evidence) -> dict[str, Finding]:
    """Return a finding for each address that several machines have on a NIC."""
    findings = {}
    for address, assignments in _nic_addresses(evidence).items():
        if len(assignments) < 2:
            continue
        intruder = _intruder(address, assignments, evidence)
        place = place_at(evidence, intruder)
        assert place is not None
        cause = f"{listed(sorted(assignments))} have the same address {address}"
        consequence = f"clients reach the one whose {ANSWERS[evidence.version]} they accepted"
        deletion = f"ip addr del {assignments[intruder]}"
        remedy = Remedy("Keep it on one machine", place.command(deletion))
        finding = place.finding(
            FindingKind.DUPLICATE_ADDRESS, Depth.KERNEL, cause, remedy, so=consequence
        )
        removal = Removal((place.deletion(deletion),), needs_reaction=True)
        findings[address] = removing(finding, removal)
    return findings


def _nic_addresses(evidence: Evidence) -> dict[str, dict[str, str]]:
    """Return "ADDRESS/LENGTH dev NIC" by address and by machine, for all NICs that are up."""
    assignments: dict[str, dict[str, str]] = {}
    for name, node in evidence.nodes.items():
        for device in node["namespaces"][0]["devices"]:
            if device["kind"] != "underlay" or not device["up"]:
                continue
            for with_length in device["addresses"]:
                address = with_length.partition("/")[0]
                assignments.setdefault(address, {})[name] = f"{with_length} dev {device['name']}"
    return assignments


def _intruder(address: str, machines: Iterable[str], evidence: Evidence) -> str:
    """Return the machine that should give up a shared address: not its owner in the topology."""
    candidates = set(machines)
    if owner := evidence.topology.by_address.get(parse_address(address)):
        candidates.discard(owner.name)
    return max(candidates)


def pod_links(evidence: Evidence) -> Iterator[tuple[LinkFault, set[str], Finding]]:
    """Yield each cut or impaired link of running pods, with their addresses and its finding."""
    for active in evidence.topology.faults:
        fault = active.fault
        if not isinstance(fault, LinkFault) or not fault.involves_pods or not active.pods:
            continue
        first_key, _ = active.pods[0]
        cause = f"The link {fault}."
        finding = Finding(FindingKind.LINK, Depth.LINK, cause, heal_all(), _pod_subject(first_key))
        yield fault, {address for _, address in active.pods}, finding


def failed_pods(evidence: Evidence) -> Iterator[tuple[str, Finding]]:
    """Yield the address of each pod that an injected fault stops or slows, and its finding."""
    for active in evidence.topology.faults:
        fault = active.fault
        if not isinstance(fault, ProcessFault) or fault.pods is None:
            continue
        remedy = Remedy("", suggest("heal", fault.place))
        for key, address in active.pods:
            cause = f"Pod {key.removeprefix('default/')} has an injected fault: {fault}."
            subject = _pod_subject(key)
            yield address, Finding(FindingKind.POD_FAULT, Depth.LINK, cause, remedy, subject)


def _pod_subject(key: str) -> Subject:
    """Return the subject for the pod NAMESPACE/NAME."""
    namespace, _, name = key.rpartition("/")
    return Subject("Pod", name, namespace)


def _describe_anomaly(place: NetworkNamespace, anomaly: Anomaly, evidence: Evidence) -> Finding:
    """Return the cause of an anomaly."""
    kind, culprit, counter = anomaly["kind"], anomaly["culprit"], anomaly["counter"]
    if kind == VXLAN_CHECKSUM:
        return bad_checksum(place, culprit)
    target = join_host_port(anomaly["destination"], anomaly["port"])
    rule = f"'{culprit}'" if culprit else "the NAT rule"
    show_rules = place.command("iptables -t nat -S")
    if kind == DNS_RACE:
        source = place_with(evidence, anomaly["source"]) or anomaly["source"]
        cause = (
            f"{place}'s conntrack drops one of two parallel DNS queries of {source} in a race "
            f"({counter})"
        )
        consequence = "lookups wait seconds for the retry"
        remedy = "Add the option single-request-reopen to the pod's dnsConfig; musl ignores it"
    elif kind == SNAT_RACE:
        cause = (
            f"{place} drops SYNs to {target}, because masqueraded connections race for the same "
            f"source port ({counter})"
        )
        consequence = ""
        remedy = Remedy(f"Add --random-fully to {rule}; list the rules with", show_rules)
    elif kind == INVALID_RESET:
        cause = (
            f"{place}'s conntrack leaves out-of-window segments from {target} untranslated "
            f"({counter})"
        )
        consequence = "the client's RST ends long transfers"
        command = place.command("sysctl -w net.netfilter.nf_conntrack_tcp_be_liberal=1")
        remedy = Remedy("Drop INVALID packets, or make conntrack accept them", command)
    else:
        cause = f"{place} has no free source port to translate new connections to {target}"
        consequence = f"it drops their first packets ({counter})"
        remedy = Remedy(f"Widen the port range of {rule}; list the rules with", show_rules)
    return place.finding(FindingKind.of(kind), Depth.KERNEL, cause, remedy, so=consequence)


def bad_checksum(sender: NetworkNamespace, device: str) -> Finding:
    """Describe a VXLAN device whose packets have a wrong checksum."""
    cause = (
        f"{sender} sends VXLAN packets with a bad UDP checksum, which other nodes drop: "
        f"checksum offload on {device} fails after a Service's NAT"
    )
    command = sender.command(f"ethtool -K {device} tx-checksum-ip-generic off")
    remedy = Remedy("Disable the offload", command)
    return sender.finding(FindingKind.BAD_CHECKSUM, Depth.KERNEL, cause, remedy)


def recorded(place: NetworkNamespace, kind: str, evidence: Evidence) -> Finding | None:
    """Describe the anomaly of one kind that a namespace has recorded, or return None."""
    for anomaly in place.state["anomalies"]:
        if anomaly["kind"] == kind:
            return _describe_anomaly(place, anomaly, evidence)
    return None


def explain_anomaly(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain harm that no probe shows: a lookup's retry, or the reset of an open connection."""
    machine = place_at(evidence, attempt.client.node)
    if machine is None:
        return None
    for anomaly in machine.state["anomalies"]:
        if anomaly["source"] == attempt.client.ip and _has_symptom(attempt, anomaly):
            return _describe_anomaly(machine, anomaly, evidence)
    return None


def _has_symptom(attempt: Attempt, anomaly: Anomaly) -> bool:
    """Return whether the result of an attempt is one that an anomaly of its client can explain."""
    failed = [exchange for exchange in attempt.exchanges if exchange.failed]
    if anomaly["kind"] == DNS_RACE:
        has_waited = attempt.lookup is not None and attempt.lookup.duration_s >= _RETRY_S
        return has_waited and not failed
    if anomaly["kind"] != INVALID_RESET:
        return False
    # Only a connection that opens, and gets no response, can have been reset.
    for exchange in failed:
        if exchange.purpose != "request" or exchange.http_status:
            return False
    tried = {(exchange.address, exchange.port) for exchange in attempt.exchanges}
    return (anomaly["destination"], anomaly["port"]) in tried
