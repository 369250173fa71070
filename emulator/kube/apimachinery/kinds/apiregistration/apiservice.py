"""APIService (k8s.io/kube-aggregator): who serves a group and version.

Without ``spec.service`` it is the API server itself.  Otherwise requests are passed on to that
Service (agents/apiserver/aggregation), which also writes the condition Available.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of
from podwire.emulator.kube.apimachinery.names import (
    dns1035_label,
    dns1123_subdomain,
    path_segment,
    port_number,
)
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, set_default
from podwire.emulator.kube.apimachinery.resources import STATUS, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

AVAILABLE: Final = "Available"
HTTPS_PORT: Final = 443
MAX_GROUP_PRIORITY: Final = 20_000
MAX_VERSION_PRIORITY: Final = 1_000


def local(at: str) -> Object:
    """The condition of a group that the API server serves itself; ``at`` is a time."""
    return {
        "type": AVAILABLE,
        "status": "True",
        "lastTransitionTime": at,
        "reason": "Local",
        "message": "Local APIServices are always available",
    }


def _set_defaults(obj: Object) -> None:
    if isinstance(service := dig(obj, "spec", "service"), dict):
        set_default(service, "port", HTTPS_PORT)


def _prepare(obj: Object) -> None:
    if not dig(obj, "spec", "service"):
        obj["status"] = {"conditions": [local(obj["metadata"]["creationTimestamp"])]}


def _validate(obj: Object) -> list[FieldError]:
    spec = obj.get("spec") or {}
    group, version = str(spec.get("group") or ""), str(spec.get("version") or "")
    found = []
    if name_of(obj) != (wanted := f"{version}.{group}"):
        text = f'must be `spec.version+"."+spec.group`: "{wanted}"'
        found.append(fe.invalid("metadata.name", name_of(obj), text))
    if group:
        found += fe.checked("spec.group", group, dns1123_subdomain)
    elif version != "v1":
        text = "only v1 may have an empty group and it better be legacy kube"
        found.append(fe.required("spec.group", text))
    found += fe.checked("spec.version", version, dns1035_label)
    for field, limit in (
        ("groupPriorityMinimum", MAX_GROUP_PRIORITY),
        ("versionPriority", MAX_VERSION_PRIORITY),
    ):
        value = spec.get(field) or 0
        if not 0 < value <= limit:
            text = f"must be positive and less than {limit}"
            found.append(fe.invalid(f"spec.{field}", value, text))
    return found + _check_service(spec)


def _check_service(spec: Object) -> list[FieldError]:
    service, bundle = spec.get("service"), spec.get("caBundle")
    insecure = bool(spec.get("insecureSkipTLSVerify"))
    found = []
    if service is None:
        if bundle:
            size = f"{len(bundle) * 3 // 4 - bundle.count('=')} bytes"
            text = "local APIServices may not have a caBundle"
            found.append(fe.invalid("spec.caBundle", size, text))
        if insecure:
            text = "local APIServices may not have insecureSkipTLSVerify"
            found.append(fe.invalid("spec.insecureSkipTLSVerify", insecure, text))
        return found
    found += [
        fe.required(f"spec.service.{field}")
        for field in ("namespace", "name")
        if not service.get(field)
    ]
    port = service.get("port")
    found += [
        fe.invalid("spec.service.port", port, f"port is not valid: {text}")
        for text in port_number(port)
    ]
    if insecure and bundle:
        text = "may not be true if caBundle is present"
        found.append(fe.invalid("spec.insecureSkipTLSVerify", insecure, text))
    return found


def condition(obj: Object) -> Object:
    """The condition Available of an APIService, {} if it has none yet."""
    found = items(obj, "status", "conditions")
    return next((each for each in found if each.get("type") == AVAILABLE), {})


def _row(obj: Object, now: float) -> list[Any]:
    service = dig(obj, "spec", "service")
    where = f"{service.get('namespace')}/{service.get('name')}" if service else "Local"
    found = condition(obj)
    status = str(found.get("status") or "Unknown")
    if status != "True" and found.get("reason"):
        status += f" ({found['reason']})"
    return [name_of(obj), where, status, age_of(obj, now)]


KIND: Final = ResourceType(
    group="apiregistration.k8s.io",
    version="v1",
    kind="APIService",
    plural="apiservices",
    namespaced=False,
    subresources=(STATUS,),
    categories=("api-extensions",),
    schema="apiregistration.v1.APIService",
    printer=Printer(
        (
            NAME,
            Column("Service", "The reference to the service that hosts this API endpoint."),
            Column("Available", "Whether this service is available."),
            AGE,
        ),
        _row,
    ),
    strategy=Strategy(
        validate_name=path_segment,
        set_defaults=_set_defaults,
        prepare_for_create=_prepare,
        validate=_validate,
        status_metadata=(),
        allow_unconditional_update=False,
    ),
)
