"""Finds the parts of Gateway API's objects that the built-in Gateway does not implement.

Fields are compared with the supported ones, so those of newer definitions are rejected as well.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.gateway.expressions import expression_error
from podwire.emulator.kube.gateway.mirrors import filters_of
from podwire.emulator.kube.gateway.references import GatewayProblem

if TYPE_CHECKING:
    from collections.abc import Container, Iterator, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

# The values of a Service port's ``appProtocol`` that the proxy cannot speak: it sends only plain
# HTTP/1 to backends.
OTHER_APP_PROTOCOLS: Final = ("kubernetes.io/h2c", "kubernetes.io/wss", "https", "grpc")
# How long the proxy waits for a connection to an endpoint before it tries another one.
CONNECT_TIMEOUT_S: Final = 5.0

# What the built-in Gateway implements.
_GATEWAY_FIELDS: Final = ("gatewayClassName", "listeners", "infrastructure")
_PROTOCOLS: Final = ("HTTP", "HTTPS")
_TLS_FIELDS: Final = ("mode", "certificateRefs")
_ROUTE_FIELDS: Final = ("parentRefs", "hostnames", "rules")
_RULE_FIELDS: Final = ("name", "matches", "filters", "backendRefs", "timeouts")
_TIMEOUT_FIELDS: Final = ("request", "backendRequest")
_BACKEND_FIELDS: Final = ("group", "kind", "namespace", "name", "port", "weight", "filters")
_FILTERS: Final = (
    "RequestHeaderModifier",
    "RequestMirror",
    "RequestRedirect",
    "ResponseHeaderModifier",
    "URLRewrite",
)
_MIRROR_FIELDS: Final = ("backendRef", "percent", "fraction")
_MATCH_TYPES: Final = ("Exact", "PathPrefix", "RegularExpression")
# With another value of these response headers, clients could not find the end of the body.
_FRAMING_HEADERS: Final = ("content-length", "transfer-encoding")
# Upstream's names for the above, which a GatewayClass reports in alphabetical order.  Regular
# expressions have no name.
FEATURES: Final = (
    "Gateway",
    "GatewayHTTPListenerIsolation",
    "GatewayHTTPSListenerDetectMisdirectedRequests",
    "GatewayPort8080",
    "HTTPRoute",
    "HTTPRoute303RedirectStatusCode",
    "HTTPRoute307RedirectStatusCode",
    "HTTPRoute308RedirectStatusCode",
    "HTTPRouteBackendProtocolWebSocket",
    "HTTPRouteBackendRequestHeaderModification",
    "HTTPRouteBackendRequestRedirect",
    "HTTPRouteBackendTimeout",
    "HTTPRouteBackendURLRewrite",
    "HTTPRouteDestinationPortMatching",
    "HTTPRouteHostRewrite",
    "HTTPRouteMethodMatching",
    "HTTPRouteNamedRouteRule",
    "HTTPRouteParentRefPort",
    "HTTPRoutePathRedirect",
    "HTTPRoutePathRewrite",
    "HTTPRoutePortRedirect",
    "HTTPRouteQueryParamMatching",
    "HTTPRouteRequestMirror",
    "HTTPRouteRequestMultipleMirrors",
    "HTTPRouteRequestPercentageMirror",
    "HTTPRouteRequestTimeout",
    "HTTPRouteResponseHeaderModification",
    "HTTPRouteSchemeRedirect",
    "ReferenceGrant",
)

_NO_PARAMETERS: Final = "the built-in Gateway has no parameters; remove"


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
        return _unsupported(["spec.addresses"], reason="UnsupportedAddress")
    supported = [*_GATEWAY_FIELDS]
    # ListenerSets are not implemented, so the field may be present only if it admits none.
    if dig(spec, "allowedListeners", "namespaces", "from") in (None, "None"):
        supported.append("allowedListeners")
    return _unsupported(_other_fields(spec, supported, path="spec"))


def listener_problem(listener: Object) -> GatewayProblem | None:
    """Return why a listener is not accepted, or None."""
    protocol = listener["protocol"]
    if protocol not in _PROTOCOLS:
        return _unsupported(
            [f"the protocol {protocol}; use HTTP or HTTPS"], reason="UnsupportedProtocol"
        )
    parts = _other_fields(listener.get("tls"), _TLS_FIELDS, path="tls")
    if len(items(listener, "tls", "certificateRefs")) > 1:
        parts.append("more than one of tls.certificateRefs")
    return _unsupported(parts)


def route_problem(route: Object) -> GatewayProblem | None:
    """Return why a well-formed HTTPRoute is not accepted, or None."""
    parts = _other_fields(route.get("spec"), _ROUTE_FIELDS, path="spec")
    for index, rule in enumerate(items(route, "spec", "rules")):
        parts += _unsupported_parts_of_rule(rule, path=f"spec.rules[{index}]")
    return _unsupported(parts) or _expression_problem(route)


def may_restrict(route: Object) -> bool:
    """Return whether a route with valid matches has a filter that may reject requests."""
    rules = items(route, "spec", "rules")
    types = {each["type"] for rule in rules for _, each in filters_of(rule)}
    return not types <= {*_FILTERS, "CORS"} and _expression_problem(route) is None


def _unsupported_parts_of_rule(rule: Object, path: str) -> Iterator[str]:
    """Yield a phrase for each field, filter and match type of a rule that is not implemented."""
    yield from _other_fields(rule, _RULE_FIELDS, path)
    for index, backend in enumerate(items(rule, "backendRefs")):
        yield from _other_fields(backend, _BACKEND_FIELDS, path=f"{path}.backendRefs[{index}]")
    yield from _other_fields(rule.get("timeouts"), _TIMEOUT_FIELDS, path=f"{path}.timeouts")
    for place, each_filter in filters_of(rule):
        yield from _unsupported_parts_of_filter(each_filter, path=f"{path}.{place}")
    for _, condition in _conditions_of(rule):
        match_type = dig(condition, "type")
        if match_type is not None and match_type not in _MATCH_TYPES:
            yield f"the match type {match_type} in {path}"


def _unsupported_parts_of_filter(each_filter: Object, path: str) -> Iterator[str]:
    if each_filter["type"] not in _FILTERS:
        yield f"the filter {each_filter['type']} in {path}"
    mirror = each_filter.get("requestMirror")
    yield from _other_fields(mirror, _MIRROR_FIELDS, path=f"{path}.requestMirror")
    modifier = each_filter.get("responseHeaderModifier")
    names = [entry["name"] for entry in (*items(modifier, "set"), *items(modifier, "add"))]
    for name in (*names, *items(modifier, "remove")):
        if name.lower() in _FRAMING_HEADERS:
            yield f"changing the response header {name} in {path}"


def _conditions_of(rule: Object) -> Iterator[tuple[str, Object]]:
    """Yield the conditions of a rule's matches on paths, headers and parameters, with a path."""
    for match_index, match in enumerate(items(rule, "matches")):
        yield f"matches[{match_index}].path", match.get("path")
        for field in ("headers", "queryParams"):
            for index, condition in enumerate(items(match, field)):
                yield f"matches[{match_index}].{field}[{index}]", condition


def _expression_problem(route: Object) -> GatewayProblem | None:
    """Return the problem of a route's first invalid regular expression, or None."""
    for index, rule in enumerate(items(route, "spec", "rules")):
        for path, condition in _conditions_of(rule):
            if dig(condition, "type") != "RegularExpression":
                continue
            if error := expression_error(condition.get("value", "/")):
                message = f"spec.rules[{index}].{path} is not a valid RE2 expression: {error}"
                return GatewayProblem("UnsupportedValue", message)
    return None


def _other_fields(obj: Object | None, supported: Container[str], path: str) -> list[str]:
    """Return the paths of the fields that have a value and are not among ``supported``."""
    fields = obj or {}
    return [f"{path}.{name}" for name, value in fields.items() if value and name not in supported]


def _unsupported(parts: Sequence[str], reason: str = "UnsupportedValue") -> GatewayProblem | None:
    """Return the problem that lists each unsupported part once, or None if there are none."""
    if not parts:
        return None
    distinct = ", ".join(dict.fromkeys(parts))
    return GatewayProblem(reason, f"the built-in Gateway does not support {distinct}")
