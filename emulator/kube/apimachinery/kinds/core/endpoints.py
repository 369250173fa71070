"""Endpoints: the addresses behind a Service (pkg/registry/core/endpoint)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of, some
from podwire.emulator.kube.apimachinery.kinds.addresses import disambiguate, validate_reachable_ip
from podwire.emulator.kube.apimachinery.kinds.ports import PROTOCOLS
from podwire.emulator.kube.apimachinery.names import (
    dns1123_label,
    dns1123_subdomain,
    port_number,
    qualified_name,
)
from podwire.emulator.kube.apimachinery.objects import items, name_of, omit_empty
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


_ADDRESSES: Final = ("addresses", "notReadyAddresses")
# Fields that are stored even if they are empty.
_KEPT: Final = ("appProtocol", "nodeName")


def _set_defaults(obj: Object) -> None:
    omit_empty(obj, _KEPT)
    for subset in items(obj, "subsets"):
        for key in _ADDRESSES:
            for address in items(subset, key):
                disambiguate(address, "ip")
        for port in subset.get("ports") or []:
            if not port.get("protocol"):
                port["protocol"] = "TCP"


def _validate(obj: Object) -> list[FieldError]:
    out: list[FieldError] = []
    for i, subset in enumerate(items(obj, "subsets")):
        where, ports = f"subsets[{i}]", items(subset, "ports")
        if not subset.get("addresses") and not subset.get("notReadyAddresses"):
            text = "must specify `addresses` or `notReadyAddresses`"
            out.append(fe.required(where, text))
        for key in _ADDRESSES:
            for j, address in enumerate(items(subset, key)):
                out += _validate_address(address, f"{where}.{key}[{j}]")
        for j, port in enumerate(ports):
            at, name = f"{where}.ports[{j}]", port.get("name")
            if name:
                out += fe.checked(f"{at}.name", name, dns1123_label)
            elif len(ports) > 1:
                out.append(fe.required(f"{at}.name"))
            out += fe.checked(f"{at}.port", port.get("port") or 0, port_number)
            out += fe.one_of(f"{at}.protocol", port.get("protocol"), PROTOCOLS)
            if port.get("appProtocol") is not None:
                out += fe.checked(f"{at}.appProtocol", port["appProtocol"], qualified_name)
    return out


def _validate_address(address: Object, where: str) -> list[FieldError]:
    out = validate_reachable_ip(address.get("ip"), f"{where}.ip")
    if address.get("hostname"):
        out += fe.checked(f"{where}.hostname", address["hostname"], dns1123_label)
    if address.get("nodeName") is not None:
        out += fe.checked(f"{where}.nodeName", address["nodeName"], dns1123_subdomain)
    return out


def _row(obj: Object, now: float) -> list[Any]:
    found: list[str] = []
    for subset in items(obj, "subsets"):
        addresses = [str(a.get("ip", "")) for a in subset.get("addresses") or []]
        ports = subset.get("ports") or []
        if not ports:
            found += addresses
        for port in ports:
            found += [join_host_port(address, port.get("port", 0)) for address in addresses]
    return [name_of(obj), some(found), age_of(obj, now)]


KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="Endpoints",
    plural="endpoints",
    short_names=("ep",),
    schema="core.v1.Endpoints",
    storage="services/endpoints",
    deprecation="v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice",
    printer=Printer((NAME, Column("Endpoints", "The set of all endpoints."), AGE), _row),
    strategy=Strategy(set_defaults=_set_defaults, validate=_validate, allow_create_on_update=True),
)
