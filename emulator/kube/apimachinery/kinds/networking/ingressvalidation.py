"""Validation of Ingresses (pkg/apis/networking/validation/validation.go, ValidateIngressSpec)."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.kinds.addresses import parse_address
from podwire.emulator.kube.apimachinery.names import (
    SUBDOMAIN_PATTERN,
    dns1035_label,
    dns1123_subdomain,
    path_segment,
    port_name,
    port_number,
)
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_PATH_TYPES: Final = ("Exact", "ImplementationSpecific", "Prefix")
_NOT_IN_PATHS: Final = ("//", "/./", "/../", "%2f", "%2F")
_NOT_AT_THE_END: Final = ("/..", "/.")
_WILDCARD: Final = r"\*\." + SUBDOMAIN_PATTERN
_WILDCARD_RE: Final = re.compile(_WILDCARD)


def validate_ingress(obj: Object) -> list[FieldError]:
    """Everything below ``spec``."""
    spec = obj.get("spec") or {}
    out: list[FieldError] = []
    rules = items(spec, "rules")
    if not rules and spec.get("defaultBackend") is None:
        text = "either `defaultBackend` or `rules` must be specified"
        out.append(fe.invalid("spec", fe.Text("[]networking.IngressRule(nil)"), text))
    if spec.get("defaultBackend") is not None:
        out += _backend(spec["defaultBackend"], "spec.defaultBackend")
    for i, rule in enumerate(rules):
        out += _rule(rule, f"spec.rules[{i}]")
    for i, tls in enumerate(items(spec, "tls")):
        for j, host in enumerate(items(tls, "hosts")):
            out += fe.checked(f"spec.tls[{i}].hosts[{j}]", host, _host)
        if tls.get("secretName"):
            out += fe.checked(f"spec.tls[{i}].secretName", tls["secretName"], dns1123_subdomain)
    if spec.get("ingressClassName") is not None:
        out += fe.checked("spec.ingressClassName", spec["ingressClassName"], dns1123_subdomain)
    return out


def _host(host: str) -> list[str]:
    if "*" not in host:
        return dns1123_subdomain(host)
    out = ["must be no more than 253 characters"] if len(host) > 253 else []
    if _WILDCARD_RE.fullmatch(host):
        return out
    return [
        *out,
        "a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, "
        "which must consist of lower case alphanumeric characters, '-' or '.' and end with an "
        f"alphanumeric character (e.g. '*.example.com', regex used for validation is "
        f"'{_WILDCARD}')",
    ]


def _rule(rule: Object, where: str) -> list[FieldError]:
    out: list[FieldError] = []
    host = str(rule.get("host") or "")
    if host:
        if parse_address(host) is not None:
            text = "must be a DNS name, not an IP address"
            out.append(fe.invalid(f"{where}.host", host, text))
        out += fe.checked(f"{where}.host", host, _host)
    if rule.get("http") is None:
        return out
    paths = items(rule, "http", "paths")
    if not paths:
        out.append(fe.required(f"{where}.http.paths"))
    for i, path in enumerate(paths):
        out += _path(path, f"{where}.http.paths[{i}]")
    return out


def _path(path: Object, where: str) -> list[FieldError]:
    kind, text = path.get("pathType"), str(path.get("path") or "")
    if kind is None:
        return [fe.required(f"{where}.pathType", "pathType must be specified")]
    out: list[FieldError] = []
    if kind not in _PATH_TYPES:
        out.append(fe.not_supported(f"{where}.pathType", kind, _PATH_TYPES))
    elif not text.startswith("/") and (text or kind != "ImplementationSpecific"):
        out.append(fe.invalid(f"{where}.path", text, "must be an absolute path"))
    if kind in ("Exact", "Prefix"):
        wrong = [f"must not contain '{part}'" for part in _NOT_IN_PATHS if part in text]
        wrong += [f"cannot end with '{end}'" for end in _NOT_AT_THE_END if text.endswith(end)]
        out += [fe.invalid(f"{where}.path", text, found) for found in wrong]
    return out + _backend(path.get("backend") or {}, f"{where}.backend")


def _backend(backend: Object, where: str) -> list[FieldError]:
    service, resource = backend.get("service"), backend.get("resource")
    if service is not None and resource is not None:
        return [fe.invalid(where, "", "cannot set both resource and service backends")]
    if resource is not None:
        return validate_reference(resource, f"{where}.resource")
    if service is None:
        return [fe.invalid(where, "", "resource or service backend is required")]
    out = fe.required_checked(f"{where}.service.name", service.get("name"), dns1035_label)
    name: Any = dig(service, "port", "name")
    number: Any = dig(service, "port", "number")
    if name and number:
        out.append(fe.invalid(where, "", "cannot set both port name & port number"))
    elif name:
        out += fe.checked(f"{where}.service.port.name", name, port_name)
    elif number:
        out += fe.checked(f"{where}.service.port.number", number, port_number)
    else:
        out.append(fe.required(where, "port name or number is required"))
    return out


def validate_reference(reference: Object, where: str) -> list[FieldError]:
    """A reference to an object of any kind (validateIngressTypedLocalObjectReference)."""
    out: list[FieldError] = []
    if reference.get("apiGroup") is not None:
        out += fe.checked(f"{where}.apiGroup", reference["apiGroup"], dns1123_subdomain)
    for key in ("kind", "name"):
        if not reference.get(key):
            out.append(fe.required(f"{where}.{key}", f"{key} is required"))
        else:
            out += fe.checked(f"{where}.{key}", reference[key], path_segment)
    return out
