"""The CustomResourceDefinitions of Gateway API's four kinds, as in upstream's standard channel.

Each schema is assembled from the inside out, with the short forms of ``schema.builders``.  For
example, ``record("name port", name=…, port=…)`` is an object with two required fields, and
``checked(schema, rule, message)`` adds a CEL rule.  The limits and defaults are upstream's.  Fields
that the built-in Gateway rejects are ``OPAQUE``: they are stored without validation.

The real kube-apiserver must accept the definitions too.  It estimates the cost of each CEL rule
from the limits of the lists and strings that the rule reads, so all of these need a limit.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.schema.builders import (
    OPAQUE,
    SELECTOR,
    TEXT,
    array,
    checked,
    choice,
    number,
    record,
)
from podwire.emulator.kube.client.addon_kinds import GATEWAY_GROUP
from podwire.emulator.kube.gateway import kinds

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource


def _text(max_length: int, pattern: str = "") -> Object:
    """Return the schema of a string that is not empty."""
    schema = TEXT | {"minLength": 1, "maxLength": max_length}
    if pattern:
        schema["pattern"] = pattern
    return schema


def _list(item: Object, *, max_items: int, min_items: int = 0) -> Object:
    return array(item) | {"minItems": min_items, "maxItems": max_items}


def _default(schema: Object, value: object) -> Object:
    return schema | {"default": value}


def _by_name(schema: Object) -> Object:
    """Make a list one whose items have unique names, by which server-side apply merges them."""
    return schema | {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]}


def _union(**members: tuple[str, Object]) -> Object:
    """Return the schema of an object whose ``type`` selects one of its fields.

    Each keyword is a value of ``type``, with the name and the schema of the field that it selects.
    """
    schema = record("type", type=choice(*members), **dict(members.values()))
    for kind, (field, _) in members.items():
        rule = f"(self.type == '{kind}') == has(self.{field})"
        schema = checked(schema, rule, f"{field} must be specified if and only if type is {kind}")
    return schema


# Values that several kinds use.
_LABEL: Final = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_DOMAIN: Final = rf"{_LABEL}(\.{_LABEL})*"
_NAME: Final = _text(max_length=253)
_DNS_NAME: Final = _text(max_length=253, pattern=f"^{_DOMAIN}$")
_HOSTNAME: Final = _text(max_length=253, pattern=rf"^(\*\.)?{_DOMAIN}$")
_NAMESPACE: Final = _text(max_length=63, pattern=f"^{_LABEL}$")
_GROUP: Final = TEXT | {"maxLength": 253, "pattern": f"^$|^{_DOMAIN}$"}
_KIND: Final = _text(max_length=63, pattern="^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$")
_PORT: Final = number(1, 65535)
_TOKEN: Final = _text(max_length=256, pattern=r"^[A-Za-z0-9!#$%&'*+\-.^_\x60|~]+$")
_STRINGS: Final = {"type": "object", "additionalProperties": TEXT, "maxProperties": 16}


def _reference(default_group: str, default_kind: str, **other_fields: Object) -> Object:
    """Return the schema of a reference to another object."""
    return record(
        "name",
        group=_default(_GROUP, default_group),
        kind=_default(_KIND, default_kind),
        name=_NAME,
        namespace=_NAMESPACE,
        **other_fields,
    )


def _pending(*types: str) -> Object:
    """Return the schema of a status that waits for a controller."""
    waiting = {"status": "Unknown", "reason": "Pending", "message": "Waiting for controller"}
    waiting["lastTransitionTime"] = "1970-01-01T00:00:00Z"
    return _default(OPAQUE, {"conditions": [{"type": type_, **waiting} for type_ in types]})


# GatewayClass
_CLASS: Final = record(
    "controllerName",
    controllerName=checked(
        _text(max_length=253, pattern=rf"^{_DOMAIN}/[A-Za-z0-9/\-._~%!$&'()*+,;=:]+$"),
        "self == oldSelf",
        "Value is immutable",
    ),
    description=TEXT | {"maxLength": 64},
    parametersRef=OPAQUE,
)

# Gateway
_FROM: Final = _default(choice("All", "Selector", "Same"), "Same")
_ALLOWED_ROUTES: Final = record(
    namespaces=_default(record(selector=SELECTOR, **{"from": _FROM}), {"from": "Same"}),
    kinds=_list(record("kind", group=_default(_GROUP, GATEWAY_GROUP), kind=_KIND), max_items=8),
)
_TLS: Final = record(
    mode=_default(choice("Terminate", "Passthrough"), "Terminate"),
    certificateRefs=_list(_reference("", "Secret"), max_items=64),
    options=_STRINGS,
)
_LISTENER: Final = record(
    "name port protocol",
    name=_DNS_NAME,
    hostname=_HOSTNAME,
    port=_PORT,
    protocol=_text(max_length=255),
    allowedRoutes=_default(_ALLOWED_ROUTES, {"namespaces": {"from": "Same"}}),
    tls=checked(
        _TLS,
        "self.mode != 'Terminate' || has(self.options) || "
        "has(self.certificateRefs) && size(self.certificateRefs) > 0",
        "certificateRefs or options must be specified when mode is Terminate",
    ),
)
_LISTENERS: Final = checked(
    _by_name(_list(_LISTENER, max_items=64, min_items=1)),
    "self.all(l, !(l.protocol in ['HTTP', 'TCP', 'UDP'] && has(l.tls)))",
    "tls must not be specified for protocols ['HTTP', 'TCP', 'UDP']",
    "self.all(l, l.protocol != 'HTTPS' || !has(l.tls) || l.tls.mode == 'Terminate')",
    "tls mode must be Terminate for protocol HTTPS",
    "self.all(l, l.protocol != 'TLS' || has(l.tls))",
    "tls mode must be set for protocol TLS",
    "self.all(l, !(l.protocol in ['TCP', 'UDP'] && has(l.hostname)))",
    "hostname must not be specified for protocols ['TCP', 'UDP']",
    "self.all(a, self.exists_one(b, a.port == b.port && a.protocol == b.protocol && "
    "(has(a.hostname) ? a.hostname : '') == (has(b.hostname) ? b.hostname : '')))",
    "Combination of port, protocol and hostname must be unique for each listener",
)
_IP_ADDRESS: Final = {"anyOf": [{"format": "ipv4"}, {"format": "ipv6"}]}
_ADDRESS: Final = checked(
    record(type=_default(_NAME, "IPAddress"), value=TEXT | {"maxLength": 253}),
    f"self.type != 'Hostname' || !has(self.value) || self.value.matches(r'{_HOSTNAME['pattern']}')",
    "Hostname value must be empty or contain only valid characters",
) | {
    "oneOf": [
        {"properties": {"type": {"enum": ["IPAddress"]}, "value": _IP_ADDRESS}},
        {"properties": {"type": {"not": {"enum": ["IPAddress"]}}}},
    ]
}
_ADDRESSES: Final = checked(
    _list(_ADDRESS, max_items=16),
    "self.all(a, !(a.type in ['IPAddress', 'Hostname']) || !has(a.value) || "
    "self.exists_one(b, b.type == a.type && has(b.value) && b.value == a.value))",
    "IPAddress and Hostname values must be unique",
)
_GATEWAY: Final = record(
    "gatewayClassName listeners",
    gatewayClassName=_NAME,
    listeners=_LISTENERS,
    addresses=_ADDRESSES,
    infrastructure=record(labels=_STRINGS, annotations=_STRINGS, parametersRef=OPAQUE),
    allowedListeners=OPAQUE,
    tls=OPAQUE,
)

# HTTPRoute
_ROOT: Final = {"type": "PathPrefix", "value": "/"}
_PATH: Final = checked(
    record(
        type=_default(choice("Exact", "PathPrefix", "RegularExpression"), "PathPrefix"),
        value=_default(TEXT | {"maxLength": 1024}, "/"),
    ),
    "self.type == 'RegularExpression' || self.value.startsWith('/')",
    "value must be an absolute path and start with '/' when type one of ['Exact', 'PathPrefix']",
    "self.type == 'RegularExpression' || !self.value.matches('//|/[.][.]?(/|$)|%2[fF]')",
    "must not contain '//', '%2F' or the segments '.' and '..'",
    "self.type == 'RegularExpression' || "
    'self.value.matches("^([-A-Za-z0-9/._~!$&\'()*+,;=:@]|%[0-9a-fA-F]{2})*$")',
    "must only contain valid characters of a URL's path",
)
_COMPARISON: Final = _default(choice("Exact", "RegularExpression"), "Exact")
_VALUES: Final = _by_name(
    _list(
        record("name value", type=_COMPARISON, name=_TOKEN, value=_text(max_length=4096)),
        max_items=16,
    )
)
_MATCH: Final = record(
    path=_default(_PATH, _ROOT),
    headers=_VALUES,
    queryParams=_VALUES,
    method=choice("GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH"),
)
_HEADERS: Final = _by_name(
    _list(record("name value", name=_TOKEN, value=_text(max_length=4096)), max_items=16)
)
_HEADER_NAMES: Final = _list(TEXT, max_items=16) | {"x-kubernetes-list-type": "set"}
_MODIFIER: Final = record(set=_HEADERS, add=_HEADERS, remove=_HEADER_NAMES)
_NEW_PATH: Final = _union(
    ReplaceFullPath=("replaceFullPath", TEXT | {"maxLength": 1024}),
    ReplacePrefixMatch=("replacePrefixMatch", TEXT | {"maxLength": 1024}),
)
_REDIRECT: Final = record(
    scheme=choice("http", "https"),
    hostname=_DNS_NAME,
    path=_NEW_PATH,
    port=_PORT,
    statusCode={"type": "integer", "enum": [301, 302, 303, 307, 308], "default": 302},
)
_MAX_INT32: Final = 2**31 - 1


def _backend(**other_fields: Object) -> Object:
    """Return the schema of a reference to a backend."""
    return checked(
        _reference("", "Service", port=_PORT, **other_fields),
        "self.group != '' || self.kind != 'Service' || has(self.port)",
        "Must have port for Service reference",
    )


_FRACTION: Final = checked(
    record(
        "numerator",
        numerator=number(0, _MAX_INT32),
        denominator=_default(number(1, _MAX_INT32), 100),
    ),
    "self.numerator <= self.denominator",
    "numerator must be less than or equal to denominator",
)
_MIRROR: Final = checked(
    record("backendRef", backendRef=_backend(), percent=number(0, 100), fraction=_FRACTION),
    "!has(self.percent) || !has(self.fraction)",
    "Only one of percent or fraction may be specified in HTTPRequestMirrorFilter",
)
# The filters that the built-in Gateway implements, by type: the field and schema of the settings.
FILTER_SETTINGS: Final = {
    "RequestHeaderModifier": ("requestHeaderModifier", _MODIFIER),
    "ResponseHeaderModifier": ("responseHeaderModifier", _MODIFIER),
    "RequestMirror": ("requestMirror", _MIRROR),
    "RequestRedirect": ("requestRedirect", _REDIRECT),
    "URLRewrite": ("urlRewrite", record(hostname=_DNS_NAME, path=_NEW_PATH)),
}
_FILTER: Final = _union(
    **FILTER_SETTINGS, ExtensionRef=("extensionRef", OPAQUE), CORS=("cors", OPAQUE)
)
_FILTERS: Final = checked(
    _list(_FILTER, max_items=16),
    "self.filter(f, has(f.requestRedirect) || has(f.urlRewrite)).size() <= 1",
    "May specify one RequestRedirect or one URLRewrite filter, but not both",
    "self.filter(f, has(f.requestHeaderModifier)).size() <= 1",
    "RequestHeaderModifier filter cannot be repeated",
    "self.filter(f, has(f.responseHeaderModifier)).size() <= 1",
    "ResponseHeaderModifier filter cannot be repeated",
)
_BACKEND: Final = _backend(weight=_default(number(0, 1_000_000), 1), filters=_FILTERS)
_DURATION: Final = TEXT | {"pattern": "^([0-9]{1,5}(h|m|s|ms)){1,4}$"}
TIMEOUTS: Final = checked(
    record(request=_DURATION, backendRequest=_DURATION),
    "!has(self.request) || !has(self.backendRequest) || duration(self.request) == duration('0s') "
    "|| duration(self.backendRequest) <= duration(self.request)",
    "backendRequest timeout cannot be longer than request timeout",
)
# Parts of the CEL rules below; ``f`` is a filter.
_HAS_ONE_PREFIX: Final = "size(self.matches) == 1 && self.matches[0].path.type == 'PathPrefix'"
_REPLACES_PREFIX: Final = (
    "f.?urlRewrite.path.replacePrefixMatch.hasValue() || "
    "f.?requestRedirect.path.replacePrefixMatch.hasValue()"
)
_RULE: Final = checked(
    record(
        name=_DNS_NAME,
        matches=_default(_list(_MATCH, max_items=64), [{"path": _ROOT}]),
        filters=_FILTERS,
        backendRefs=_list(_BACKEND, max_items=16),
        timeouts=TIMEOUTS,
        retry=OPAQUE,
    ),
    "!has(self.backendRefs) || size(self.backendRefs) == 0 || !has(self.filters) || "
    "self.filters.all(f, !has(f.requestRedirect))",
    "RequestRedirect filter must not be used together with backendRefs",
    f"!has(self.filters) || {_HAS_ONE_PREFIX} || !self.filters.exists(f, {_REPLACES_PREFIX})",
    "When using path.replacePrefixMatch, exactly one PathPrefix match must be specified",
    f"!has(self.backendRefs) || {_HAS_ONE_PREFIX} || "
    f"!self.backendRefs.exists(b, has(b.filters) && b.filters.exists(f, {_REPLACES_PREFIX}))",
    "Within backendRefs, when using path.replacePrefixMatch, exactly one PathPrefix match must be "
    "specified",
)
_ROUTE: Final = record(
    parentRefs=_list(
        _reference(GATEWAY_GROUP, "Gateway", sectionName=_DNS_NAME, port=_PORT), max_items=32
    ),
    hostnames=_list(_HOSTNAME, max_items=16),
    rules=_default(_list(_RULE, max_items=16), [{"matches": [{"path": _ROOT}]}]),
)

# ReferenceGrant
_SOURCE: Final = record("group kind namespace", group=_GROUP, kind=_KIND, namespace=_NAMESPACE)
_TARGET: Final = record("group kind", group=_GROUP, kind=_KIND, name=_NAME)
_GRANT: Final = record(
    "from to",
    **{"from": _list(_SOURCE, max_items=16, min_items=1)},
    to=_list(_TARGET, max_items=16, min_items=1),
)

# kube-apiserver requires this annotation of each definition in a group below k8s.io.
_APPROVAL: Final = {"api-approved.kubernetes.io": "unapproved, Podwire's subset of Gateway API"}


def _definition(
    resource: Resource,
    *,
    short_names: list[str],
    spec: Object,
    status: Object | None,
    columns: dict[str, str],
) -> Object:
    """Return a CustomResourceDefinition; ``columns`` has the JSONPaths for ``kubectl get``."""
    schema = record("spec", apiVersion=TEXT, kind=TEXT, metadata={"type": "object"}, spec=spec)
    printer_columns = [
        {"name": name, "type": "string", "jsonPath": path} for name, path in columns.items()
    ]
    printer_columns.append(
        {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"}
    )
    version = {
        "served": True,
        "schema": {"openAPIV3Schema": schema},
        "additionalPrinterColumns": printer_columns,
    }
    if status is not None:
        schema["properties"]["status"] = status
        version["subresources"] = {"status": {}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": resource.qualified, "annotations": _APPROVAL},
        "spec": {
            "group": resource.group,
            "names": {
                "kind": resource.kind,
                "plural": resource.plural,
                "singular": resource.kind.lower(),
                "shortNames": short_names,
                "categories": ["gateway-api"],
            },
            "scope": "Namespaced" if resource.namespaced else "Cluster",
            "versions": [
                version | {"name": "v1", "storage": True},
                version | {"name": "v1beta1", "storage": False},
            ],
        },
    }


DEFINITIONS: Final = (
    _definition(
        kinds.CLASSES,
        short_names=["gc"],
        spec=_CLASS,
        status=_pending("Accepted"),
        columns={
            "Controller": ".spec.controllerName",
            "Accepted": '.status.conditions[?(@.type=="Accepted")].status',
        },
    ),
    _definition(
        kinds.GATEWAYS,
        short_names=["gtw"],
        spec=_GATEWAY,
        status=_pending("Accepted", "Programmed"),
        columns={
            "Class": ".spec.gatewayClassName",
            "Address": ".status.addresses[*].value",
            "Programmed": '.status.conditions[?(@.type=="Programmed")].status',
        },
    ),
    _definition(
        kinds.ROUTES,
        short_names=[],
        spec=_ROUTE,
        status=OPAQUE,
        columns={"Hostnames": ".spec.hostnames"},
    ),
    _definition(kinds.GRANTS, short_names=["refgrant"], spec=_GRANT, status=None, columns={}),
)
