"""Explains why a node's rules for a Service differ from the API's objects."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.finding import Depth, Finding, Subject
from podwire.emulator.diagnosis.core.objects import label
from podwire.emulator.diagnosis.core.obstacle import on_node
from podwire.emulator.diagnosis.core.reach import why_stale
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Exchange
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object
    from podwire.emulator.net.steps import MatchedRule

_BYPASS: Final = re.compile(r"-j (ACCEPT|RETURN|NOTRACK)\b|--notrack")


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
    is_rejected = bool(drop and drop["rule"] and _is_kube_proxys(drop["rule"]))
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
        is_early = rule["table"] in ("nat", "raw") and rule["chain"] in ("PREROUTING", "OUTPUT")
        found = _BYPASS.search(rule["text"])
        if is_early and found and (rule["table"] == "raw") == ("TRACK" in found[0].upper()):
            where = f"{rule['chain']} {rule['number']}"
            cause = (
                f"The rule '{rule['text']}' ({rule['table']} {where}) on {node} bypasses "
                f"kube-proxy's rules, so the address of Service {name} is not translated"
            )
            tool = "ip6tables" if evidence.version == 6 else "iptables"
            line = f"{tool} -t {rule['table']} -D {where}"
            remedy = f"Remove it: {on_node(node, [line])}"
            return _about_node("service-bypassed", node, cause, remedy)
    cause = f"No rule of kube-proxy on {node} matched Service {name}, although it has endpoints"
    remedy = (
        "Try again, as kube-proxy may have written its rules since; "
        f"otherwise: {on_node(node, ['systemctl restart kube-proxy'])}"
    )
    return _about_node("no-service-rule", node, cause, remedy)


def _about_node(kind: str, node: str, cause: str, remedy: str) -> Finding:
    return Finding(kind, Depth.KERNEL, cause, remedy, Subject("Node", node), node=node)


def _is_kube_proxys(rule: MatchedRule) -> bool:
    return rule["chain"].startswith("KUBE-") or "kube-proxy" in rule["table"]


def _with_effect(root: Finding, effect: str) -> Finding:
    """Replace the general consequence in a cause with the specific one."""
    cause = f"{root.cause.partition(', so ')[0].removesuffix('.')}, so {effect}"
    return replace(root, cause=cause, effects=(*root.effects, effect))
