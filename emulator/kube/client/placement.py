"""Checks whether a pod may run on a node: taints, node selectors and affinity; pure.

Source: k8s.io/component-helpers/scheduling/corev1 (helpers.go, nodeaffinity).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.emulator.kube.apimachinery.labels import has_labels, matches_node_expression
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.meta import labels_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence


NOT_READY = "node.kubernetes.io/not-ready"
UNREACHABLE = "node.kubernetes.io/unreachable"
UNSCHEDULABLE = "node.kubernetes.io/unschedulable"
MEMORY_PRESSURE = "node.kubernetes.io/memory-pressure"
DISK_PRESSURE = "node.kubernetes.io/disk-pressure"
PID_PRESSURE = "node.kubernetes.io/pid-pressure"
NETWORK_UNAVAILABLE = "node.kubernetes.io/network-unavailable"
# An annotation of a PersistentVolumeClaim: the node on which its volume is wanted.
SELECTED_NODE = "volume.kubernetes.io/selected-node"


def tolerates(toleration: Mapping[str, Any], taint: Mapping[str, Any]) -> bool:
    """Whether one toleration covers one taint (ToleratesTaint)."""
    if toleration.get("effect") and toleration["effect"] != taint.get("effect"):
        return False
    if toleration.get("key") and toleration["key"] != taint.get("key"):
        return False
    match toleration.get("operator") or "Equal":
        case "Exists":
            return True
        case "Equal":
            return bool(toleration.get("key")) and (toleration.get("value") or "") == (
                taint.get("value") or ""
            )
        case _:
            return False


def untolerated_taint(
    tolerations: Sequence[Mapping[str, Any]],
    taints: Iterable[Mapping[str, Any]],
    effects: tuple[str, ...] = ("NoSchedule", "NoExecute"),
) -> Mapping[str, Any] | None:
    """The first taint of these effects that nothing tolerates, None if there is none."""
    for taint in taints:
        if taint.get("effect") in effects and not any(
            tolerates(toleration, taint) for toleration in tolerations
        ):
            return taint
    return None


def matches_node_affinity(pod_spec: Mapping[str, Any], node: Mapping[str, Any]) -> bool:
    """``nodeSelector`` and the required node affinity, both."""
    selector = pod_spec.get("nodeSelector")
    if selector and not has_labels(labels_of(node), selector):
        return False
    required = ((pod_spec.get("affinity") or {}).get("nodeAffinity") or {}).get(
        "requiredDuringSchedulingIgnoredDuringExecution"
    )
    if not required:
        return True
    # Terms are alternatives; an empty term matches nothing.
    return any(matches_term(term, node) for term in required.get("nodeSelectorTerms") or ())


def volume_fits_node(volume: Mapping[str, Any], node: Mapping[str, Any]) -> bool:
    """Whether a PersistentVolume can be used on a node, by its node affinity."""
    required = (volume["spec"].get("nodeAffinity") or {}).get("required")
    if not required:
        return True
    return any(matches_term(term, node) for term in required.get("nodeSelectorTerms") or ())


def matches_term(term: Mapping[str, Any], node: Mapping[str, Any]) -> bool:
    """One node selector term: all its expressions over labels and fields."""
    expressions = term.get("matchExpressions") or ()
    fields = term.get("matchFields") or ()
    if not expressions and not fields:
        return False
    return all(matches_node_expression(e, labels_of(node)) for e in expressions) and all(
        matches_node_expression(f, {"metadata.name": name_of(node)}) for f in fields
    )
