"""Names the change behind a finding about a Service or a pod, and makes its undo the remedy.

From the state alone, a Service that selects no pod has a wrong selector.  The journal may show
that the pods lost their label instead, or that their Deployment was deleted.  A change that
repairs in a trial is not blamed if a newer one may have broken the server: it might repair the
symptom by removing something that worked.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.changes import servers, service_trials
from podwire.diagnosis.core.changes.relevance import (
    touches,
)
from podwire.diagnosis.core.journal.search import Search, search
from podwire.diagnosis.core.journal.undoing import command_line, continued
from podwire.diagnosis.core.model.finding import Depth, FindingKind, remedy_in
from podwire.diagnosis.core.views.objects import label, listed
from podwire.diagnosis.core.views.selectors import WORKLOADS
from podwire.emulator.base.commands import Command
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.changes.commands import needs_new_object

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.changes.scope import Scope
    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.kube.changes.undo import Undo

# The findings that ``service_trials`` can decide.
_OF_SERVICES: Final = frozenset(
    (
        FindingKind.NO_SELECTOR,
        FindingKind.SELECTOR_MISMATCH,
        FindingKind.SELECTOR_NAMESPACE,
        FindingKind.ENDPOINTS_NOT_READY,
        FindingKind.ENDPOINTS_PORT_NAME,
        FindingKind.ENDPOINT_ADDRESS,
        FindingKind.ENDPOINT_CLOSED,
        FindingKind.TARGET_PORT,
        FindingKind.TARGET_PORT_NAME,
        FindingKind.SERVICE_PORT,
        FindingKind.SERVICE_PROTOCOL,
        FindingKind.NODE_PORT,
        FindingKind.NO_LISTENER,
        FindingKind.UNUSED_ADDRESS,
        FindingKind.SCALED_TO_ZERO,
    )
)


def blamed(finding: Finding, attempt: Attempt | None, scope: Scope, evidence: Evidence) -> Finding:
    """Return a finding with the change that has caused it, if the journal has one."""
    if finding.depth < Depth.WORKLOAD or finding.is_note:
        return finding
    deciding = attempt and (attempt.backend or attempt)
    suspects = _suspects(finding, scope, evidence)

    def pods_of(undo: Undo) -> list[Object]:
        return servers.affected_pods(undo, finding, scope, evidence)

    repair = _repair(finding, suspects, deciding, scope)
    of_servers = suspects.until(lambda undo: undo is repair).where(pods_of)
    certain = of_servers.first(
        lambda undo: servers.is_certain(undo, finding, pods_of(undo), evidence)
    )
    if certain:
        return with_undo(finding, certain, pods_of(certain))
    if suspect := of_servers.first():
        return with_suspect(finding, suspect.clause)
    return with_undo(finding, repair) if repair else finding


def _suspects(finding: Finding, scope: Scope, evidence: Evidence) -> Search:
    """Return the changes that touch a failure, and are newer than one that its explainer found."""
    suspects = search(evidence)
    if finding.subject.kind in ("Service", *WORKLOADS):
        suspects = suspects.since_creation(finding.subject)
    suspects = suspects.without_creations().where(
        lambda undo: touches(undo.change, scope, evidence)
    )
    return suspects.until(lambda undo: remedy_in(finding).runs(command_line(undo)))


def _repair(
    finding: Finding, suspects: Search, attempt: Attempt | None, scope: Scope
) -> Undo | None:
    """Return the undo after which the Services of a failure would work, if they fail today."""
    if finding.kind == FindingKind.POD_TERMINATING:
        # A rollout terminates pods too, and is no fault.
        suspects = suspects.deletions()
    elif finding.kind not in _OF_SERVICES:
        return None
    works = partial(service_trials.leads_to_servers, attempt, scope, suspects.evidence)
    return None if works(suspects.evidence) else suspects.repair(works)


def with_undo(finding: Finding, undo: Undo, pods: Sequence[Object] = ()) -> Finding:
    """Return a finding that blames a change; its remedy also restarts ``pods`` if they need it."""
    finding = continued(finding, f"this follows a change: {undo.clause}")
    if undo.current and undo.result and needs_new_object(undo.current, undo.result):
        # Other clients may already use today's object, such as a Service's new address.
        return finding
    advice, more = _advice(undo), servers.restarts(undo, pods)
    if running := servers.without_restart(undo, pods):
        advice += f", and then restart the server in {listed(map(label, running))} yourself"
    remedy = Remedy(advice, command_line(undo), *map(Command.of, more), purpose="undo")
    return replace(finding, remedy=remedy)


def _advice(undo: Undo) -> str:
    """Return the remedy's sentence; it has the old value if that is a single number."""
    if len(undo.differences) == 1:
        part = undo.differences[0]
        if type(part.before) is int and isinstance(part.path[-1], str):
            return f"Set {part.path[-1]} to {part.before} again"
    return "Undo that change"


def with_suspect(finding: Finding, clause: str) -> Finding:
    """Return a finding whose cause also names a change that may be responsible."""
    return continued(finding, f"the newest change on its path may be the reason: {clause}")
