"""Service; its addresses and node ports are the allocator's (pkg/registry/core/service)."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import (
    AGE,
    NAME,
    Column,
    Printer,
    age_of,
    none_if_empty,
    wide,
)
from podwire.emulator.kube.apimachinery.kinds.addresses import disambiguate
from podwire.emulator.kube.apimachinery.kinds.core.servicefamilies import complete_families
from podwire.emulator.kube.apimachinery.kinds.core.serviceupdate import carry_over
from podwire.emulator.kube.apimachinery.kinds.core.validation.services import (
    is_externally_accessible,
    validate_service,
    validate_update,
)
from podwire.emulator.kube.apimachinery.kinds.loadbalancer import (
    ingress_addresses,
    validate_ingress_points,
)
from podwire.emulator.kube.apimachinery.labels import format_labels
from podwire.emulator.kube.apimachinery.names import dns1035_label
from podwire.emulator.kube.apimachinery.objects import (
    dig,
    items,
    name_of,
    omit_empty,
    set_default,
    sub,
)
from podwire.emulator.kube.apimachinery.resources import ALL, STATUS, ResourceType, Strategy, proxy
from podwire.emulator.net.addr import address_or_none

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


# Fields that are stored even if they are empty, zero or false.
_KEPT: Final = (
    "allocateLoadBalancerNodePorts", "appProtocol", "internalTrafficPolicy", "ipFamilyPolicy",
    "loadBalancerClass", "port", "timeoutSeconds", "trafficDistribution",
)  # fmt: skip


def with_families(kind: ResourceType, versions: tuple[int, ...]) -> ResourceType:
    """Return the kind for a cluster with these IP versions, the primary one first."""
    begin = functools.partial(complete_families, configured=tuple(f"IPv{x}" for x in versions))
    return kind._replace(strategy=kind.strategy._replace(begin=begin))


def _set_defaults(obj: Object) -> None:
    spec = sub(obj, "spec")
    omit_empty(spec, _KEPT)
    disambiguate(spec, "clusterIP", "clusterIPs", "externalIPs", "loadBalancerSourceRanges")
    for key, value in (("sessionAffinity", "None"), ("type", "ClusterIP")):
        if not spec.get(key):
            spec[key] = value
    kind = spec["type"]
    if spec["sessionAffinity"] == "None":
        spec.pop("sessionAffinityConfig", None)
    elif spec["sessionAffinity"] == "ClientIP":
        client = sub(sub(spec, "sessionAffinityConfig"), "clientIP")
        set_default(client, "timeoutSeconds", 10800)
    for port in spec.get("ports") or []:
        if not port.get("protocol"):
            port["protocol"] = "TCP"
        if port.get("targetPort") in (None, 0, ""):
            port["targetPort"] = port.get("port", 0)
    if is_externally_accessible(spec) and not spec.get("externalTrafficPolicy"):
        spec["externalTrafficPolicy"] = "Cluster"
    if kind != "ExternalName":
        set_default(spec, "internalTrafficPolicy", "Cluster")
    elif spec.get("internalTrafficPolicy") in ("Cluster", "Local"):
        del spec["internalTrafficPolicy"]
    if kind == "LoadBalancer":
        set_default(spec, "allocateLoadBalancerNodePorts", True)


def _prepare_for_update(new: Object, old: Object) -> None:
    _set_defaults(new)
    carry_over(new["spec"], old.get("spec") or {})
    if new["spec"]["type"] != "LoadBalancer":
        sub(new, "status")["loadBalancer"] = {}


def _prepare_status(new: Object, _old: Object, _now: float) -> None:
    if dig(new, "spec", "type") == "LoadBalancer":
        for point in items(new, "status", "loadBalancer", "ingress"):
            if point.get("ip"):
                set_default(point, "ipMode", "VIP")


def _validate_status(new: Object, old: Object) -> list[FieldError]:
    if dig(new, "spec", "type") != "LoadBalancer" and dig(new, "status", "loadBalancer", "ingress"):
        text = "may only be used when `spec.type` is 'LoadBalancer'"
        return [fe.forbidden("status.loadBalancer.ingress", text)]
    return validate_ingress_points(new, old)


def _row(obj: Object, now: float) -> list[Any]:
    spec = obj.get("spec") or {}
    kind = spec.get("type") or "ClusterIP"
    ips = spec.get("clusterIPs") or ([spec["clusterIP"]] if spec.get("clusterIP") else [])
    ports = [
        f"{p.get('port')}:{p['nodePort']}/{p.get('protocol', 'TCP')}"
        if p.get("nodePort")
        else f"{p.get('port')}/{p.get('protocol', 'TCP')}"
        for p in spec.get("ports") or []
    ]
    return [
        name_of(obj),
        kind,
        none_if_empty(ips[0] if ips else ""),
        _external_ip(obj, kind),
        none_if_empty(",".join(ports)),
        age_of(obj, now),
        format_labels(spec.get("selector")),
    ]


def _external_ip(obj: Object, kind: str) -> str:
    external = [str(ip) for ip in items(obj, "spec", "externalIPs")]
    if kind == "ExternalName":
        return str(dig(obj, "spec", "externalName") or "")
    if kind == "LoadBalancer":
        return ",".join([*ingress_addresses(obj), *external]) or "<pending>"
    return ",".join(external) or "<none>"


def _advise(obj: Object) -> list[str]:
    """Fields that have no effect on this Service."""
    spec = obj.get("spec") or {}
    is_external = spec.get("type") == "ExternalName"
    out = []
    if spec.get("externalName") and not is_external:
        out.append('spec.externalName is ignored when spec.type is not "ExternalName"')
    if is_external and address_or_none(spec.get("externalName", "").rstrip(".")) is not None:
        out.append(
            f"spec.externalName: {spec['externalName']} is an IP address, so the Service's name "
            "will not resolve; use a Service without a selector, and an EndpointSlice"
        )
    if is_external:
        given = {
            "externalIPs": bool(spec.get("externalIPs")),
            "ports[*].nodePort": any(port.get("nodePort") for port in items(spec, "ports")),
        }
        text = 'is ignored when spec.type is "ExternalName"'
    else:
        given = {
            "loadBalancerIP": bool(spec.get("loadBalancerIP")),
            "externalIPs": bool(spec.get("externalIPs")),
            "SessionAffinity": spec.get("sessionAffinity") != "None",
        }
        text = "is ignored for headless services"
    if is_external or spec.get("clusterIP") == "None":
        out += [f"spec.{key} {text}" for key in given if given[key]]
    return out


KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="Service",
    plural="services",
    short_names=("svc",),
    categories=ALL,
    subresources=(proxy("Service"), STATUS),
    schema="core.v1.Service",
    storage="services/specs",
    printer=Printer(
        (
            NAME,
            Column("Type", "type determines how the Service is exposed."),
            Column("Cluster-IP", "clusterIP is the IP address of the service."),
            Column("External-IP", "External addresses of the service."),
            Column("Port(s)", "The list of ports that are exposed by this service."),
            AGE,
            wide("Selector", "Route service traffic to pods with matching label keys and values."),
        ),
        _row,
    ),
    strategy=Strategy(
        validate_name=dns1035_label,
        set_defaults=_set_defaults,
        prepare_for_update=_prepare_for_update,
        begin=complete_families,
        validate=validate_service,
        advise=_advise,
        advises_on_update=True,
        validate_update=validate_update,
        return_deleted_object=True,
        selectable_fields=lambda obj: {
            "spec.clusterIP": dig(obj, "spec", "clusterIP"),
            "spec.type": dig(obj, "spec", "type"),
        },
        allow_create_on_update=True,
        prepare_status=_prepare_status,
        validate_status=_validate_status,
        zero_values={"status": {"loadBalancer": {}}},
    ),
)
