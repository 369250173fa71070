"""Decides whether pods belong to one application, and so may be behind one Service.

Labels cannot decide it, because a pod is behind the Service only if it has the same ones.  So two
pods count as one application if any of this is true:

- They have the same workload, or the same labels, containers and volumes.
- Their workloads have the same name apart from a version: ``web``, ``web-v2`` and ``web-canary``.
- They have the same name label, and a label such as ``version`` or ``track`` distinguishes them.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.views.pod_sources import REVISION_LABELS, workload_of
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.client.meta import labels_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.diagnosis.core.model.evidence import Object

# Controllers add these, and they differ between the revisions or the replicas of a workload.
_GENERATED_LABELS: Final = (
    *REVISION_LABELS,
    "pod-template-generation",
    "statefulset.kubernetes.io/pod-name",
    "apps.kubernetes.io/pod-index",
)
_NAME_LABELS: Final = ("app", "app.kubernetes.io/name", "k8s-app", "run")
# The last parts of the keys of labels that distinguish the versions of an application.
_VERSION_LABELS: Final = ("version", "track", "canary", "color", "colour", "slot", "variant")
_VERSION_WORDS: Final = frozenset(
    (
        *("canary", "stable", "primary", "baseline", "preview", "blue", "green"),
        *("old", "new", "next", "alpha", "beta", "rc", "standby", "replica"),
    )
)


def own_labels(pod: Object) -> dict[str, str]:
    """Return the labels of a pod that its replacement will have too."""
    return {key: value for key, value in labels_of(pod).items() if key not in _GENERATED_LABELS}


def name_stem(name: str) -> tuple[str, ...]:
    """Return the words of a name without numbers, single letters and the names of versions."""
    words = re.findall("[a-z]{2,}", name)
    return tuple(word for word in words if word not in _VERSION_WORDS)


def is_stranger(pod: Object, others: Iterable[Object]) -> bool:
    """Return whether a pod belongs to another application than each of some others."""
    return not any(_is_same_application(pod, other) for other in others)


def _is_same_application(pod: Object, other: Object) -> bool:
    stems = name_stem(workload_of(pod).name), name_stem(workload_of(other).name)
    if stems[0] == stems[1]:
        return True
    if own_labels(pod) == own_labels(other) and _program(pod) == _program(other):
        return True
    if _names(pod) != _names(other):
        return False
    is_named_as_version = any("canary" in workload_of(each).name for each in (pod, other))
    return is_named_as_version or _versions(pod) != _versions(other)


def _names(pod: Object) -> list[str | None]:
    return [labels_of(pod).get(key) for key in _NAME_LABELS]


def _versions(pod: Object) -> dict[str, str]:
    """Return the labels that name the version of a pod."""
    versions = {}
    for key, value in labels_of(pod).items():
        if key.rpartition("/")[2] in _VERSION_LABELS or value in _VERSION_WORDS:
            versions[key] = value
    return versions


def _program(pod: Object) -> list[object]:
    """Return what decides how a pod responds: its images, commands, variables and files."""
    parts: list[object] = []
    for container in items(pod, "spec", "containers"):
        parts += [container.get(field) for field in ("image", "command", "args", "env")]
    for volume in items(pod, "spec", "volumes"):
        # The volume with the service account's token has a random name.
        if "projected" not in volume:
            parts.append(volume)
    return parts
