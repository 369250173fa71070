"""The last rule of ``diagnose``: every stuck pod that no finding covers gets a note.

The checks report only what they recognize, and excuse what a healthy cluster can have too, such as
a probe that fails during a start.  This rule does not judge.  A pod is *stuck* if it has been
unready, or overdue for deletion, for ``STUCK_AFTER_S``, and its note states what is known about it.

The rule gets the findings that a user is shown, so it runs after every filter.
"""

from __future__ import annotations

import re
from collections import defaultdict
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.diagnosis.core.dns.server import check_server, dns_service
from podwire.diagnosis.core.model.finding import Finding, FindingKind
from podwire.diagnosis.core.services.containers import unpassed_probe
from podwire.diagnosis.core.services.deletions import is_deletion_overdue
from podwire.diagnosis.core.services.pods import (
    TRANSIENT,
    is_ready,
    last_progress,
    why_not_ready,
)
from podwire.diagnosis.core.services.progress import STUCK_AFTER_S
from podwire.diagnosis.core.views.objects import (
    condition,
    kubectl,
    label,
    label_of,
    listed,
    punctuated,
    selected_pods,
    subject,
    warning_since,
)
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import counted, quoted
from podwire.emulator.kube.apimachinery.objects import dig, is_true, items
from podwire.emulator.kube.client.meta import created_at, is_deleting, parse_time

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Subject

NOTE_KINDS: Final = (FindingKind.POD_UNREADY, FindingKind.POD_DELETION_OVERDUE)
# A pod's label in a sentence.  Effects are only sentences, so no field has their pods.
_NAMED_POD: Final = re.compile(r"\b[Pp]od ([a-z0-9](?:[a-z0-9./-]*[a-z0-9])?)")
# What differs between pods that are stuck for the same reason: IP addresses and IDs.
_INCIDENTAL: Final = re.compile(r"\d+(\.\d+){3}|\[[0-9a-f:]+\]|[0-9a-f-]{32,}")


def stuck_pod_notes(findings: Sequence[Finding], evidence: Evidence) -> list[Finding]:
    """Return one note for each stuck pod whose state the findings and notes do not report."""
    if evidence.api_error:
        return []
    pods = [pod for pod in evidence.all("Pod") if _is_stuck(pod, evidence)]
    if not pods:
        return []
    coverage = _Coverage(findings, evidence)
    notes = []
    for pod in pods:
        state = why_not_ready(pod, evidence)
        assert state is not None
        if not coverage.includes(state):
            notes.append(punctuated(_note(pod, state, evidence)))
    return notes


def grouped(notes: Sequence[Finding]) -> list[Finding]:
    """Merge the notes of ``stuck_pod_notes`` that have the same reason, for display."""
    groups: dict[str, list[Finding]] = defaultdict(list)
    for note in notes:
        reason = note.cause.removeprefix(f"Pod {label_of(note.subject)} ")
        groups[_INCIDENTAL.sub("", reason)].append(note)
    merged = []
    for first, *others in groups.values():
        cause = first.cause
        if others:
            names = listed(label_of(note.subject) for note in others)
            cause += f" The same applies to {counted(len(others), 'other pod')}: {names}."
        merged.append(replace(first, cause=cause))
    return merged


def _is_stuck(pod: Object, evidence: Evidence) -> bool:
    if is_deleting(pod):
        return is_deletion_overdue(pod, evidence)
    if is_ready(pod) or is_finished(pod):
        return False
    # A pod has no such condition until a kubelet has seen it.
    unready_at = parse_time(condition(pod, "Ready").get("lastTransitionTime")) or created_at(pod)
    return 0 < unready_at <= evidence.now - STUCK_AFTER_S


