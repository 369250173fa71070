"""Relates a pod that does not run or listen to the change of what it is made from.

A change of a field that can cause the failure is a suspect; ``proofs`` decides if it is the cause.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.changes.scope import sources_of
from podwire.diagnosis.core.journal.undoing import changed_subject
from podwire.diagnosis.core.model.finding import FindingKind
from podwire.diagnosis.core.services.pods import is_ready
from podwire.diagnosis.core.views.pod_sources import workload_of
from podwire.diagnosis.core.views.selectors import WORKLOADS
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.changes.commands import needs_new_object
from podwire.emulator.kube.changes.undo import differences_of
from podwire.emulator.kube.client.meta import labels_of, parse_time

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.changes.scope import Scope
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding, Subject
    from podwire.emulator.kube.changes.undo import Undo

# The reasons of the events of a pod that cannot run, and how long its kubelet may be silent.
_FAILURES: Final = ("BackOff", "Failed", "FailedMount", "FailedScheduling")
_BACKOFF_S: Final = 30
_PROGRAM: Final = ("image", "command", "args", "env", "envFrom", "volumeMounts", "volumes", "data")
_PROBES: Final = ("readinessProbe", "livenessProbe", "startupProbe", "ports")
_PLACEMENT: Final = (
    *("nodeSelector", "nodeName", "affinity", "tolerations", "resources", "hostPort"),
    *("topologySpreadConstraints", "taints", "unschedulable", "labels"),
)
# By the kind of a finding: the fields that can cause it.  A deletion can cause all of them.
_FIELDS: Final = {
    FindingKind.POD_IMAGE: ("image", "imagePullPolicy"),
    FindingKind.STAND_IN: ("image",),
    FindingKind.POD_CRASH: (*_PROGRAM, "resources", "securityContext", "initContainers"),
    FindingKind.POD_STUCK: (*_PROGRAM, "initContainers"),
    FindingKind.POD_PROBE: (*_PROGRAM, *_PROBES),
    FindingKind.POD_PROBE_FAMILY: (*_PROGRAM, *_PROBES),
    FindingKind.POD_GATE: ("readinessGates",),
    FindingKind.POD_CONFIGURATION: (*_PROGRAM, "securityContext"),
    FindingKind.POD_VOLUME: ("volumes", "data"),
    FindingKind.POD_UNSCHEDULABLE: _PLACEMENT,
    FindingKind.POD_NODE_MISSING: ("nodeName",),
    FindingKind.NO_LISTENER: _PROGRAM,
    FindingKind.LISTENER_ADDRESS: _PROGRAM,
    FindingKind.LISTENER_FAMILY: _PROGRAM,
    FindingKind.TARGET_PORT: _PROGRAM,
    FindingKind.ENDPOINT_CLOSED: _PROGRAM,
    FindingKind.TARGET_PORT_NAME: ("ports",),
}


def affected_pods(undo: Undo, finding: Finding, scope: Scope, evidence: Evidence) -> list[Object]:
    """Return the failing pods that a change can have given this kind of finding."""
    fields = _FIELDS.get(finding.kind)
    if fields is None:
        return []
    before, after = undo.change["before"], undo.change["after"]
    if before and after and needs_new_object(before, after):
        return []  # the earlier object may have had only the name in common
    # Without a trial, it is unknown which of several such fields is wrong.
    suspects = [part for part in differences_of(undo.change) if set(fields) & set(part.path)]
    if after and (not suspects or any(part not in undo.differences for part in suspects)):
        return []
    changed = changed_subject(undo)
    pods = [pod for pod in scope.pods if _is_subject(pod, finding, scope)]
    if changed.kind == "Node":
        return pods if finding.kind == FindingKind.POD_UNSCHEDULABLE else []
    pods = [pod for pod in pods if changed in sources_of(pod)]
    return [pod for pod in pods if not _was_failing(workload_of(pod), undo, evidence)]


def _was_failing(workload: Subject, undo: Undo, evidence: Evidence) -> bool:
    """Return whether a workload's pods failed just before a change, which then was a repair."""
    changed_at = int(undo.change["time"])
    for event in evidence.all("Event"):
        about = event["involvedObject"]
        is_of_workload = f"{about.get('name')}-".startswith(f"{workload.name}-")
        if not is_of_workload or about.get("namespace") != workload.namespace:
            continue
        first, last = (parse_time(event.get(key)) for key in ("firstTimestamp", "lastTimestamp"))
        if event.get("reason") in _FAILURES and first < changed_at < last + _BACKOFF_S:
            return True
    return False


def _is_subject(pod: Object, finding: Finding, scope: Scope) -> bool:
    """Return whether a finding is about a pod, or about a Service that selects it."""
    if finding.subject.kind != "Service":
        return finding.subject in sources_of(pod)
    selectors = (service["spec"].get("selector") for service in scope.services)
    return any(service_selects(selector, labels_of(pod)) for selector in selectors)


def is_certain(undo: Undo, finding: Finding, pods: Sequence[Object], evidence: Evidence) -> bool:
    """Return whether the failure of a pod shows a change."""
    from podwire.diagnosis.core.changes.proofs import shows

    return any(shows(undo, finding, pod, evidence) for pod in pods)


def restarts(undo: Undo, pods: Sequence[Object]) -> list[list[str]]:
    """Return the commands after which the pods of workloads have what an undo has restored."""
    if undo.current is None or undo.key.kind == "Node":
        return []
    commands = []
    for workload in sorted(set(map(workload_of, pods))):
        kind, name, namespace = workload
        kubectl = ["kubectl"] if namespace == "default" else ["kubectl", "-n", namespace]
        if kind in WORKLOADS and undo.key.kind in ("ConfigMap", "Secret"):
            commands.append([*kubectl, "rollout", "restart", f"{kind.lower()}/{name}"])
        # A StatefulSet's rollout waits forever for a pod that does not become ready.
        stuck = [name_of(pod) for pod in pods if workload_of(pod) == workload and not is_ready(pod)]
        if kind == "StatefulSet" and stuck:
            commands.append([*kubectl, "delete", "pod", *stuck, "--ignore-not-found"])
    return commands


def without_restart(undo: Undo, pods: Sequence[Object]) -> list[Object]:
    """Return the running pods that no workload would restart with a restored ConfigMap."""
    if undo.key.kind != "ConfigMap" or undo.current is None:
        return []
    return [pod for pod in pods if workload_of(pod).kind not in WORKLOADS and is_ready(pod)]
