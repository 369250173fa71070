"""Packets that a foreign translation, a misplaced or lost address, or their TTL keeps away."""

from __future__ import annotations

from ipaddress import ip_address
from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.datapath.drops import removal
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind
from podwire.emulator.diagnosis.core.journey import destination_of, journey_of, place_of
from podwire.emulator.diagnosis.core.objects import kubectl, label, machine_of
from podwire.emulator.diagnosis.core.path import rule_text
from podwire.emulator.diagnosis.core.places import Place, machine_with, place_at, place_with
from podwire.emulator.diagnosis.core.services.addresses import services_at
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.journey import Journey
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.net.steps import MatchedRule

_DEFAULT_TTL: Final = "net.ipv4.ip_default_ttl"
_USUAL_TTL: Final = 64


def _translations(
    journey: Journey, event: str, evidence: Evidence
) -> Iterator[tuple[Place, MatchedRule, Step]]:
    """Yield the request's "dnat" or "snat" steps whose rules are not the cluster's own."""
    rule = None
    for step in journey.going("request"):
        rule = step["rule"] or rule
        if step["event"] != event or step["outer"] or rule is None:
            continue
        # Without such a rule, conntrack has translated the packet.
        is_rules = rule["verdict"].upper() in ("DNAT", "REDIRECT", "SNAT")
        is_foreign = rule["owner"] == RuleOwner.USER
        if is_rules and is_foreign and (place := place_at(evidence, *place_of(step))):
            yield place, rule, step


def _removal(place: Place, rule: MatchedRule) -> str:
    return f"Correct or remove the rule: {removal(place, rule)}"


def unowned_source(journey: Journey, evidence: Evidence) -> Finding | None:
    """Describe a rule that gives the request a source to which no reply can return."""
    for place, rule, step in _translations(journey, "snat", evidence):
        source = step["header"]["src"]
        if machine_with(evidence, source) != place.node:
            cause = f"{place} changes the source to {source}, which is not its address"
            so, remedy = f"no reply returns ({rule_text(rule)})", _removal(place, rule)
            return place.finding(FindingKind.FOREIGN_NAT, Depth.FIREWALL, cause, remedy, so=so)
    return None


def explain_redirect(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Describe a rule that sent a failed probe elsewhere; other causes take precedence."""
    for exchange in attempt.exchanges:
        if exchange.purpose != "connect" or not exchange.failed:
            continue
        for place, rule, step in _translations(journey_of(exchange), "dnat", evidence):
            services = services_at(exchange.address, evidence)
            what = f"Service {label(services[0])}" if services else exchange.address
            result = "refuses them" if exchange.result == "refused" else "does not respond"
            cause = (
                f"{place} redirects packets for {what} to {destination_of(step['header'])}, which "
                f"{result} ({rule_text(rule)})"
            )
            remedy = _removal(place, rule)
            return place.finding(FindingKind.FOREIGN_NAT, Depth.FIREWALL, cause, remedy)
    return None


def taken_locally(place: Place, end: Step, evidence: Evidence) -> Finding | None:
    """Describe why a namespace without a socket for a packet took it for its own."""
    header = end["header"]
    address, owner = header["dst"], place_with(evidence, header["dst"])
    if ip_address(address).is_loopback:
        cause = (
            f"Nothing listens on {header['protocol'].upper()} port {header['dport']} in {place}; "
            f"{address} is the client itself"
        )
        remedy = "Use the name of the server's Service, or start a server on this port"
        return place.finding(FindingKind.NO_LISTENER, Depth.WORKLOAD, cause, remedy)
    if owner is None or owner == place:
        return None
    for device in place.state["devices"]:
        for each in device["addresses"]:
            if each.partition("/")[0] == address:
                name = device["name"]
                cause = f"{place} has the address {address} of {owner} on {name}, and so takes "
                remedy = f"Remove it: {place.command(f'ip addr del {each} dev {name}')}"
                return place.finding(
                    FindingKind.STRAY_ADDRESS, Depth.KERNEL, f"{cause}its packets", remedy
                )
    return None


def expired(place: Place, end: Step, journey: Journey, evidence: Evidence) -> Finding | None:
    """Describe a sender whose TTL is too low for the path."""
    steps = journey.going(end["direction"])
    sender = place_at(evidence, *place_of(steps[0]))
    ttl = sender.state["sysctls"].get(_DEFAULT_TTL, _USUAL_TTL) if sender else _USUAL_TTL
    routed = [(*place_of(s), s["outer"] is None) for s in steps if s["event"] == "route"]
    is_loop = any(routed.count(each) > 2 for each in routed)
    if sender is None or ttl >= _USUAL_TTL or is_loop or end["outer"]:
        return None
    cause = f"{sender} sends packets with TTL {ttl}, which expires at {place} (Time Exceeded)"
    remedy = f"Raise it: {sender.command(f'sysctl -w {_DEFAULT_TTL}={_USUAL_TTL}')}"
    return sender.finding(FindingKind.TTL_EXPIRED, Depth.KERNEL, cause, remedy)


def lost_address(address: str, evidence: Evidence) -> Finding | None:
    """Describe a running pod whose network namespace lacks its address, or return None."""
    pod = evidence.pods_by_address.get(address)
    if pod is None or address in evidence.owners or pod["status"].get("phase") != "Running":
        return None
    node = machine_of(pod["spec"].get("nodeName", ""), evidence)
    if "deletionTimestamp" in pod["metadata"] or node not in evidence.nodes:
        return None
    for state in evidence.nodes[node]["namespaces"][1:]:
        veths = [each for each in state["devices"] if each["kind"] == "veth"]
        if veths and not any(each["addresses"] for each in veths):
            place = Place(node, state, pod)
            cause = f"{place} has lost its address {address}"
            so = "it cannot send or receive packets"
            remedy = f"Recreate the pod: {kubectl('delete', pod, 'pod')}"
            return place.finding(FindingKind.ADDRESS_MISSING, Depth.KERNEL, cause, remedy, so=so)
    return None


def check_addresses(evidence: Evidence) -> Iterator[Finding]:
    """Yield the pods that have lost their address."""
    return filter(None, (lost_address(each, evidence) for each in evidence.pods_by_address))
