"""Explains why policies dropped a packet."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.agents.networkpolicy.core.flows import End, Flow, distance
from podwire.emulator.diagnosis.core.families import host_prefix
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, Subject, causing
from podwire.emulator.diagnosis.core.objects import (
    external_addresses,
    label,
    listed,
    patch_service,
    ports_of,
)
from podwire.emulator.diagnosis.core.policies.rules import DNS_PORT, applies, ruling_of
from podwire.emulator.kube.apimachinery.objects import dig, namespace_of
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from podwire.agents.networkpolicy.core.flows import Direction, Ruling
    from podwire.emulator.diagnosis.core.attempt import Attempt, Exchange
    from podwire.emulator.diagnosis.core.evidence import Evidence

_DIRECTIONS: Final[tuple[Direction, ...]] = ("ingress", "egress")


def end_at(ip: str, port: int, evidence: Evidence) -> End:
    """Return the pod or machine that has an address."""
    pod = evidence.pods_by_address.get(ip)
    if pod is None:
        return End(evidence.owners[ip].node if ip in evidence.owners else ip, ip, port)
    namespace = evidence.get("Namespace", namespace_of(pod))
    return End(label(pod), ip, port, pod, dig(namespace, "metadata", "labels") or {})


def rulings(flow: Flow, evidence: Evidence) -> list[Ruling]:
    """Return the decisions of the policies that select a flow's pod, in the order of evaluation."""
    found = [ruling_of(each, flow) for each in evidence.all("NetworkPolicy") if applies(each, flow)]
    if evidence.network:
        found += networks.find(evidence.network).policy_rulings(flow, evidence.objects)
    return sorted(found, key=lambda each: (each.rank, each.name))


def is_allowed(flow: Flow, evidence: Evidence) -> bool:
    """Whether the policies let a flow pass."""
    found = rulings(flow, evidence)
    return not found or next((each.action for each in found if each.action), "") == "allow"


