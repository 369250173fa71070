"""Relates a pod to its workload, and to the journal's changes of either."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.finding import Subject
from podwire.diagnosis.core.views.selectors import WORKLOADS, pod_labels, pod_template
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.changes.merge import merged
from podwire.emulator.kube.changes.records import ObjectKey
from podwire.emulator.kube.client.meta import controller_of, labels_of

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Object
    from podwire.emulator.kube.changes.undo import Undo

REVISION_LABELS: Final = ("pod-template-hash", "controller-revision-hash")


def workload_of(pod: Object) -> Subject:
    """Return the workload that has created a pod, or the pod itself."""
    owner, namespace = controller_of(pod), namespace_of(pod)
    if owner is None:
        return Subject("Pod", name_of(pod), namespace)
    if owner["kind"] == "ReplicaSet" and revision_of(pod):
        # A Deployment's name is followed by a hash, which old versions encode unlike the label.
        return Subject("Deployment", owner["name"].rpartition("-")[0], namespace)
    return Subject(owner["kind"], owner["name"], namespace)


def revision_of(pod: Object) -> str:
    """Return the hash of the template from which a pod was created, or ""."""
    labels = labels_of(pod)
    return next((labels[key] for key in REVISION_LABELS if key in labels), "")


def is_source_of(key: ObjectKey, pod: Object) -> bool:
    """Return whether an object determines the settings of a pod: it is the pod or its workload."""
    if key.group == "apps" and key.kind in WORKLOADS:
        return Subject(key.kind, key.name, key.namespace) == workload_of(pod)
    return key == ObjectKey("", "Pod", namespace_of(pod), name_of(pod))


def pod_after(undo: Undo, pod: Object) -> Object:
    """Return a pod as it would be after the undo of an update to its source, with its status."""
    if undo.current is None or undo.result is None:
        return pod
    result: Object = merged(_template(undo.current), _template(undo.result), pod)
    return result


def _template(source: Object) -> Object:
    """Return the labels and the spec that a pod or a workload gives its pods."""
    return {"metadata": {"labels": pod_labels(source)}, "spec": pod_template(source).get("spec")}
