"""EndpointSlice (pkg/registry/discovery/endpointslice)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of, some
from podwire.emulator.kube.apimachinery.kinds.addresses import (
    canonical_ip,
    disambiguate,
    parse_address,
    validate_reachable_ip,
)
from podwire.emulator.kube.apimachinery.kinds.ports import PROTOCOLS
from podwire.emulator.kube.apimachinery.names import (
    dns1123_label,
    dns1123_subdomain,
    label_value,
    port_number,
    qualified_name,
)
from podwire.emulator.kube.apimachinery.objects import items, name_of, omit_empty, set_default, sub
from podwire.emulator.kube.apimachinery.resources import Immutable, ResourceType, Strategy
from podwire.emulator.net.addr import ip_version

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


_ADDRESS_TYPES: Final = ("FQDN", "IPv4", "IPv6")
# Fields that are stored even if they are empty, zero or false.
_KEPT: Final = (
    "addresses", "appProtocol", "hostname", "nodeName", "port", "protocol", "ready", "serving",
    "terminating", "zone",
)  # fmt: skip
_MAX_ENDPOINTS: Final = 1000
_MAX_ADDRESSES: Final = 100
_MAX_PORTS: Final = 20000
_MAX_HINTS: Final = 8
_HINTS: Final = (("forZones", label_value), ("forNodes", dns1123_subdomain))


def _set_defaults(obj: Object) -> None:
    omit_empty(obj, _KEPT)
    for port in items(obj, "ports"):
        set_default(port, "name", "")
        set_default(port, "protocol", "TCP")
    for endpoint in items(obj, "endpoints"):
        sub(endpoint, "conditions")
        # Only v1beta1 could write it.
        endpoint.pop("deprecatedTopology", None)
        if obj.get("addressType") == "IPv4":
            disambiguate(endpoint, "addresses")
        for key, _ in _HINTS:
            for hint in items(endpoint, "hints", key):
                set_default(hint, "name", "")
    for key in ("endpoints", "ports"):
        obj.setdefault(key, None)


def _validate(obj: Object) -> list[FieldError]:
    kind, endpoints = obj.get("addressType") or "", items(obj, "endpoints")
    out = fe.required_one_of("addressType", kind, _ADDRESS_TYPES)
    if len(endpoints) > _MAX_ENDPOINTS:
        out.append(fe.too_many("endpoints", len(endpoints), _MAX_ENDPOINTS))
    else:
        for i, endpoint in enumerate(endpoints):
            out += _validate_endpoint(endpoint, kind, f"endpoints[{i}]")
    return out + _validate_ports(items(obj, "ports"))


def _validate_endpoint(endpoint: Object, kind: str, where: str) -> list[FieldError]:
    addresses, at, out = items(endpoint, "addresses"), f"{where}.addresses", []
    if not addresses:
        out.append(fe.required(at, "must contain at least 1 address"))
    elif len(addresses) > _MAX_ADDRESSES:
        out.append(fe.too_many(at, len(addresses), _MAX_ADDRESSES))
    for i, address in enumerate(addresses if kind in _ADDRESS_TYPES else ()):
        if kind == "FQDN":
            place = f"{at}[{i}]"
            out += fe.checked(place, address, _domain) if address else [fe.required(place)]
            continue
        if kind == "IPv6" and (wrong := fe.checked(f"{at}[{i}]", address, canonical_ip)):
            out += wrong
            continue
        if (ip := parse_address(address)) is not None and f"IPv{ip_version(ip)}" != kind:
            out.append(fe.invalid(at, address, f"must be an {kind} address"))
        out += validate_reachable_ip(address, f"{at}[{i}]")
    for key, check in (("nodeName", dns1123_subdomain), ("hostname", dns1123_label)):
        if endpoint.get(key) is not None:
            out += fe.checked(f"{where}.{key}", endpoint[key], check)
    for key, check_name in _HINTS:
        names = [hint.get("name", "") for hint in items(endpoint, "hints", key)]
        at = f"{where}.hints.{key}"
        if len(names) > _MAX_HINTS:
            return [*out, fe.too_many(at, len(names), _MAX_HINTS)]
        for i, name in enumerate(names):
            if name in names[:i]:
                out.append(fe.duplicate(f"{at}[{i}].name", name))
            out += fe.checked(f"{at}[{i}].name", name, check_name)
    return out


def _domain(text: str) -> list[str]:
    name = text.removesuffix(".")
    if wrong := dns1123_subdomain(name):
        return wrong
    if "." not in name:
        return ["should be a domain with at least two segments separated by dots"]
    return [each for label in name.split(".") for each in dns1123_label(label)]


def _validate_ports(ports: list[Object]) -> list[FieldError]:
    """Upstream accepts any number as a port."""
    if len(ports) > _MAX_PORTS:
        return [fe.too_many("ports", len(ports), _MAX_PORTS)]
    out: list[FieldError] = []
    names: set[str] = set()
    for i, port in enumerate(ports):
        where, name = f"ports[{i}]", port.get("name") or ""
        if name:
            out += fe.checked(f"{where}.name", name, dns1123_label)
        if name in names:
            out.append(fe.duplicate(f"{where}.name", name))
        names.add(name)
        out += fe.one_of(f"{where}.protocol", port.get("protocol"), PROTOCOLS)
        if port.get("appProtocol") is not None:
            out += fe.checked(f"{where}.appProtocol", port["appProtocol"], qualified_name)
    return out


def _advise(obj: Object) -> list[str]:
    return [
        f"ports[{i}].port: {text}; this port gets no traffic"
        for i, port in enumerate(items(obj, "ports"))
        for text in port_number(port.get("port", 1))
    ]


def _row(obj: Object, now: float) -> list[Any]:
    ports = [
        str(p.get("name", "*")) if p.get("port") is None else str(p["port"])
        for p in items(obj, "ports")
    ]
    addresses = [str(a) for e in items(obj, "endpoints") for a in e.get("addresses") or []]
    return [
        name_of(obj),
        str(obj.get("addressType", "")),
        some(ports, empty="<unset>"),
        some(addresses, empty="<unset>"),
        age_of(obj, now),
    ]


KIND: Final = ResourceType(
    group="discovery.k8s.io",
    version="v1",
    kind="EndpointSlice",
    plural="endpointslices",
    schema="discovery.v1.EndpointSlice",
    printer=Printer(
        (
            NAME,
            Column("AddressType", "addressType specifies the type of address."),
            Column("Ports", "ports specifies the list of network ports."),
            Column("Endpoints", "endpoints is a list of unique endpoints in this slice."),
            AGE,
        ),
        _row,
    ),
    strategy=Strategy(
        set_defaults=_set_defaults,
        validate=_validate,
        advise=_advise,
        immutable=(Immutable("addressType"),),
        has_generation=True,
    ),
)
