"""Rewords the finding about a pod that fails because of another fault.

A poll sees only the pod's symptom, whose remedy would be to correct the pod.  The cause is known
once a round of ``map/outcomes.py`` has followed the pod's calls.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.diagnosis.core.calls.dependencies import failing_pod
from podwire.diagnosis.core.calls.necessity import calls_of_probes, is_needed
from podwire.diagnosis.core.model.finding import as_clause
from podwire.diagnosis.core.services.activity import failed_calls
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.remedy import Remedy
from podwire.map.core.keys import finding_identity

if TYPE_CHECKING:
    from podwire.diagnosis.core.calls.dependencies import Explanation
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding


def pointing_to_cause(
    symptom: Finding, explanation: Explanation | None, evidence: Evidence
) -> Finding:
    """Return a finding with the same identity, and without advice if it is only an effect.

    ``explanation`` is None if no round has examined the finding yet.
    """
    pod = failing_pod(symptom, evidence)
    calls = failed_calls(pod, evidence) if pod else []
    if pod is None or not calls:
        return symptom
    if explanation is None:
        needs_call = any(is_needed(call, pod, evidence) for call in calls)
        if not needs_call and not calls_of_probes(pod, evidence):
            return symptom
        remedy = Remedy("Find out why its calls fail", suggest("diagnose"))
        return replace(symptom, remedy=remedy, diff=())
    root, effects = explanation
    if finding_identity(root) == finding_identity(symptom):
        diff = symptom.diff if root.remedy == symptom.remedy else ()
        return replace(symptom, cause=root.cause, remedy=root.remedy, diff=diff)
    return replace(symptom, cause=f"{effects[-1]}: {as_clause(root.problem)}.", remedy="", diff=())
