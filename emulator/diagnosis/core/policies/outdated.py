"""Explains why a node's rules drop a packet that the policies allow."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents import networks
from podwire.emulator.diagnosis.core.explainers.proxies import is_dropped_by, specified
from podwire.emulator.diagnosis.core.finding import FindingKind
from podwire.emulator.diagnosis.core.policies.drops import dropped_flow, is_allowed
from podwire.emulator.diagnosis.core.reach import obstacles
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding


def explain_outdated_policy(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Name the policy controller that is down, or whose rules were removed."""
    daemon = networks.find(evidence.network).policy_unit if evidence.network else ""
    for exchange in (x for x in attempt.exchanges if daemon and x.failed and x.purpose != "lookup"):
        node = next((x["node"] for x in exchange.steps if is_dropped_by(x, RuleOwner.DAEMON)), "")
        flow = dropped_flow(exchange, evidence)
        for each in (
            obstacles(evidence) if node and (not flow or is_allowed(flow, evidence)) else ()
        ):
            is_cause = each.daemon == daemon or each.finding.kind == FindingKind.RULES_MISMATCH
            if is_cause and node in each.nodes:
                return specified(each.finding, f"{node} drops packets that the policies allow")
    return None
