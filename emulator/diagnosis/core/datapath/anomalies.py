"""Explains what kernels recorded of harmed connections: races, lack of ports, and resets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.finding import Depth, FindingKind
from podwire.emulator.diagnosis.core.places import place_at, place_with
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.faults import DNS_RACE, INVALID_RESET, SNAT_RACE, VXLAN_CHECKSUM

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.places import Place
    from podwire.emulator.host.control.node_state import Anomaly

# No resolver repeats a query sooner.
_RETRY_S: Final = 1.0


def describe(place: Place, anomaly: Anomaly, evidence: Evidence) -> Finding:
    """Return the cause of an anomaly."""
    kind, culprit, counter = anomaly["kind"], anomaly["culprit"], anomaly["counter"]
    target = join_host_port(anomaly["destination"], anomaly["port"])
    rule = f"'{culprit}'" if culprit else "the NAT rule"
    show_rules = place.command("iptables -t nat -S")
    if kind == VXLAN_CHECKSUM:
        return bad_checksum(place, culprit)
    if kind == DNS_RACE:
        source = place_with(evidence, anomaly["source"]) or anomaly["source"]
        cause = (
            f"{place}'s conntrack drops one of two parallel DNS queries of {source} in a race "
            f"({counter})"
        )
        so = "lookups wait seconds for the retry"
        remedy = "Add the option single-request-reopen to the pod's dnsConfig; musl ignores it"
    elif kind == SNAT_RACE:
        cause = (
            f"{place} drops SYNs to {target}, because masqueraded connections race for the same "
            f"source port ({counter})"
        )
        so = ""
        remedy = f"Add --random-fully to {rule}; list the rules with: {show_rules}"
    elif kind == INVALID_RESET:
        cause = (
            f"{place}'s conntrack leaves out-of-window segments from {target} untranslated "
            f"({counter})"
        )
        so = "the client's RST ends long transfers"
        line = "sysctl -w net.netfilter.nf_conntrack_tcp_be_liberal=1"
        remedy = f"Drop INVALID packets, or make conntrack accept them: {place.command(line)}"
    else:
        cause = f"{place} has no free source port to translate new connections to {target}"
        so = f"it drops their first packets ({counter})"
        remedy = f"Widen the port range of {rule}; list the rules with: {show_rules}"
    return place.finding(FindingKind.of(kind), Depth.KERNEL, cause, remedy, so=so)


def bad_checksum(sender: Place, device: str) -> Finding:
    """Describe a VXLAN device whose packets have a wrong checksum."""
    cause = (
        f"{sender} sends VXLAN packets with a bad UDP checksum, which other nodes drop: "
        f"checksum offload on {device} fails after a Service's NAT"
    )
    line = sender.command(f"ethtool -K {device} tx-checksum-ip-generic off")
    remedy = f"Disable the offload: {line}"
    return sender.finding(FindingKind.BAD_CHECKSUM, Depth.KERNEL, cause, remedy)


def recorded(place: Place, kind: str, evidence: Evidence) -> Finding | None:
    """Describe a place's anomaly of one kind, if it has one."""
    found = (each for each in place.state["anomalies"] if each["kind"] == kind)
    return next((describe(place, each, evidence) for each in found), None)


def explain_anomaly(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain harm that no probe shows: a lookup's retry, or the reset of an open connection."""
    if (machine := place_at(evidence, attempt.client.node)) is None:
        return None
    failed = [each for each in attempt.exchanges if each.failed]
    has_waited = not failed and attempt.lookup and attempt.lookup.duration_s >= _RETRY_S
    # Only a connection that opens, and gets no response, can have been reset.
    may_be_reset = all(each.purpose == "request" and not each.http_status for each in failed)
    tried = {(each.address, each.port) for each in attempt.exchanges}
    for each in machine.state["anomalies"]:
        is_tried = (each["destination"], each["port"]) in tried
        fits = {DNS_RACE: has_waited, INVALID_RESET: may_be_reset and is_tried}
        if each["source"] == attempt.client.ip and fits.get(each["kind"]):
            return describe(machine, each, evidence)
    return None
