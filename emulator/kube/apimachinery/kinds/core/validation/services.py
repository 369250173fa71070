"""Validation of Services (pkg/apis/core/validation/validation.go, ValidateService)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.gotext import quote, string_list
from podwire.emulator.kube.apimachinery.kinds.addresses import validate_cidr, validate_reachable_ip
from podwire.emulator.kube.apimachinery.kinds.ports import PROTOCOLS, validate_port
from podwire.emulator.kube.apimachinery.names import (
    check_labels,
    dns1123_label,
    dns1123_subdomain,
    port_number,
    qualified_name,
)
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_DISTRIBUTIONS: Final = ("PreferClose", "PreferSameZone", "PreferSameNode")
_POLICIES: Final = ("Cluster", "Local")
_TYPES: Final = ("ClusterIP", "ExternalName", "LoadBalancer", "NodePort")
# Upper end of ClientIP affinity: one day (MaxClientIPServiceAffinitySeconds).
_MAX_AFFINITY_S: Final = 86400
_RANGES: Final = "service.beta.kubernetes.io/load-balancer-source-ranges"
_TOPOLOGY_MODE: Final = "service.kubernetes.io/topology-mode"
_TOPOLOGY_HINTS: Final = "service.kubernetes.io/topology-aware-hints"
_ONLY_BALANCED: Final = "may only be used when `type` is 'LoadBalancer'"
_SET_ONCE: Final = "may not change once set"


def validate_service(obj: Object) -> list[FieldError]:
    """A Service after defaulting, before its address and ports are allocated."""
    spec = obj.get("spec") or {}
    kind = spec.get("type")
    ips = spec.get("clusterIPs") or ([spec["clusterIP"]] if spec.get("clusterIP") else [])
    headless = ips == ["None"]
    ports = items(spec, "ports")
    out: list[FieldError] = []
    if not ports and not headless and kind != "ExternalName":
        out.append(fe.required("spec.ports"))
    names: list[str] = []
    for i, port in enumerate(ports):
        where = f"spec.ports[{i}]"
        out += _validate_port(port, where, named=len(ports) > 1)
        name = port.get("name") or ""
        if name and name in names:
            out.append(fe.duplicate(f"{where}.name", name))
        names.append(name)
    out += check_labels(spec.get("selector"), "spec.selector")
    out += fe.one_of("spec.sessionAffinity", spec.get("sessionAffinity"), ("ClientIP", "None"))
    seconds = dig(spec, "sessionAffinityConfig", "clientIP", "timeoutSeconds")
    if (
        spec.get("sessionAffinity") == "ClientIP"
        and seconds is not None
        and not 0 < seconds <= _MAX_AFFINITY_S
    ):
        out.append(
            fe.invalid(
                "spec.sessionAffinityConfig.clientIP.timeoutSeconds",
                seconds,
                f"must be greater than 0 and less than {_MAX_AFFINITY_S}",
            )
        )
    for i, ip in enumerate(items(spec, "externalIPs")):
        out += validate_reachable_ip(ip, f"spec.externalIPs[{i}]")
    distribution = spec.get("trafficDistribution")
    out += fe.optional_one_of("spec.trafficDistribution", distribution, _DISTRIBUTIONS)
    if kind not in _TYPES:
        out.append(fe.not_supported("spec.type", kind or "", _TYPES))
    out += _validate_addresses(spec, kind, ips)
    if kind == "ExternalName":
        name = str(spec.get("externalName") or "").removesuffix(".")
        if not name:
            out.append(fe.required("spec.externalName"))
        else:
            out += [
                fe.invalid("spec.externalName", spec["externalName"], t)
                for t in dns1123_subdomain(name)
            ]
    out += _validate_port_sets(ports, str(kind))
    return out + _validate_traffic(spec) + _validate_balancer(spec) + _validate_annotated(obj)


def is_externally_accessible(spec: Object) -> bool:
    """Whether traffic from outside can reach it: only then its ``externalTrafficPolicy`` counts."""
    kind = spec.get("type")
    return kind in ("LoadBalancer", "NodePort") or (
        kind == "ClusterIP" and bool(spec.get("externalIPs"))
    )


def has_health_check(spec: Object) -> bool:
    """Whether load balancers ask nodes for local endpoints, at ``healthCheckNodePort``."""
    return (spec.get("type"), spec.get("externalTrafficPolicy")) == ("LoadBalancer", "Local")


def _validate_traffic(spec: Object) -> list[FieldError]:
    out: list[FieldError] = []
    outside, inside = spec.get("externalTrafficPolicy"), spec.get("internalTrafficPolicy")
    if outside and not is_externally_accessible(spec):
        text = "may only be set for externally-accessible services"
        out.append(fe.invalid("spec.externalTrafficPolicy", outside, text))
    elif outside and outside not in _POLICIES:
        out.append(fe.not_supported("spec.externalTrafficPolicy", outside, _POLICIES))
    out += fe.optional_one_of("spec.internalTrafficPolicy", inside, _POLICIES)
    port = spec.get("healthCheckNodePort")
    if port and not has_health_check(spec):
        text = (
            "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'"
        )
        out.append(fe.invalid("spec.healthCheckNodePort", port, text))
    elif port:
        out += fe.checked("spec.healthCheckNodePort", port, port_number)
    return out


def _validate_balancer(spec: Object) -> list[FieldError]:
    """What only Services of type LoadBalancer have."""
    out: list[FieldError] = []
    if spec.get("type") != "LoadBalancer":
        keys = ("allocateLoadBalancerNodePorts", "loadBalancerClass")
        out += [fe.forbidden(f"spec.{key}", _ONLY_BALANCED) for key in keys if key in spec]
    elif spec.get("loadBalancerClass") is not None:
        out += fe.checked("spec.loadBalancerClass", spec["loadBalancerClass"], qualified_name)
    return out


def _validate_annotated(obj: Object) -> list[FieldError]:
    """Settings that annotations can have as well."""
    spec, annotations = obj.get("spec") or {}, dig(obj, "metadata", "annotations") or {}
    out: list[FieldError] = []
    if ranges := items(spec, "loadBalancerSourceRanges"):
        where = "spec.LoadBalancerSourceRanges"
        places = [f"{where}[{i}]" for i in range(len(ranges))]
    else:
        where, text = f"metadata.annotations[{_RANGES}]", annotations.get(_RANGES, "").strip()
        ranges = text.split(",") if text else []
        places = [where] * len(ranges)
    if (ranges or _RANGES in annotations) and spec.get("type") != "LoadBalancer":
        out.append(fe.forbidden(where, _ONLY_BALANCED))
    for place, cidr in zip(places, ranges, strict=True):
        out += validate_cidr(cidr.strip(), place)
    mode, hints = annotations.get(_TOPOLOGY_MODE), annotations.get(_TOPOLOGY_HINTS)
    if None not in (mode, hints) and mode != hints:
        text = f"must match annotations[{_TOPOLOGY_HINTS}] when both are specified"
        out.append(fe.invalid(f"metadata.annotations[{_TOPOLOGY_MODE}]", mode, text))
    return out


def _validate_port(port: Object, where: str, *, named: bool) -> list[FieldError]:
    out: list[FieldError] = []
    name = port.get("name") or ""
    if named and not name:
        out.append(fe.required(f"{where}.name"))
    elif name:
        out += fe.checked(f"{where}.name", name, dns1123_label)
    number = port.get("port") or 0
    out += fe.checked(f"{where}.port", number, port_number)
    if port.get("protocol") not in PROTOCOLS:
        out.append(fe.not_supported(f"{where}.protocol", port.get("protocol") or "", PROTOCOLS))
    if port.get("appProtocol") is not None:
        out += fe.checked(f"{where}.appProtocol", port["appProtocol"], qualified_name)
    return out + validate_port(port.get("targetPort"), f"{where}.targetPort")


def _validate_addresses(spec: Object, kind: object, ips: list[str]) -> list[FieldError]:
    """What depends on the type; ``servicefamilies`` has checked the rest."""
    if kind == "ExternalName":
        return [
            fe.forbidden(f"spec.{key}", "may not be set for ExternalName services")
            for key in ("clusterIPs", "ipFamilies", "ipFamilyPolicy")
            if key in spec
        ]
    if ips == ["None"] and kind in ("NodePort", "LoadBalancer"):
        text = f"may not be set to 'None' for {kind} services"
        return [fe.invalid("spec.clusterIPs[0]", fe.Text(string_list(ips)), text)]
    return []


def _validate_port_sets(ports: list[Object], kind: str) -> list[FieldError]:
    out: list[FieldError] = []
    node_ports: list[tuple[str, int]] = []
    numbers: list[tuple[str, int]] = []
    for i, port in enumerate(ports):
        where = f"spec.ports[{i}]"
        protocol = str(port.get("protocol"))
        wanted = port.get("nodePort") or 0
        if wanted:
            if kind == "ClusterIP":
                out.append(
                    fe.forbidden(f"{where}.nodePort", f"may not be used when `type` is '{kind}'")
                )
            if (protocol, wanted) in node_ports:
                out.append(fe.duplicate(f"{where}.nodePort", wanted))
            node_ports.append((protocol, wanted))
        pair = (protocol, port.get("port") or 0)
        if pair in numbers:
            out.append(fe.duplicate(where, fe.Text(_go_port(port))))
        numbers.append(pair)
    return out


def _go_port(port: Object) -> str:
    target = port.get("targetPort", 0)
    if isinstance(target, str):
        shown = f"intstr.IntOrString{{Type:1, IntVal:0, StrVal:{quote(target)}}}"
    else:
        shown = f'intstr.IntOrString{{Type:0, IntVal:{target}, StrVal:""}}'
    return (
        f"core.ServicePort{{Name:{quote(port.get('name') or '')}, "
        f"Protocol:{quote(port.get('protocol') or '')}, AppProtocol:(*string)(nil), "
        f"Port:{port.get('port', 0)}, TargetPort:{shown}, NodePort:{port.get('nodePort') or 0}}}"
    )


def validate_update(new: Object, old: Object) -> list[FieldError]:
    """Addresses stay, except to or from type ExternalName; so does who balances the load."""
    after, before = new.get("spec") or {}, old.get("spec") or {}
    if "ExternalName" in (after.get("type"), before.get("type")):
        return []
    ips, had = after.get("clusterIPs") or [], before.get("clusterIPs") or []
    out: list[FieldError] = []
    out += [
        fe.invalid(f"spec.clusterIPs[{i}]", fe.Text(string_list(ips)), _SET_ONCE)
        for i, (ip, former) in enumerate(zip(ips, had, strict=False))
        if former and ip != former
    ]
    families, former_families = items(after, "ipFamilies"), items(before, "ipFamilies")
    is_headless = "None" in (*ips, *had)
    if not is_headless and families and former_families and families[0] != former_families[0]:
        out.append(fe.invalid("spec.ipFamilies[0]", fe.as_json(families), _SET_ONCE))
    if after.get("type") == before.get("type") == "LoadBalancer":
        kind = after.get("loadBalancerClass")
        if kind != before.get("loadBalancerClass"):
            out.append(fe.invalid("spec.loadBalancerClass", kind, _SET_ONCE))
    port, had_port = (each.get("healthCheckNodePort") for each in (after, before))
    if has_health_check(after) and has_health_check(before) and had_port and port != had_port:
        out.append(fe.forbidden("spec.healthCheckNodePort", fe.IMMUTABLE))
    return out
