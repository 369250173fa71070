"""Resource requests of pods and resources of nodes, as integers; pure.

Source: k8s.io/component-helpers/resource/helpers.go (PodRequests).
"""

from __future__ import annotations

import functools
import math
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery import quantity

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    # Resource name -> amount; cpu in thousandths of a core, everything else in its unit (bytes).
    Amounts = dict[str, int]

# A container without requests is scored as if it had these (GetNonzeroRequests).
DEFAULT_CPU_MILLI = 100
DEFAULT_MEMORY_BYTES = 200 * 1024 * 1024


# Cached, as most pods have the same few quantities.
@functools.lru_cache(maxsize=4096)
def amount(name: str, text: str) -> int:
    """A quantity in the unit of its resource, rounded up; 0 if it is invalid."""
    try:
        value = quantity.parse(text)
    except UsageError:
        return 0
    return math.ceil(value * 1000 if name == "cpu" else value)


def amounts(quantities: Mapping[str, Any] | None) -> Amounts:
    """A resource list as integers."""
    return {name: amount(name, str(text)) for name, text in (quantities or {}).items()}


def pod_requests(spec: Mapping[str, Any], defaults: Amounts | None = None) -> Amounts:
    """Return what a pod needs on a node, including the overhead of its runtime.

    ``spec.resources`` overrides the containers' requests, for each resource that it names.
    ``defaults`` are assumed for containers that do not request these resources.
    """
    total = _container_requests(spec, defaults or {})
    if pod_level := spec.get("resources"):
        # As in the API server's defaults, a limit counts if nothing requests the resource.
        requested = _container_requests(spec, {})
        limits = amounts(pod_level.get("limits"))
        total |= {name: requested.get(name, limit) for name, limit in limits.items()}
        total |= amounts(pod_level.get("requests"))
    if overhead := spec.get("overhead"):
        return _sum((total, amounts(overhead)))
    return total


def nonzero_requests(spec: Mapping[str, Any]) -> tuple[int, int]:
    """(cpu milli, memory bytes) for scoring, with defaults for containers without requests."""
    requests = pod_requests(spec, {"cpu": DEFAULT_CPU_MILLI, "memory": DEFAULT_MEMORY_BYTES})
    return requests.get("cpu", 0), requests.get("memory", 0)


def _container_requests(spec: Mapping[str, Any], defaults: Amounts) -> Amounts:
    """Return the sum of the containers and sidecars, or an init container's if that is more."""
    total = _sum(defaults | _requests(c) for c in spec.get("containers") or ())
    if not spec.get("initContainers"):
        return total
    sidecars: Amounts = {}
    peak: Amounts = {}
    for container in spec["initContainers"]:
        requests = _sum((sidecars, defaults | _requests(container)))
        if container.get("restartPolicy") == "Always":
            sidecars = requests
        peak = _max(peak, requests)
    return _max(_sum((total, sidecars)), peak)


def _requests(container: Mapping[str, Any]) -> Amounts:
    resources = container.get("resources") or {}
    # A limit without a request is a request (the API server defaults it so).
    return amounts(resources.get("limits")) | amounts(resources.get("requests"))


def _sum(parts: Iterable[Amounts]) -> Amounts:
    total: Amounts = {}
    for part in parts:
        for name, value in part.items():
            total[name] = total.get(name, 0) + value
    return total


def _max(left: Amounts, right: Amounts) -> Amounts:
    return {name: max(left.get(name, 0), right.get(name, 0)) for name in {**left, **right}}
