"""Explains why a node's rules for a Service differ from the API's objects."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.diagnosis.core.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    causing,
    with_effect,
)
from podwire.emulator.diagnosis.core.objects import label
from podwire.emulator.diagnosis.core.obstacle import on_node
from podwire.emulator.diagnosis.core.reach import why_stale
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.rule_text import saved_arguments
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Exchange
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.net.steps import MatchedRule


def former_endpoint(
    service: Object, exchange: Exchange, node: str, evidence: Evidence
) -> Finding | None:
    """Explain that a node sent a Service's packet to an address that is not an endpoint."""
    root = why_stale(evidence, node)
    is_used = exchange.endpoint in evidence.pods_by_address or exchange.endpoint in evidence.owners
    effect = (
        f"{node} still sends Service {label(service)} to "
        f"{join_host_port(exchange.endpoint, exchange.endpoint_port)}, "
        + ("which is no longer an endpoint" if is_used else "a pod that is gone")
    )
    return _with_effect(root, effect) if root else None


def not_translated(
    service: Object, exchange: Exchange, node: str, evidence: Evidence
) -> Finding | None:
    """Explain that a packet passed a node's rules with the address of a Service."""
    steps = [each for each in exchange.steps if (each["node"], each["netns"]) == (node, "root")]
    steps = [each for each in steps if each["direction"] == "request"]
    drop = next((each for each in steps if each["event"] == "drop"), None)
    is_rejected = bool(drop and drop["rule"] and drop["rule"]["owner"] == RuleOwner.KUBE_PROXY)
    has_passed = any(
        each["reason"] == "no_socket" or (each["event"] == "transmit" and drop is None)
        for each in steps
    )
    if not has_passed and not is_rejected:
        return None
    name, root = label(service), why_stale(evidence, node)
    if root:
        verb = "rejects connections to" if is_rejected else "has no rule for"
        return _with_effect(root, f"{node} {verb} Service {name}")
    if is_rejected:
        return None
    for rule in (each["rule"] for each in steps if each["rule"]):
        if _bypasses_nat(rule):
            where = f"{rule['chain']} {rule['number']}"
            cause = (
                f"The rule '{rule['text']}' ({rule['table']} {where}) on {node} bypasses "
                "kube-proxy's rules"
            )
            tool = "ip6tables" if evidence.version == 6 else "iptables"
            line = f"{tool} -t {rule['table']} -D {where}"
            remedy = f"Remove it: {on_node(node, [line])}"
            found = _about_node(FindingKind.SERVICE_BYPASSED, node, cause, remedy)
            return causing(found, f"the address of Service {name} is not translated")
    cause = f"No rule of kube-proxy on {node} matched Service {name}, although it has endpoints"
    remedy = (
        "Try again, as kube-proxy may have written its rules since; "
        f"otherwise: {on_node(node, ['systemctl restart kube-proxy'])}"
    )
    return _about_node(FindingKind.NO_SERVICE_RULE, node, cause, remedy)


def _about_node(kind: FindingKind, node: str, cause: str, remedy: str) -> Finding:
    return Finding(kind, Depth.KERNEL, cause, remedy, Subject("Node", node), node=node)


def _bypasses_nat(rule: MatchedRule) -> bool:
    if rule["chain"] not in ("PREROUTING", "OUTPUT"):
        return False
    if rule["table"] == "raw":
        return rule["verdict"] == "NOTRACK" or "--notrack" in saved_arguments(rule["text"])
    return rule["table"] == "nat" and rule["verdict"] in ("ACCEPT", "RETURN")


def _with_effect(root: Finding, effect: str) -> Finding:
    """Replace the general consequence in a cause with the specific one."""
    return with_effect(causing(root, effect), effect)
