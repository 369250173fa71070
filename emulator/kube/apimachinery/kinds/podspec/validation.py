"""Validation of a pod's spec (pkg/apis/core/validation/validation.go)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.kinds.addresses import validate_ip
from podwire.emulator.kube.apimachinery.kinds.podspec.containers import (
    validate_containers,
    validate_host_ports,
)
from podwire.emulator.kube.apimachinery.kinds.podspec.dns import validate_dns
from podwire.emulator.kube.apimachinery.kinds.podspec.placement import (
    validate_placement,
    validate_tolerations,
)
from podwire.emulator.kube.apimachinery.kinds.podspec.resources import validate_pod_resources
from podwire.emulator.kube.apimachinery.kinds.podspec.security import validate_pod_security
from podwire.emulator.kube.apimachinery.kinds.podspec.volumes import validate_volumes
from podwire.emulator.kube.apimachinery.names import (
    check_labels,
    dns1123_label,
    dns1123_subdomain,
    qualified_name,
)
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

RESTART_POLICIES: Final = ("Always", "OnFailure", "Never")
_DNS_POLICIES = ("ClusterFirstWithHostNet", "ClusterFirst", "Default", "None")
_SYSTEMS: Final = ("linux", "windows")
_MAX_INT32: Final = 2**31 - 1


def validate_pod_spec(spec: Object, field: str) -> list[FieldError]:
    """A pod's spec or a template's, after defaulting."""
    out = validate_volumes(items(spec, "volumes"), f"{field}.volumes")
    if not items(spec, "containers"):
        out.append(fe.required(f"{field}.containers"))
    names: set[str] = set()
    out += validate_containers(spec, "containers", field, names)
    out += validate_containers(spec, "initContainers", field, names)
    out += validate_host_ports(items(spec, "containers"), f"{field}.containers")
    for container in items(spec, "initContainers"):
        # They run one after the other.
        out += validate_host_ports([container], f"{field}.initContainers")
    out += validate_pod_security(spec, field)
    out += fe.one_of(f"{field}.restartPolicy", spec.get("restartPolicy"), RESTART_POLICIES)
    out += fe.one_of(f"{field}.dnsPolicy", spec.get("dnsPolicy"), _DNS_POLICIES)
    out += validate_pod_resources(spec, f"{field}.resources")
    out += check_labels(spec.get("nodeSelector"), f"{field}.nodeSelector")
    for key, check in (
        ("nodeName", dns1123_subdomain),
        ("hostname", dns1123_label),
        ("subdomain", dns1123_label),
    ):
        if spec.get(key):
            out += fe.checked(f"{field}.{key}", spec[key], check)
    out += validate_tolerations(items(spec, "tolerations"), f"{field}.tolerations")
    out += validate_placement(spec, field)
    out += _validate_identity(spec, field)
    return out


def _validate_identity(spec: Object, field: str) -> list[FieldError]:
    out: list[FieldError] = []
    for i, alias in enumerate(items(spec, "hostAliases")):
        at, ip = f"{field}.hostAliases[{i}]", alias.get("ip") or ""
        out += validate_ip(ip, f"{at}.ip")
        for j, name in enumerate(items(alias, "hostnames")):
            out += fe.checked(f"{at}.hostnames[{j}]", name, dns1123_subdomain)
    out += validate_dns(spec, field)
    deadline = spec.get("activeDeadlineSeconds")
    if deadline is not None and not 1 <= deadline <= _MAX_INT32:
        text = f"must be between 1 and {_MAX_INT32}, inclusive"
        out.append(fe.invalid(f"{field}.activeDeadlineSeconds", deadline, text))
    gates = [gate.get("name") or "" for gate in items(spec, "schedulingGates")]
    for i, name in enumerate(gates):
        at = f"{field}.schedulingGates[{i}]"
        out += fe.checked(at, name, qualified_name)
        if name in gates[:i]:
            out.append(fe.duplicate(at, name))
    out += fe.optional_one_of(f"{field}.os.name", dig(spec, "os", "name"), _SYSTEMS)
    for i, gate in enumerate(items(spec, "readinessGates")):
        kind = gate.get("conditionType") or ""
        at = f"{field}.readinessGates[{i}].conditionType"
        out += fe.checked(at, kind, qualified_name)
    return out
