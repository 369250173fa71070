"""Explains a connection that failed because a node's rules lag behind the API's objects.

The objects say that the connection should work, but the steps of the probe show that the node did
something else.  The cause is then whatever keeps kube-proxy or the policy controller from updating
the rules, which ``survey`` finds.  This module adds what that did to this connection.

It must precede the explainers of drops: a policy may rightly drop a packet that an outdated rule
has sent to a former port, and opening that port would repair nothing.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents import networks
from podwire.diagnosis.core.model.finding import FindingKind, causing, with_effect
from podwire.diagnosis.core.obstacles.survey import obstacles, why_stale
from podwire.diagnosis.core.packets.journey import ROOT, place_of
from podwire.diagnosis.core.policies.drops import dropped_flow
from podwire.diagnosis.core.policies.evaluation import is_allowed
from podwire.diagnosis.core.services.addresses import frontend_of
from podwire.diagnosis.core.services.traffic import proxy_node
from podwire.diagnosis.core.views.objects import endpoints_of, label
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.faults import KUBE_PROXY
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.core.services.addresses import Frontend
    from podwire.emulator.host.control.node_messages import Step


def explain_outdated(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return why a node's rules for Services are not updated, if they made a connection fail."""
    for exchange in attempt.made_for("connect"):
        if not exchange.failed:
            continue
        frontend = frontend_of(exchange, evidence)
        node = proxy_node(attempt.client, exchange, evidence)
        if frontend is None or not node:
            continue
        symptom = _symptom_of_outdated_rules(exchange, frontend, node, evidence)
        if symptom and (cause := why_stale(evidence, node)):
            return _with_symptom(cause, symptom)
    return None


def _symptom_of_outdated_rules(
    exchange: Exchange, frontend: Frontend, node: str, evidence: Evidence
) -> str:
    """Describe how a node's handling of a probe contradicts the Service; "" if it does not."""
    endpoints = endpoints_of(frontend.service, frontend.port, evidence)
    if not endpoints:
        return ""
    service = f"Service {label(frontend.service)}"

    if any((endpoint.ip, endpoint.port) == exchange.receiver for endpoint in endpoints):
        has_reply = any(step["direction"] == "reply" for step in exchange.steps)
        if has_reply and _lacks_proxy_rules(node, evidence):
            return f"{node} lacks the rules that make the replies of {service} return"
        return ""

    is_translated = exchange.receiver != (exchange.address, exchange.port)
    if is_translated:
        receiver = join_host_port(*exchange.receiver)
        return f"{node} still sends {service} to {receiver}, a former endpoint"

    steps = _request_steps_on(node, exchange)
    # kube-proxy rejects the packets for a Service of which it knows no endpoint.
    is_rejected = any(_is_dropped_by(step, RuleOwner.KUBE_PROXY) for step in steps)
    if is_rejected or _has_passed(steps):
        return f"{node} has no rule for {service} that forwards to an endpoint"
    return ""


def _lacks_proxy_rules(node: str, evidence: Evidence) -> bool:
    """Return whether a node's kernel lacks something that its kube-proxy wants."""
    mismatches = items(evidence.nodes.get(node), "mismatches")
    return any(mismatch["daemon"] == KUBE_PROXY for mismatch in mismatches)


def _request_steps_on(node: str, exchange: Exchange) -> list[Step]:
    """Return the steps of a request in a node's own network namespace."""
    on_node = (step for step in exchange.steps if place_of(step) == (node, ROOT))
    return [step for step in on_node if step["direction"] == "request"]


def _has_passed(steps: list[Step]) -> bool:
    """Return whether a node has routed a packet or sought its socket, and no rule dropped it."""
    if any(step["event"] == "drop" and step["rule"] for step in steps):
        return False
    return any(step["route"] or step["reason"] == "no_socket" for step in steps)


def explain_outdated_policy(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Name the policy controller that is down, or whose rules were changed, if it causes a drop."""
    policy_daemon = networks.find(evidence.network).policy_unit if evidence.network else ""
    if not policy_daemon:
        return None
    for exchange in attempt.exchanges:
        if not exchange.failed or exchange.purpose == "lookup":
            continue
        node = _node_that_dropped_allowed_packet(exchange, evidence)
        if not node:
            continue
        for obstacle in obstacles(evidence):
            has_changed_rules = obstacle.finding.kind == FindingKind.RULES_MISMATCH
            if node in obstacle.nodes and (obstacle.daemon == policy_daemon or has_changed_rules):
                symptom = f"{node} drops packets that the policies allow"
                return _with_symptom(obstacle.finding, symptom)
    return None


def _node_that_dropped_allowed_packet(exchange: Exchange, evidence: Evidence) -> str:
    """Return the node on which a daemon's rule dropped a probe that no policy denies, or ""."""
    for step in exchange.steps:
        if _is_dropped_by(step, RuleOwner.DAEMON):
            flow = dropped_flow(exchange, evidence)
            is_denied = flow is not None and not is_allowed(flow, evidence)
            return "" if is_denied else step["node"]
    return ""


def _is_dropped_by(step: Step, owner: RuleOwner) -> bool:
    rule = step["rule"]
    return step["event"] == "drop" and rule is not None and rule["owner"] == owner


def _with_symptom(cause: Finding, symptom: str) -> Finding:
    """Replace the general consequence in a finding with what happened to this connection."""
    return with_effect(causing(cause, symptom), symptom)
