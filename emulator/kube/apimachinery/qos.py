"""A pod's quality-of-service class.

Source: k8s.io/kubernetes/pkg/apis/core/v1/helper/qos.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.apimachinery.quantity import parse

if TYPE_CHECKING:
    from collections.abc import Mapping

# Other resources, such as ephemeral storage, do not affect the class.
_RESOURCES: Final = ("cpu", "memory")


def pod_qos_class(spec: Mapping[str, Any]) -> str:
    """Return Guaranteed, Burstable or BestEffort for a pod's spec.

    Pod-level resources, even empty ones, replace those of the containers.
    """
    holders = items(spec, "containers") + items(spec, "initContainers")
    if spec.get("resources") is not None:
        holders = [spec]
    has_any = False
    is_guaranteed = True
    for holder in holders:
        resources = holder.get("resources") or {}
        limits = resources.get("limits") or {}
        requests = resources.get("requests") or {}
        for name in _RESOURCES:
            # An amount of zero counts as none; quantities are stored in canonical form.
            limit = limits.get(name, "0")
            request = requests.get(name, limit)
            if limit != "0" or request != "0":
                has_any = True
            if limit == "0" or (request != limit and parse(request) != parse(limit)):
                is_guaranteed = False
    if not has_any:
        return "BestEffort"
    return "Guaranteed" if is_guaranteed else "Burstable"
