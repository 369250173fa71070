"""Finds the faults of kernels that no probe has to meet, and the anomalies that they recorded."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import suggest
from podwire.emulator.diagnosis.core.families import ANSWERS
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, Subject
from podwire.emulator.diagnosis.core.objects import listed
from podwire.emulator.diagnosis.core.obstacle import heal_all, on_node, reported
from podwire.emulator.diagnosis.core.places import place_at, place_with, places
from podwire.emulator.diagnosis.core.routing.deviations import (
    describe,
    is_larger_mtu,
    key_of,
    obstacle_for,
)
from podwire.emulator.diagnosis.core.survey import obstacles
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
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.places import NetworkNamespace
    from podwire.emulator.host.control.node_state import Anomaly, Device, Mismatch

_CONNTRACK_MAX: Final = "net.netfilter.nf_conntrack_max"
_AMPLE_CONNTRACK_MAX: Final = 131072
# No resolver repeats a query sooner.
_RETRY_S: Final = 1.0


def check_kernels(evidence: Evidence) -> list[Finding]:
    """Return what nodes and pods have lost, their qdiscs and anomalies, and injected faults."""
    found = [each for place in places(evidence) for each in _of_place(place, evidence)]
    found += (finding for _, _, finding in pod_links(evidence))
    found += (finding for _, finding in failed_pods(evidence))
    found += duplicates(evidence).values()
    return [*{each.cause: each for each in found if each}.values()]


def _of_place(place: NetworkNamespace, evidence: Evidence) -> Iterator[Finding | None]:
    state = place.state
    yield from (qdisc(place, each) for each in state["devices"] if each["qdisc_impairs"])
    if 0 < state["conntrack_max"] <= state["conntrack_count"]:
        yield conntrack_full(place)
    yield from (_anomaly(place, each, evidence) for each in state["anomalies"])
    yield filtered_discovery(place)
    is_leaving = place.pod is not None and "deletionTimestamp" in place.pod["metadata"]
    if is_leaving or place.node in evidence.starting:
        return
    for each in state.get("deviations", ()):
        # Other deviations are faults only if a flow fails because of them.
        key = key_of(each)
        is_lost = key in ("missing", "down", "address") or (key == "route" and not each["found"])
        is_certain = is_lost or key == "mtu" or each["reason"]
        if (
            key == "foreign-route"
            and state["drops"].get("martian")
            and _hides(place, each, evidence)
        ):
            found = describe(place, each, evidence, "rp_filter drops the packets from that address")
            yield replace(found, kind=FindingKind.RP_FILTER)
        elif is_certain and not obstacle_for(place, each, obstacles(evidence)):
            yield replace(describe(place, each, evidence), is_note=is_larger_mtu(each))
            if is_lost:
                return  # its repair restores the rest


def _hides(place: NetworkNamespace, route: Mismatch, evidence: Evidence) -> bool:
    """Whether a route looks for another machine's address among the local pods."""
    owner = evidence.owners.get(route["subject"].removesuffix("/32"))
    device = place.device(route.get("device", ""))
    return bool(owner and owner.node != place.node and device and device["kind"] == "bridge")


def qdisc(place: NetworkNamespace, device: Device) -> Finding | None:
    """Describe the qdisc that impairs a device, or return None."""
    if not device["qdisc_effect"]:
        return None
    name = device["name"]
    cause = f"A qdisc that tc added to {name} of {place} {device['qdisc_effect']}"
    remedy = f"Remove it: {place.command(f'tc qdisc del dev {name} root')}"
    return place.finding(FindingKind.QDISC, Depth.LINK, cause, remedy)


def filtered_discovery(place: NetworkNamespace) -> Finding | None:
    """Describe a firewall that drops neighbor discovery, or return None."""
    found = next((each for each in place.state["filtered"] if each["kind"] == "ndp"), None)
    if found is None:
        return None
    cause = (
        f"{place}'s firewall drops ICMPv6 neighbor discovery by '{found['rule']}'; unlike ARP it "
        "passes ip6tables"
    )
    so = "IPv6 fails when the neighbor entries expire"
    repair = place.command(reported(found["repair"]))
    remedy = f"Let ICMPv6 types 135 and 136 pass: {repair}"
    return place.finding(FindingKind.NDP_FILTERED, Depth.FIREWALL, cause, remedy, so=so)


