"""Finds the parts of Gateway API's objects that the built-in Gateway does not implement.

Fields are compared with the supported ones, so those of newer definitions are rejected as well.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.gateway.references import GatewayProblem

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from podwire.emulator.kube.apimachinery.objects import Object

# The proxy speaks only plain HTTP/1 to backends.
OTHER_APP_PROTOCOLS: Final = ("kubernetes.io/h2c", "kubernetes.io/wss", "https", "grpc")
_FILTERS: Final = ("RequestHeaderModifier", "RequestRedirect", "URLRewrite")
_NO_PARAMETERS: Final = "the built-in Gateway has no parameters; remove"


def _others(obj: Object | None, supported: str, path: str) -> list[str]:
    known = supported.split()
    return [f"{path}.{key}" for key, value in (obj or {}).items() if value and key not in known]


def _unsupported(parts: Iterable[str], reason: str = "UnsupportedValue") -> GatewayProblem | None:
    listed = ", ".join(parts)
    return (
        GatewayProblem(reason, f"the built-in Gateway does not support {listed}")
        if listed
        else None
    )


def class_problem(gateway_class: Object | None) -> GatewayProblem | None:
    """Return why a GatewayClass is not accepted, or None."""
    if dig(gateway_class, "spec", "parametersRef"):
        return GatewayProblem(
            "InvalidParameters", f"{_NO_PARAMETERS} the class's spec.parametersRef"
        )
    return None


def gateway_problem(gateway: Object) -> GatewayProblem | None:
    """Return why a Gateway is not accepted, apart from its listeners, or None."""
    spec = gateway.get("spec") or {}
    if dig(spec, "infrastructure", "parametersRef"):
        return GatewayProblem(
            "InvalidParameters", f"{_NO_PARAMETERS} spec.infrastructure.parametersRef"
        )
    if spec.get("addresses"):
        return _unsupported(["spec.addresses"], "UnsupportedAddress")
    supported = "gatewayClassName listeners infrastructure"
    if dig(spec, "allowedListeners", "namespaces", "from") in (None, "None"):
        supported += " allowedListeners"
    return _unsupported(_others(spec, supported, "spec"))


def listener_problem(listener: Object) -> GatewayProblem | None:
    """Return why a listener is not accepted, or None."""
    if (protocol := listener["protocol"]) not in ("HTTP", "HTTPS"):
        return _unsupported([f"the protocol {protocol}; use HTTP or HTTPS"], "UnsupportedProtocol")
    parts = _others(listener.get("tls"), "mode certificateRefs", "tls")
    if len(items(listener, "tls", "certificateRefs")) > 1:
        parts.append("more than one of tls.certificateRefs")
    return _unsupported(parts)


def route_problem(route: Object) -> GatewayProblem | None:
    """Return why an HTTPRoute is not accepted, or None."""
    parts = _others(route.get("spec"), "parentRefs hostnames rules", "spec")
    for number, rule in enumerate(items(route, "spec", "rules")):
        parts += _rule_parts(rule, f"spec.rules[{number}]")
    return _unsupported(dict.fromkeys(parts))


def _rule_parts(rule: Object, path: str) -> Iterator[str]:
    yield from _others(rule, "name matches filters backendRefs", path)
    for number, backend in enumerate(items(rule, "backendRefs")):
        supported = "group kind namespace name port weight"
        yield from _others(backend, supported, f"{path}.backendRefs[{number}]")
    for each in items(rule, "filters"):
        if each["type"] not in _FILTERS:
            yield f"the filter {each['type']} in {path}"
    for match in items(rule, "matches"):
        for each in (match.get("path"), *items(match, "headers"), *items(match, "queryParams")):
            if dig(each, "type") not in (None, "Exact", "PathPrefix"):
                yield f"the match type {dig(each, 'type')} in {path}"
