"""IPAddress: an address that is taken, and by what (pkg/registry/networking/ipaddress)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import NAME, Column, Printer
from podwire.emulator.kube.apimachinery.kinds.addresses import canonical_ip
from podwire.emulator.kube.apimachinery.names import dns1123_subdomain, path_segment
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of, omit_empty
from podwire.emulator.kube.apimachinery.resources import Immutable, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_MANAGED_BY: Final = "ipaddress.kubernetes.io/managed-by"
_ALLOCATOR: Final = "ipallocator.k8s.io"


def of_service(address: str, service: Object, uid: str, created: str) -> Object:
    """Return the IPAddress of a cluster IP, ready to store: a valid Service makes it valid."""
    family = "IPv6" if ":" in address else "IPv4"
    labels = {"ipaddress.kubernetes.io/ip-family": family, _MANAGED_BY: _ALLOCATOR}
    parent = {"resource": "services", "namespace": namespace_of(service), "name": name_of(service)}
    return {
        "kind": KIND.kind,
        "apiVersion": KIND.group_version,
        "metadata": {"name": address, "labels": labels, "uid": uid, "creationTimestamp": created},
        "spec": {"parentRef": parent},
    }


def is_allocated(obj: Object) -> bool:
    """Whether the API server manages it; others belong to their creators."""
    return bool(dig(obj, "metadata", "labels", _MANAGED_BY) == _ALLOCATOR)


def _validate(obj: Object) -> list[FieldError]:
    parent, where = dig(obj, "spec", "parentRef"), "spec.parentRef"
    if parent is None:
        return [fe.required(where)]
    out: list[FieldError] = []
    if parent.get("group"):
        out += fe.checked(f"{where}.group", parent["group"], dns1123_subdomain)
    for key in ("resource", "name", "namespace"):
        if parent.get(key):
            out += fe.checked(f"{where}.{key}", parent[key], path_segment)
        elif key != "namespace":
            out.append(fe.required(f"{where}.{key}"))
    return out


def _row(obj: Object, now: float) -> list[Any]:
    parent = dig(obj, "spec", "parentRef") or {}
    resource = ".".join(filter(None, (parent.get("resource"), parent.get("group")))).lower()
    parts = (resource, parent.get("namespace"), parent.get("name"))
    return [name_of(obj), "/".join(filter(None, parts)) or "<none>"]


KIND: Final = ResourceType(
    group="networking.k8s.io",
    version="v1",
    kind="IPAddress",
    plural="ipaddresses",
    namespaced=False,
    short_names=("ip",),
    schema="networking.v1.IPAddress",
    printer=Printer((NAME, Column("ParentRef", "The object that owns the address.")), _row),
    strategy=Strategy(
        validate_name=canonical_ip,
        set_defaults=omit_empty,
        validate=_validate,
        immutable=(Immutable("spec.parentRef", fe.as_json),),
    ),
)
