"""Explains why a node's rules for a Service or a policy differ from the API's objects."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents import networks
from podwire.emulator.diagnosis.core.finding import (
    FindingKind,
    causing,
    with_effect,
)
from podwire.emulator.diagnosis.core.journey import ROOT
from podwire.emulator.diagnosis.core.objects import endpoints_of, label
from podwire.emulator.diagnosis.core.policies.drops import dropped_flow, is_allowed
from podwire.emulator.diagnosis.core.reach import obstacles, why_stale
from podwire.emulator.diagnosis.core.services.addresses import frontend_of
from podwire.emulator.diagnosis.core.services.traffic import proxy_node
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.faults import KUBE_PROXY
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Attempt, Client, Exchange
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.host.control.node_messages import Step


def explain_outdated(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return why a node's rules for Services are not updated, if they failed a connection."""
    failed = (each for each in attempt.made_for("connect") if each.failed)
    found = (_of_service(attempt.client, x, evidence) for x in failed)
    return next(filter(None, found), None)


def _of_service(client: Client, exchange: Exchange, evidence: Evidence) -> Finding | None:
    frontend, node = frontend_of(exchange, evidence), proxy_node(client, exchange, evidence)
    if frontend is None or not node:
        return None
    endpoints = {(x.ip, x.port) for x in endpoints_of(frontend.service, frontend.port, evidence)}
    ip, port = exchange.receiver
    name, steps = label(frontend.service), _steps_at(node, exchange)
    if not endpoints:
        return None
    if (ip, port) in endpoints:
        lacking = evidence.nodes[node]["mismatches"] if node in evidence.nodes else ()
        has_reply = any(each["direction"] == "reply" for each in exchange.steps)
        if not has_reply or all(each["daemon"] != KUBE_PROXY for each in lacking):
            return None
        effect = f"{node} lacks the rules that make the replies of Service {name} return"
    elif (ip, port) != (exchange.address, exchange.port):
        effect = (
            f"{node} still sends Service {name} to {join_host_port(ip, port)}, a former endpoint"
        )
    elif _has_passed(steps) or any(_is_dropped_by(x, RuleOwner.KUBE_PROXY) for x in steps):
        effect = f"{node} has no rule for Service {name} that forwards to an endpoint"
    else:
        return None
    return _specified(why_stale(evidence, node), effect)


def explain_outdated_policy(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Name the policy controller that is down, or whose rules were removed."""
    daemon = networks.find(evidence.network).policy_unit if evidence.network else ""
    for exchange in (x for x in attempt.exchanges if daemon and x.failed and x.purpose != "lookup"):
        node = next((x["node"] for x in exchange.steps if _is_dropped_by(x, RuleOwner.DAEMON)), "")
        flow = dropped_flow(exchange, evidence)
        for each in (
            obstacles(evidence) if node and (not flow or is_allowed(flow, evidence)) else ()
        ):
            is_cause = each.daemon == daemon or each.finding.kind == FindingKind.RULES_MISMATCH
            if is_cause and node in each.nodes:
                return _specified(each.finding, f"{node} drops packets that the policies allow")
    return None


def _steps_at(node: str, exchange: Exchange) -> list[Step]:
    place = node, ROOT, "request"
    return [x for x in exchange.steps if (x["node"], x["netns"], x["direction"]) == place]


def _is_dropped_by(step: Step, owner: RuleOwner) -> bool:
    return step["event"] == "drop" and step["rule"] is not None and step["rule"]["owner"] == owner


def _has_passed(steps: list[Step]) -> bool:
    """Whether a node has delivered or routed a packet, and no rule has dropped it."""
    is_routed = any(each["route"] or each["reason"] == "no_socket" for each in steps)
    return is_routed and not any(each["event"] == "drop" and each["rule"] for each in steps)


def _specified(root: Finding | None, effect: str) -> Finding | None:
    """Replace the general consequence in a cause with the specific one."""
    return root and with_effect(causing(root, effect), effect)
