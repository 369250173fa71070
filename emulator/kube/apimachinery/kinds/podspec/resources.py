"""Requests and limits of containers and of whole pods (pkg/apis/core/validation)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.kinds.resourcenames import (
    can_overcommit,
    check_amount,
    check_container_name,
)
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.apimachinery.policy.quota import amounts_of_containers
from podwire.emulator.kube.apimachinery.quantity import parse

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_HUGE_PAGES: Final = "hugepages-"
_POD_LEVEL: Final = ("cpu", _HUGE_PAGES, "memory")


def _is_pod_level(name: str) -> bool:
    return name in _POD_LEVEL or name.startswith(_HUGE_PAGES)


def set_pod_request_defaults(spec: Object) -> None:
    """Give a pod with pod-level limits the requests that it lacks, in place.

    They are what its containers request together, or else its limits.
    """
    limits = dig(spec, "resources", "limits")
    if not limits:
        return
    of_containers = amounts_of_containers(spec, "requests")
    defaults = limits | {
        name: of_containers[name] for name in of_containers if can_overcommit(name)
    }
    requests = {name: amount for name, amount in defaults.items() if _is_pod_level(name)}
    requests |= spec["resources"].get("requests") or {}
    if requests:
        spec["resources"]["requests"] = requests


def validate_container_resources(container: Object, field: str) -> list[FieldError]:
    """Validate ``resources`` of a container."""
    return _validate_requirements(container.get("resources") or {}, field, check_container_name)


def validate_pod_resources(spec: Object, field: str) -> list[FieldError]:
    """Validate ``resources`` of a pod's spec, which must cover what its containers need."""
    resources = spec.get("resources")
    if resources is None:
        return []
    if dig(spec, "os", "name") == "windows":
        return [fe.forbidden(field, "may not be set for a windows pod")]
    out = _validate_requirements(resources, field, _check_pod_level_name)
    if resources.get("claims"):
        text = "claims may not be set for Resources at pod-level"
        out.append(fe.forbidden(f"{field}.claims", text))
    requests, limits = resources.get("requests") or {}, resources.get("limits") or {}
    for name, needed in amounts_of_containers(spec, "requests").items():
        if name in requests and parse(requests[name]) < parse(needed):
            text = f"must be greater than or equal to aggregate container requests of {needed}"
            out.append(fe.invalid(f"{field}.requests[{name}]", requests[name], text))
    for i, container in enumerate(items(spec, "containers")):
        for name, limit in (dig(container, "resources", "limits") or {}).items():
            if name in limits and parse(limit) > parse(limits[name]):
                text = f"must be less than or equal to pod limits of {limits[name]}"
                out.append(fe.invalid(f"{field}.containers[{i}][{name}].limits", limit, text))
    return out


def _check_pod_level_name(name: str, where: str) -> list[FieldError]:
    return [] if _is_pod_level(name) else [fe.not_supported(where, name, _POD_LEVEL)]


def _validate_requirements(
    resources: Object, field: str, check_name: Callable[[str, str], list[FieldError]]
) -> list[FieldError]:
    out: list[FieldError] = []
    limits, requests = resources.get("limits") or {}, resources.get("requests") or {}
    for part, amounts in (("limits", limits), ("requests", requests)):
        for name, text in amounts.items():
            where = f"{field}.{part}[{name}]"
            out += check_name(name, where) + check_amount(name, text, where)
    for name, text in requests.items():
        most = limits.get(name)
        if most is None:
            if not can_overcommit(name):
                text = "Limit must be set for non overcommitable resources"
                out.append(fe.required(f"{field}.limits", text))
        elif parse(text) != parse(most) and not can_overcommit(name):
            why = f"must be equal to {name} limit of {most}"
            out.append(fe.invalid(f"{field}.requests", str(text), why))
        elif parse(text) > parse(most):
            why = f"must be less than or equal to {name} limit of {most}"
            out.append(fe.invalid(f"{field}.requests", str(text), why))
    return out