def explain_drop(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Explain the first packet of an attempt that policies dropped."""
    for exchange in attempt.exchanges:
        if exchange.purpose == "lookup" or exchange.result == "ok":
            continue
        flow = dropped_flow(exchange, evidence)
        # If the policies allow it, the kernel's rules are out of date, which is not their fault.
        if flow is not None and not is_allowed(flow, evidence):
            return _translation(attempt, exchange, flow, evidence) or why_denied(flow, evidence)
    return None


def dropped_flow(exchange: Exchange, evidence: Evidence) -> Flow | None:
    """Return the packet as the rules of policies saw it when they dropped it."""
    patterns = networks.find(evidence.network).policy_drops if evidence.network else {}
    for step in exchange.steps:
        if step["stage"] != "drop" or step["direction"] != "request":
            continue
        if step["rule"] and step["rule"]["owner"] == RuleOwner.USER:
            continue
        for direction in _DIRECTIONS:
            if direction in patterns and re.search(patterns[direction], step["detail"]):
                header = step["header"]
                source = end_at(header["src"], header["sport"], evidence)
                destination = end_at(header["dst"], header["dport"], evidence)
                return Flow(direction, exchange.protocol, source, destination)
    return None


def why_denied(flow: Flow, evidence: Evidence) -> Finding:
    """Name the policy that denies a flow, or the one that comes closest to allowing it."""
    found = rulings(flow, evidence)
    own, peer, word = flow.own.name, flow.peer.name, flow.preposition
    is_dns = flow.destination.port == DNS_PORT
    what = "DNS queries" if is_dns else flow.port_text
    traffic = f"{what} from {flow.source.name} to {flow.destination.name}"
    if denial := next((each for each in found if each.action == "deny"), None):
        cause = f"{denial} ({denial.order}) denies {traffic} in {flow.direction} rule {denial.rule}"
        remedy = "Narrow that rule, or allow the traffic in a rule before it"
        if later := next((each for each in found if each.action == "allow"), None):
            cause += f", before {later}, which allows it, is evaluated"
            remedy = f"Narrow that rule, or give {denial.name} a higher order than {later.name}"
        return _finding(FindingKind.POLICY_DENY, denial, cause, remedy)
    closest = _closest(found)
    others = [each.name for each in found if each is not closest]
    rest = f" (no rule of {listed(others)} matches either)" if others else ""
    if is_dns:
        cause = (
            f"{closest} drops the DNS queries of {flow.source.name}: it isolates {own}, and no "
            f"{flow.direction} rule allows {flow.port_text} {word} {peer}"
        )
        if closest.misses and distance(closest.misses) < 2:
            cause = f"{closest} drops the DNS queries of {flow.source.name}: it {_only(closest)}"
        servers = f"namespace {flow.peer.namespace}" if flow.peer.pod else flow.peer.ip
        remedy = f"Allow {flow.direction} on port 53, UDP and TCP, {word} {servers}"
        return _finding(FindingKind.POLICY_DNS, closest, cause, remedy)
    if not closest.misses:
        cause = f"{closest} isolates {own} and allows no {flow.direction}"
        remedy = f"Add an {flow.direction} rule that allows {flow.port_text} {word} {peer}"
        isolation = _finding(FindingKind.POLICY_ISOLATION, closest, cause, remedy)
        return causing(isolation, f"{traffic} is dropped")
    owner = f"ingress to {own}" if flow.direction == "ingress" else f"egress from {own}"
    cause = f"{closest} {_only(closest, f' {owner}')}{rest}"
    first, *more = dict.fromkeys(each.remedy for each in closest.misses)
    remedy = "; ".join([first, *(each[0].lower() + each[1:] for each in more)])
    return _finding(FindingKind.POLICY_MISMATCH, closest, cause, remedy)


def _closest(found: list[Ruling]) -> Ruling:
    return min(found, key=lambda each: (not each.misses, distance(each.misses)))


def _only(ruling: Ruling, what: str = "") -> str:
    wanted = " ".join(dict.fromkeys(each.wanted for each in ruling.misses))
    return f"allows{what} only {wanted}; {' and '.join(each.found for each in ruling.misses)}"


def _finding(kind: FindingKind, ruling: Ruling, cause: str, remedy: str) -> Finding:
    subject = Subject(ruling.kind.split()[-1], ruling.name, ruling.namespace)
    return Finding(kind, Depth.CONFIGURATION, cause, f"{remedy}: {ruling.edit_command}", subject)


def _allowing(flow: Flow, evidence: Evidence) -> Ruling | None:
    first = next((each for each in rulings(flow, evidence) if each.action), None)
    return first if first is not None and first.action == "allow" else None


def _translation(
    attempt: Attempt, exchange: Exchange, flow: Flow, evidence: Evidence
) -> Finding | None:
    """Explain a drop of a packet that the policies would allow as the client sent it."""
    end = flow.destination
    if any(each.action for each in rulings(flow, evidence)):
        return None
    as_sent = flow._replace(destination=end._replace(port=exchange.port))
    if exchange.port != end.port and (ruling := _allowing(as_sent, evidence)):
        cause = (
            f"{ruling} allows port {exchange.port}, but policies see the pod's port, not the "
            f"Service's: the packet reaches {end.name} on port {end.port}"
        )
        remedy = f"Allow {flow.port_text} instead"
        return _finding(FindingKind.POLICY_SERVICE_PORT, ruling, cause, remedy)
    as_sent = flow._replace(destination=End(exchange.address, exchange.address, exchange.port))
    is_rewritten = flow.direction == "egress" and exchange.address != end.ip
    if is_rewritten and (ruling := _allowing(as_sent, evidence)):
        cause = (
            f"{ruling} allows the Service address {exchange.address}, but it is rewritten to "
            f"{end.ip} ({end.name}) before policies see the packet"
        )
        remedy = f"Allow {host_prefix(end.ip)}"
        if end.pod:
            remedy = "Select the Service's pods with a podSelector"
        remedy = f"{remedy} on {flow.port_text}"
        return _finding(FindingKind.POLICY_SERVICE_ADDRESS, ruling, cause, remedy)
    as_sent = flow._replace(source=end_at(attempt.client.ip, flow.source.port, evidence))
    if attempt.client.ip != flow.source.ip and (ruling := _allowing(as_sent, evidence)):
        return _masquerade(attempt, exchange, flow, ruling, evidence)
    return None


def _masquerade(
    attempt: Attempt, exchange: Exchange, flow: Flow, ruling: Ruling, evidence: Evidence
) -> Finding:
    client, source = attempt.client, flow.source
    cause = (
        f"{ruling} allows {client.pod or client.node} ({client.ip}), but {source.name} replaced "
        f"the source with its own address {source.ip} before the policy saw it"
    )
    remedy = f"Also allow {host_prefix(source.ip)}"
    finding = _finding(FindingKind.POLICY_MASQUERADE, ruling, cause, remedy)
    for service in evidence.all("Service"):
        is_node_port = any(each.get("nodePort") == exchange.port for each in ports_of(service))
        is_external = is_node_port or exchange.address in external_addresses(service)
        if is_external and service["spec"].get("externalTrafficPolicy") != "Local":
            remedy = (
                "Keep the source with externalTrafficPolicy Local, and connect to a node that has "
                f"a pod: {patch_service(service, 'externalTrafficPolicy', 'Local')}"
            )
            return replace(finding, remedy=remedy)
    return finding
