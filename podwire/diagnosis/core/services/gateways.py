"""Turns the reasons for which Gateways and their routes fail into findings.

``kube/gateway`` evaluates the objects of Gateway API, and describes each problem as a ``Reason``.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import by_undoing
from podwire.diagnosis.core.model.finding import Depth, FindingKind, reworded
from podwire.diagnosis.core.reasons import finding_of
from podwire.diagnosis.core.services.endpoints import why_no_endpoints
from podwire.diagnosis.core.views.objects import punctuated
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.gateway.attachment import parent_key
from podwire.emulator.kube.gateway.references import GatewaySnapshot
from podwire.emulator.kube.gateway.reports import reported

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.host.control.reasons import Reason
    from podwire.emulator.kube.client.resource import Resource


def gateway_snapshot(evidence: Evidence) -> GatewaySnapshot:
    """Return the objects that decide how Gateways route; call it through ``Evidence.derived``."""

    def list_objects(resource: Resource) -> Sequence[Object]:
        # The evidence has built-in resources by their kind, and custom ones with their group.
        return evidence.all(resource.kind) or evidence.all(f"{resource.kind}.{resource.group}")

    return GatewaySnapshot(list_objects)


def gateway_finding(reason: Reason, evidence: Evidence) -> Finding:
    """Return the finding for a reason; if a Service has no endpoints, return the cause of that."""
    finding = replace(finding_of(node="", reason=reason), depth=Depth.SERVICE)
    if finding.subject.kind == "Service" and (service := evidence.get(*finding.subject)):
        finding = why_no_endpoints(service, evidence) or finding
    if finding.kind == FindingKind.GATEWAY_UNCLAIMED:
        finding = _with_deleted_parent(finding, evidence)
    return punctuated(finding)


def _with_deleted_parent(finding: Finding, evidence: Evidence) -> Finding:
    """Return the finding about a route with the deletion of its Gateway, if there is one."""
    route = evidence.get(*finding.subject)
    if route is None:
        return finding
    parents = {parent_key(reference, route) for reference in items(route, "spec", "parentRefs")}
    deleted = (
        search(evidence).deletions().of_kinds("Gateway").where(lambda each: each.key[2:] in parents)
    )
    undo = deleted.first(lambda each: f"Gateway {'/'.join(each.key[2:])}," in finding.cause)
    if undo is None:
        return finding
    cause = f"{finding.problem}, because {undo.clause}"
    remedy = by_undoing(undo, f"Create the deleted Gateway {undo.key.name} again")
    return reworded(finding, cause, remedy=remedy)


def check_gateways(evidence: Evidence) -> list[Finding]:
    """Return each Gateway, listener and route that has a false condition or no controller."""
    reasons = reported(evidence.objects, evidence.derived(gateway_snapshot))
    return [gateway_finding(reason, evidence) for reason in reasons]
