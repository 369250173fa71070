"""Applies a user's writes to the evidence of a direct test, and records them in its journal.

The objects and the journal then agree, as they do in a cluster::

    evidence = edited(cluster_with(service("web")), service("web", port=81), Delete(web_pod()))

No controller reacts, so pods and EndpointSlices stay as the test has built them.
"""

from __future__ import annotations

import copy
from dataclasses import replace
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.changes.records import key_of, settings_of
from podwire.emulator.kube.client.meta import format_time

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence
    from tests.support.diagnosis.evidence import Fields

# The time of the first write.  Each further one follows after ``STEP_S``, and so does the present.
START = 2_000_000_000.0
STEP_S = 10.0
_GROUPS = {
    **dict.fromkeys(("Deployment", "StatefulSet", "DaemonSet"), "apps"),
    **dict.fromkeys(("Ingress", "IngressClass", "NetworkPolicy"), "networking.k8s.io"),
    "EndpointSlice": "discovery.k8s.io",
}


class Delete(NamedTuple):
    """The deletion of an object."""

    obj: Fields


def edited(evidence: Evidence, *writes: Fields | Delete) -> Evidence:
    """Return the evidence after some writes; an object is created, or replaces its namesake."""
    for write in writes:
        evidence = _after(write, evidence)
    return evidence


def with_field(obj: Fields, path: str, value: Any) -> Fields:
    """Return a copy of an object with another value at a path such as ``spec.ports.0.port``."""
    result = parent = copy.deepcopy(obj)
    *keys, last = (int(key) if key.isdigit() else key for key in path.split("."))
    for key in keys:
        parent = parent[key] if isinstance(key, int) else parent.setdefault(key, {})
    parent[last] = value
    return result


def created(obj: Fields, time: float) -> Fields:
    """Return a copy of an object that was created at a Unix time."""
    return with_field(obj, "metadata.creationTimestamp", format_time(time))


def annotated(obj: Fields) -> Fields:
    """Return a copy of an object with an annotation that has no effect."""
    return with_field(obj, "metadata.annotations.reviewed", "yes")


def owned(pod: Fields, name: str = "web", kind: str = "Deployment", revision: str = "a") -> Fields:
    """Return a copy of a pod that belongs to a revision of a workload."""
    owner = {"kind": kind, "name": name, "controller": True}
    if kind == "Deployment":
        owner |= {"kind": "ReplicaSet", "name": f"{name}-{revision}"}
        pod = with_field(pod, "metadata.labels.pod-template-hash", revision)
    return with_field(pod, "metadata.ownerReferences", [owner])


def _after(write: Fields | Delete, evidence: Evidence) -> Evidence:
    obj = write.obj if isinstance(write, Delete) else write
    kind, time = obj["kind"], evidence.journal_time or START
    old = evidence.get(kind, name_of(obj), namespace_of(obj))
    objects = [each for each in evidence.all(kind) if each is not old]
    key = key_of(_settings(obj))
    current = {**evidence.changed_objects, key: _settings(obj)}
    if isinstance(write, Delete):
        del current[key]
    else:
        stamp = old["metadata"].get("creationTimestamp") if old else format_time(time)
        objects.append(with_field(obj, "metadata.creationTimestamp", stamp))
    change: Any = {
        "time": time,
        "actor": "admin",
        "before": old and _settings(old),
        "after": current.get(key),
        "is_partial": False,
        "is_replaced": False,
        "held": [],
    }
    return replace(
        evidence,
        objects={**evidence.objects, kind: objects},
        object_changes=[*evidence.object_changes, change],
        changed_objects=current,
        journal_time=time + STEP_S,
    )


def _settings(obj: Fields) -> Fields:
    kind, _, group = obj["kind"].partition(".")
    group = group or _GROUPS.get(kind, "")
    return settings_of({**obj, "kind": kind, "apiVersion": f"{group}/v1" if group else "v1"})
