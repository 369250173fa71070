"""A pod's quality-of-service class.

Source: k8s.io/kubernetes/pkg/apis/core/v1/helper/qos.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from collections.abc import Mapping

# Other resources, such as ephemeral storage, do not affect the class.
_RESOURCES: Final = ("cpu", "memory")


def pod_qos_class(spec: Mapping[str, Any]) -> str:
    """Return Guaranteed, Burstable or BestEffort for a pod's spec."""
    has_any = False
    is_guaranteed = True
    for container in items(spec, "containers") + items(spec, "initContainers"):
        resources = container.get("resources") or {}
        limits = resources.get("limits") or {}
        requests = resources.get("requests") or {}
        for name in _RESOURCES:
            if name in limits or name in requests:
                has_any = True
            if name not in limits or requests.get(name, limits[name]) != limits[name]:
                is_guaranteed = False
    if not has_any:
        return "BestEffort"
    return "Guaranteed" if is_guaranteed else "Burstable"
