"""Leaves out the causes that only the test's cleanup created (pure)."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core import causes
from podwire.diagnosis.core.model.finding import FindingKind, Subject
from podwire.emulator.host.control.program_annotations import OUTSIDE_PROGRAM
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.client.meta import key_of, labels_of, uid_of

if TYPE_CHECKING:
    from collections.abc import Container

    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.testing.report.observation import Observation

type Fault = tuple[FindingKind, Subject]

_OF_SELECTORS: Final = (FindingKind.SELECTOR_MISMATCH, FindingKind.SELECTOR_NAMESPACE)
_OF_LISTENERS: Final = (
    FindingKind.NO_LISTENER,
    FindingKind.TARGET_PORT,
    FindingKind.ENDPOINT_CLOSED,
)
# The findings about policies that depend on which pods exist.
_OF_POLICIES: Final = (
    FindingKind.POLICY_SELECTS_NO_POD,
    FindingKind.POLICY_DNS,
    FindingKind.POLICY_DENY,
    FindingKind.POLICY_PORT,
    FindingKind.POLICY_FAMILY,
)


def lasting_findings(seen: Observation, ended: Container[str]) -> list[Finding]:
    """Return the findings, except those that the ends of the test's blocks have caused.

    ``ended`` has the UIDs of the pods whose programs these blocks have stopped.
    """
    false = _caused_by_deletions(seen) | _caused_by_stopped_programs(seen, ended)
    return [each for each in seen.findings if false.isdisjoint(_faults_of(each))]


def _diagnose(seen: Observation, pods: list[Object]) -> set[Fault]:
    objects = {**seen.evidence.objects, "Pod": pods}
    found = causes.diagnose(replace(seen.evidence, objects=objects))
    return {(each.kind, each.subject) for each in found}


def _caused_by_stopped_programs(seen: Observation, ended: Container[str]) -> set[Fault]:
    """The user's own pods outlive the block whose program has replaced their image."""
    existing = seen.evidence.all("Pod")
    others = [pod for pod in existing if uid_of(pod) not in ended]
    if len(others) == len(existing) or not seen.findings:
        return set()
    false = _diagnose(seen, [*existing]) - _diagnose(seen, others)
    # These findings come from probes, which cannot be repeated without the pods.
    stopped = [pod for pod in existing if uid_of(pod) in ended]
    for service in seen.evidence.all("Service"):
        subject = Subject("Service", name_of(service), namespace_of(service))
        neighbors = (pod for pod in stopped if namespace_of(pod) == subject.namespace)
        if any(
            service_selects(service["spec"].get("selector"), labels_of(pod)) for pod in neighbors
        ):
            false |= {(kind, subject) for kind in _OF_LISTENERS}
    return false


def _caused_by_deletions(seen: Observation) -> set[Fault]:
    """Return the faults that did not apply while deleted pods still existed.

    For policies, every pod counts.  Otherwise only served pods do: a test may have failed because
    it deleted the last pod of a Service.
    """
    existing = seen.evidence.all("Pod")
    versions = (each.object for each in seen.changes.get("Pod", ()))
    deleted = {key_of(pod): pod for pod in versions if not pod["metadata"].get("deletionTimestamp")}
    for pod in existing:
        deleted.pop(key_of(pod), None)
    if not deleted or not seen.findings:
        return set()

    def diagnose(pods: list[Object]) -> set[Fault]:
        return _diagnose(seen, [*existing, *pods])

    pods, now = [*deleted.values()], diagnose([])
    served = [each for each in pods if dig(each, "metadata", "annotations", OUTSIDE_PROGRAM)]
    false: set[Fault] = {
        (kind, about) for kind, about in now - diagnose(pods) if kind in _OF_POLICIES
    }
    false |= {(kind, about) for kind, about in now - diagnose(served) if kind in _OF_SELECTORS}
    return false


def _faults_of(finding: Finding) -> set[Fault]:
    """Return the kind and subject of a finding, or for a failing call those of its cause."""
    is_call = finding.kind == FindingKind.FAILING_CALL
    kinds = finding.replaced_kinds if is_call else (finding.kind,)
    return {(kind, finding.subject) for kind in kinds}
