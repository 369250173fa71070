"""Decides whether a node accepts a pod that is bound to it (pure).

The scheduler checks the same before it binds a pod, so these rejections mostly concern pods that
name their node themselves.  Source: k8s.io/kubernetes/pkg/kubelet/lifecycle/predicate.go.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.apimachinery.policy.quota import charged_amounts
from podwire.emulator.kube.apimachinery.quantity import parse
from podwire.emulator.kube.client.placement import matches_node_affinity

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    # The ``spec`` of a Pod.
    Spec = Mapping[str, Any]

# That of the PriorityClass system-cluster-critical.
CRITICAL_PRIORITY: Final = 2_000_000_000


class Rejection(NamedTuple):
    """The reason and the message of a rejected pod's Event."""

    reason: str
    message: str


_OTHER_SYSTEM: Final = Rejection(
    "PodOSNotSupported", "Failed to admit pod as the OS field doesn't match node OS"
)
_OTHER_NODE: Final = Rejection(
    "NodeAffinity",
    "Predicate NodeAffinity failed: node(s) didn't match Pod's node affinity/selector",
)


def rejection(spec: Spec, node: Mapping[str, Any], others: Iterable[Spec]) -> Rejection | None:
    """Return why a pod cannot run on a Node that already runs ``others``; None if it can."""
    if dig(spec, "os", "name") not in (None, "linux"):
        return _OTHER_SYSTEM
    if shortage := _shortage(spec, node, others):
        return shortage
    return None if matches_node_affinity(spec, node) else _OTHER_NODE


def _shortage(spec: Spec, node: Mapping[str, Any], others: Iterable[Spec]) -> Rejection | None:
    """Return the rejection for the first resource of which too little is left."""
    requests = _requests(spec)
    # The real kubelet evicts other pods for a critical one; here it just runs beside them.
    if not any(requests.values()) or (spec.get("priority") or 0) >= CRITICAL_PRIORITY:
        return None
    taken = [_requests(each) for each in others]
    # A resource that the node does not list may belong to the whole cluster, and is not checked.
    for name, capacity in _as_integers(dig(node, "status", "allocatable") or {}).items():
        requested = requests.get(name, 0)
        used = sum(each.get(name, 0) for each in taken)
        if requested and requested > capacity - used:
            return Rejection(
                f"OutOf{name}",
                f"Node didn't have enough resource: {name}, requested: {requested}, used: {used}, "
                f"capacity: {capacity}",
            )
    return None


def _requests(spec: Spec) -> dict[str, int]:
    return _as_integers(charged_amounts(dict(spec), "requests"))


def _as_integers(quantities: Mapping[str, Any]) -> dict[str, int]:
    """Return CPUs in thousandths, and every other resource in its own unit."""
    amounts = {}
    for name, text in quantities.items():
        amounts[name] = math.ceil(parse(text) * (1000 if name == "cpu" else 1))
    return amounts
