"""Leaves out the causes that only the test's cleanup created (pure)."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.container_watch import OUTSIDE_PROGRAM
from podwire.diagnosis.core import causes
from podwire.diagnosis.core.model.finding import FindingKind, Subject
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.client.meta import key_of

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.testing.report.observation import Observation


_OF_SELECTORS: Final = (FindingKind.SELECTOR_MISMATCH, FindingKind.SELECTOR_NAMESPACE)
# The findings about policies that depend on which pods exist.
_OF_POLICIES: Final = (
    FindingKind.POLICY_SELECTS_NO_POD,
    FindingKind.POLICY_DNS,
    FindingKind.POLICY_DENY,
    FindingKind.POLICY_PORT,
    FindingKind.POLICY_FAMILY,
)


def lasting_findings(seen: Observation) -> list[Finding]:
    """Return the findings, except those that did not apply while deleted pods still existed.

    For policies, every pod counts.  Otherwise only served pods do: a test may have failed because
    it deleted the last pod of a Service.
    """
    existing = seen.evidence.all("Pod")
    versions = (each.object for each in seen.changes.get("Pod", ()))
    deleted = {key_of(pod): pod for pod in versions if not pod["metadata"].get("deletionTimestamp")}
    for pod in existing:
        deleted.pop(key_of(pod), None)
    if not deleted or not seen.findings:
        return seen.findings

    def diagnose(pods: list[Object]) -> set[tuple[FindingKind, Subject]]:
        objects = {**seen.evidence.objects, "Pod": [*existing, *pods]}
        found = causes.diagnose(replace(seen.evidence, objects=objects))
        return {(each.kind, each.subject) for each in found}

    pods, now = [*deleted.values()], diagnose([])
    served = [each for each in pods if dig(each, "metadata", "annotations", OUTSIDE_PROGRAM)]
    false: set[tuple[FindingKind, Subject]] = set()
    false |= {(kind, about) for kind, about in now - diagnose(pods) if kind in _OF_POLICIES}
    false |= {(kind, about) for kind, about in now - diagnose(served) if kind in _OF_SELECTORS}
    return [each for each in seen.findings if false.isdisjoint(_faults_of(each))]


def _faults_of(finding: Finding) -> set[tuple[FindingKind, Subject]]:
    """Return the kind and subject of a finding, or for a failing call those of its cause."""
    is_call = finding.kind == FindingKind.FAILING_CALL
    kinds = finding.replaced_kinds if is_call else (finding.kind,)
    return {(kind, finding.subject) for kind in kinds}