class _Coverage:
    """The states of pods that a list of findings reports."""

    def __init__(self, findings: Sequence[Finding], evidence: Evidence) -> None:
        # By a pod's label: the kinds of the findings that name it, with those that they replace.
        self._kinds: dict[str, set[FindingKind]] = defaultdict(set)
        # The labels of the pods that a finding other than a note reports.
        self._in_problems: set[str] = set()
        for finding in findings:
            if finding.kind == FindingKind.FAILING_CALL:
                continue  # it is about a call, whatever state its two ends are in
            labels = set(_NAMED_POD.findall(" ".join((finding.cause, *finding.effects))))
            if finding.subject.kind == "Pod":
                labels.add(label_of(finding.subject))
            for each in labels:
                self._kinds[each].update((finding.kind, *finding.replaced_kinds))
            if not finding.is_note:
                self._in_problems |= labels
        self._in_problems.update(map(label_of, _reported_dns_pods(findings, evidence)))

    def includes(self, state: Finding) -> bool:
        """Return whether a result of ``why_not_ready`` is reported.

        The checks omit a transient state, so a finding that only names such a pod has another
        topic, such as its resolver.  Any other state is reported, if only by its root cause.
        """
        pod = label_of(state.subject)
        if state.kind in self._kinds[pod]:
            return True
        # A pod that keeps restarting is starting for part of the time.
        is_restarting = (
            state.kind == FindingKind.POD_STARTING and FindingKind.FLAPPING in self._kinds[pod]
        )
        return pod in self._in_problems and (is_restarting or state.kind not in TRANSIENT)


def _reported_dns_pods(findings: Sequence[Finding], evidence: Evidence) -> list[Subject]:
    """Return the DNS pods if their problem is reported; one finding stands for all replicas."""
    service = dns_service(evidence)
    pods = selected_pods(service, evidence) if service else []
    if all(map(is_ready, pods)):
        return []
    reported = {kind for finding in findings for kind in (finding.kind, *finding.replaced_kinds)}
    if any(problem.kind not in reported for problem in check_server(evidence)):
        return []
    return [subject("Pod", pod) for pod in pods]


def _note(pod: Object, state: Finding, evidence: Evidence) -> Finding:
    """Turn the state of a stuck pod into a note."""
    if state.kind == FindingKind.POD_TERMINATING:
        return replace(state, kind=FindingKind.POD_DELETION_OVERDUE, is_note=True)
    reason = "it" + state.cause.removeprefix(f"Pod {label(pod)}")
    reason = reason.removeprefix("it is not ready: ")
    remedy = state.remedy
    if state.kind in TRANSIENT:
        reason = _reason_for_waiting(pod, reason, evidence)
        remedy = Remedy("See its state and events", kubectl("describe", pod, "pod"))
    cause = f"Pod {label(pod)} has been unready for over {STUCK_AFTER_S:.0f} s: {reason}"
    kind = FindingKind.POD_UNREADY
    return Finding(kind, state.depth, cause, remedy, state.subject, node=state.node, is_note=True)


def _reason_for_waiting(pod: Object, described: str, evidence: Evidence) -> str:
    """Return a pod's unpassed probe, or else its ``described`` state and its last warning."""
    if probe := unpassed_probe(pod, evidence):
        return probe
    reason = _stage(pod) if described.startswith("it is still starting") else described
    # Events outlive their cause, so those before the pod's last step do not count.
    if warning := warning_since(pod, evidence, last_progress(pod)):
        return f"{reason} (last warning: {quoted(warning)})"
    return reason


def _stage(pod: Object) -> str:
    """Return the first step of its start that a pod has not completed."""
    node = pod["spec"].get("nodeName")
    if not node:
        scheduler = pod["spec"].get("schedulerName", "default-scheduler")
        return f"the scheduler {scheduler} has not assigned it to a node"
    if not items(pod, "status", "containerStatuses"):
        return f"the kubelet of {node} has not reported its containers"
    if not dig(pod, "status", "podIP") and not is_true(pod, "PodReadyToStartContainers"):
        return f"the kubelet of {node} has not finished setting up its volumes and network sandbox"
    return "its containers are not ready"
