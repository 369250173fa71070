"""What an update of a Service keeps and drops (pkg/registry/core/service/strategy.go)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.kinds.core.validation.services import (
    has_health_check,
    is_externally_accessible,
)
from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def _has_address(spec: Object) -> bool:
    return spec.get("type") != "ExternalName"


def _has_node_ports(spec: Object) -> bool:
    return spec.get("type") in ("LoadBalancer", "NodePort")


def _is_balanced(spec: Object) -> bool:
    return spec.get("type") == "LoadBalancer"


# Fields that only some Services have, and which.
_DEPENDENT: Final = (
    (("clusterIP", "clusterIPs"), _has_address),
    (("ipFamilies",), _has_address),
    (("ipFamilyPolicy",), _has_address),
    (("externalTrafficPolicy",), is_externally_accessible),
    (("allocateLoadBalancerNodePorts",), _is_balanced),
    (("healthCheckNodePort",), has_health_check),
    (("loadBalancerClass",), _is_balanced),
)


def carry_over(spec: Object, had: Object) -> None:
    """Keep the allocated values that an update leaves out, and drop what no longer applies.

    What the same write changes is the user's, and left to validation.
    """
    _keep_addresses(spec, had)
    _keep_node_ports(spec, had)
    for keys, has in _DEPENDENT:
        if has(had) and not has(spec) and all(spec.get(key) == had.get(key) for key in keys):
            for key in keys:
                spec.pop(key, None)
    if _has_node_ports(had) and not _has_node_ports(spec) and _used(spec) <= _used(had):
        for port in items(spec, "ports"):
            port.pop("nodePort", None)


def _keep_addresses(spec: Object, had: Object) -> None:
    before = items(had, "clusterIPs")
    is_kept = _has_address(had) and _has_address(spec)
    if is_kept and had.get("clusterIP"):
        spec.setdefault("clusterIP", had["clusterIP"])
    if before and (is_kept or spec.get("clusterIP") == had.get("clusterIP")):
        spec.setdefault("clusterIPs", [*before])
    # Clients that know only clusterIP change or clear both fields with it.
    if spec.get("clusterIP") != had.get("clusterIP") and items(spec, "clusterIPs") == before:
        spec.pop("clusterIPs", None)
        if "clusterIP" in spec:
            spec["clusterIPs"] = [spec["clusterIP"]]


def _used(spec: Object) -> set[int]:
    return {port["nodePort"] for port in items(spec, "ports") if port.get("nodePort")}


def _keep_node_ports(spec: Object, had: Object) -> None:
    if has_health_check(had) and has_health_check(spec) and had.get("healthCheckNodePort"):
        spec.setdefault("healthCheckNodePort", had["healthCheckNodePort"])
    if all(
        _has_node_ports(each)
        and (not _is_balanced(each) or each.get("allocateLoadBalancerNodePorts"))
        for each in (spec, had)
    ):
        by_name = {port.get("name") or "": port.get("nodePort") for port in items(had, "ports")}
        used = _used(spec)
        for port in items(spec, "ports"):
            if (kept := by_name.get(port.get("name", ""))) and kept not in used:
                port.setdefault("nodePort", kept)
