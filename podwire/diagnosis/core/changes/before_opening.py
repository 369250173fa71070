"""Looks for a change to undo before a remedy opens a firewall or a policy.

A filter that has always been closed starts to drop traffic when a change sends that traffic
somewhere else: a new targetPort leads to a port that no policy admits, and a node port that
kube-proxy no longer forwards ends in the node's INPUT chain.  Opening the filter would admit
traffic to a port that should not get it, so the undo of that change is the better remedy.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.diagnosis.core import reasons
from podwire.diagnosis.core.datapath.loss import losses_of
from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import by_undoing, caused_by
from podwire.diagnosis.core.model.finding import FindingKind, as_clause, remedy_in
from podwire.diagnosis.core.policies.changes import connects
from podwire.diagnosis.core.policies.drops import dropped_flow
from podwire.diagnosis.core.services.addresses import frontend_of
from podwire.diagnosis.core.services.sockets import serves, target_port
from podwire.diagnosis.core.views.objects import subject

if TYPE_CHECKING:
    from podwire.agents.networkpolicy.core.flows import Flow
    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding


def undoes_a_change(finding: Finding) -> bool:
    """Return whether a remedy takes back a change of the journal, or a part of one."""
    remedy = remedy_in(finding)
    return remedy.purpose == "undo" or any(remedy.runs(change.undo) for change in finding.changes)


def undo_instead(finding: Finding, attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the change that has led an attempt into the filter that a finding would open."""
    if finding.kind == FindingKind.FIREWALL_DROP and _is_dropped_untranslated(attempt, evidence):
        decision = reasons.explain(attempt, evidence, finding)
        if decision and decision.kind == FindingKind.NO_SERVICE_RULE and undoes_a_change(decision):
            return decision
    if remedy_in(finding).purpose == "admission":
        for exchange in attempt.exchanges:
            if exchange.purpose != "lookup" and (flow := dropped_flow(exchange, evidence)):
                return _changed_target_port(finding, exchange, flow, evidence)
    return None


def _is_dropped_untranslated(attempt: Attempt, evidence: Evidence) -> bool:
    """Return whether a request for a Service ends in INPUT, which forwarded packets do not pass."""
    loss = next(losses_of(attempt, evidence), None)
    if loss is None or loss.rule is None or not loss.is_untranslated:
        return False
    rules = filter(None, (step["rule"] for step in loss.steps_at(loss.place)))
    return any(rule["chain"].upper() == "INPUT" for rule in rules)


def _changed_target_port(
    finding: Finding, exchange: Exchange, flow: Flow, evidence: Evidence
) -> Finding | None:
    """Return the edit of a Service without which a flow goes to an admitted port with a server."""
    frontend = frontend_of(exchange, evidence)
    pod = evidence.pods_by_address.get(flow.destination.ip)
    if frontend is None or pod is None:
        return None

    def is_admitted(trial: Evidence) -> bool:
        former = frontend_of(exchange, trial)
        if former is None or not serves(pod, former.port, evidence):
            return False
        port = int(target_port(pod, former.port))
        moved = flow._replace(destination=flow.destination._replace(port=port))
        return port != target_port(pod, frontend.port) and connects(moved, evidence)

    service = subject("Service", frontend.service)
    undo = search(evidence).about(service).since_creation(service).repair(is_admitted)
    if undo is None:
        return None
    remedy = by_undoing(undo, "If that was not intended, undo that change")
    changed = caused_by(undo, finding, f"the packet is dropped: {as_clause(finding.cause)}")
    return replace(changed, remedy=remedy)
