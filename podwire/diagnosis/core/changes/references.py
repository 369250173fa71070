"""Finds the change that has broken a reference of an Ingress or an HTTPRoute.

From the state alone, a route that a Gateway does not admit looks the same whether its namespace
has just lost a label, or was never meant to have it.  So the references are resolved again without
each change that is newer than the object.  If none helps, the reference has never worked.

An undo is not offered if it has a side effect: if it breaks another reference, or makes a reference
work whose object is newer than the change.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.journal.search import after, search
from podwire.diagnosis.core.journal.undoing import by_undoing, command_line
from podwire.diagnosis.core.model.finding import FindingKind, remedy_in
from podwire.diagnosis.core.servers.alternatives import ROUTING_KINDS
from podwire.diagnosis.core.services.gateways import gateway_snapshot
from podwire.diagnosis.core.services.ingress_backends import missing_backend
from podwire.diagnosis.core.views.objects import subject
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.changes.commands import needs_new_object
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP
from podwire.emulator.kube.client.meta import created_at
from podwire.emulator.kube.gateway.reasons import route_faults
from podwire.emulator.userland.ingress.core.routes import routes_of

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding, Subject
    from podwire.emulator.kube.changes.undo import Undo

# An undo is checked for its effect on this many Ingresses, and as many routes.
MAX_OTHERS: Final = 64
_ROUTE: Final = f"HTTPRoute.{GATEWAY_GROUP}"
# The kinds of findings and of their subjects.
_OF_REFERENCES: Final = (
    (FindingKind.INGRESS_BACKEND, "Ingress"),
    (FindingKind.GATEWAY_CONDITION, _ROUTE),
)


def breaking_change(finding: Finding, evidence: Evidence) -> Undo | None:
    """Return the newest undo that resolves the reference of a finding, and breaks no other."""
    about = finding.subject
    if (finding.kind, about.kind) not in _OF_REFERENCES:
        return None
    today = _faults(about, evidence)
    if finding.problem not in today:
        return None
    suspects = search(evidence).since_creation(about).without_creations()
    others = today - {finding.problem}
    return suspects.of_kinds("Service", *ROUTING_KINDS).repair(
        lambda trial: _faults(about, trial) <= others
    )


def with_breaking_change(finding: Finding, undo: Undo, evidence: Evidence) -> Finding:
    """Return a finding whose cause names a change, and whose remedy undoes it if that is safe."""
    finding = replace(finding, cause=f"{finding.problem}; this follows a change: {undo.clause}.")
    remedy = remedy_in(finding)
    # A mistake in the object itself is better corrected, which keeps the purpose of its edit.
    is_corrected = _is_about(undo, finding.subject) and remedy.purpose != "opening"
    if is_corrected or remedy.runs(command_line(undo)) or _has_side_effects(undo, evidence):
        return finding
    action = "undo that change" if undo.current else f"create the {undo.key.kind} again"
    return replace(finding, remedy=by_undoing(undo, f"If that was not intended, {action}"))


def _faults(about: Subject, evidence: Evidence) -> set[str]:
    """Return the problem of each reference of an Ingress or a route that does not resolve."""
    obj = evidence.get(*about)
    if obj is None:
        return set()
    if about.kind == "Ingress":
        findings = (missing_backend(route, evidence) for route in routes_of(obj))
        return {finding.problem for finding in findings if finding}
    if not items(obj, "spec", "parentRefs"):
        return {"it has no parentRefs"}
    reasons = route_faults(evidence.derived(gateway_snapshot), obj)
    return {reason.cause.removesuffix(".") for reason in reasons}


def _is_about(undo: Undo, about: Subject) -> bool:
    return undo.key[1:] == (about.kind.partition(".")[0], about.namespace, about.name)


def _has_side_effects(undo: Undo, evidence: Evidence) -> bool:
    """Return whether an undo breaks another reference, or resolves one that has never worked."""
    if undo.current and undo.result and needs_new_object(undo.current, undo.result):
        return True
    trial = after(undo, evidence)
    for kind in ("Ingress", _ROUTE):
        for obj in evidence.all(kind)[:MAX_OTHERS]:
            about = subject(kind, obj)
            today, afterwards = _faults(about, evidence), _faults(about, trial)
            is_newer = created_at(obj) > undo.change["time"]
            if len(afterwards) > len(today) or (is_newer and len(afterwards) < len(today)):
                return True
    return False