def conntrack_full(place: NetworkNamespace) -> Finding:
    """Describe a conntrack table that has reached its limit."""
    limit = place.state["conntrack_max"]
    cause = f"The conntrack table of {place} is full (nf_conntrack_max is {limit})"
    so = "it drops the first packet of new connections"
    larger = max(2 * limit, _AMPLE_CONNTRACK_MAX)
    remedy = f"Raise the limit: {on_node(place.node, [f'sysctl -w {_CONNTRACK_MAX}={larger}'])}"
    return place.finding(FindingKind.CONNTRACK_FULL, Depth.KERNEL, cause, remedy, so=so)


def duplicates(evidence: Evidence) -> dict[str, Finding]:
    """Describe each address that several machines have on a NIC."""
    # By address and machine: "ADDRESS/LENGTH dev NIC".
    on_nics: dict[str, dict[str, str]] = {}
    for name, node in evidence.nodes.items():
        for nic in node["namespaces"][0]["devices"]:
            for each in nic["addresses"] if nic["kind"] == "underlay" and nic["up"] else ():
                on_nics.setdefault(each.partition("/")[0], {})[name] = f"{each} dev {nic['name']}"
    found = {}
    for address, owners in on_nics.items():
        rightful = evidence.topology.by_address.get(parse_address(address))
        name = max(owners, key=lambda each: (rightful is None or each != rightful.name, each))
        if len(owners) > 1 and (place := place_at(evidence, name)):
            cause = f"{listed(sorted(owners))} have the same address {address}"
            so = f"clients reach the one whose {ANSWERS[evidence.version]} they accepted"
            line = place.command(f"ip addr del {owners[name]}")
            remedy = f"Keep it on one machine: {line}"
            found[address] = place.finding(
                FindingKind.DUPLICATE_ADDRESS, Depth.KERNEL, cause, remedy, so=so
            )
    return found


def pod_links(evidence: Evidence) -> Iterator[tuple[LinkFault, set[str], Finding]]:
    """Yield each cut or impaired link of running pods, with their addresses and its finding."""
    for active in evidence.topology.faults:
        if isinstance(active.fault, LinkFault) and active.fault.involves_pods and active.pods:
            namespace, _, name = active.pods[0][0].rpartition("/")
            cause, subject = f"The link {active.fault}.", Subject("Pod", name, namespace)
            finding = Finding(FindingKind.LINK, Depth.LINK, cause, heal_all(), subject)
            yield active.fault, {address for _, address in active.pods}, finding


def failed_pods(evidence: Evidence) -> Iterator[tuple[str, Finding]]:
    """Yield the address of each pod that an injected fault stops or slows, and its finding."""
    for active in evidence.topology.faults:
        fault = active.fault
        if isinstance(fault, ProcessFault) and fault.pods is not None:
            for key, address in active.pods:
                namespace, _, name = key.rpartition("/")
                label = name if namespace == "default" else key
                cause = f"Pod {label} has an injected fault: {fault}."
                remedy = str(suggest("heal", fault.place))
                subject = Subject("Pod", name, namespace)
                yield address, Finding(FindingKind.POD_FAULT, Depth.LINK, cause, remedy, subject)


def _anomaly(place: NetworkNamespace, anomaly: Anomaly, evidence: Evidence) -> Finding:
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


def bad_checksum(sender: NetworkNamespace, device: str) -> Finding:
    """Describe a VXLAN device whose packets have a wrong checksum."""
    cause = (
        f"{sender} sends VXLAN packets with a bad UDP checksum, which other nodes drop: "
        f"checksum offload on {device} fails after a Service's NAT"
    )
    line = sender.command(f"ethtool -K {device} tx-checksum-ip-generic off")
    remedy = f"Disable the offload: {line}"
    return sender.finding(FindingKind.BAD_CHECKSUM, Depth.KERNEL, cause, remedy)


def recorded(place: NetworkNamespace, kind: str, evidence: Evidence) -> Finding | None:
    """Describe a place's anomaly of one kind, if it has one."""
    found = (each for each in place.state["anomalies"] if each["kind"] == kind)
    return next((_anomaly(place, each, evidence) for each in found), None)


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
            return _anomaly(machine, each, evidence)
    return None
