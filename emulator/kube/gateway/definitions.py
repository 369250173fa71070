"""The definitions of Gateway API's four kinds, with the defaults of upstream's standard channel.

Fields that the built-in Gateway rejects are stored without validation.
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


def _text(most: int, pattern: str = "") -> Object:
    return TEXT | {"minLength": 1, "maxLength": most} | ({"pattern": pattern} if pattern else {})


def _list(item: Object, most: int, least: int = 0) -> Object:
    return array(item) | {"minItems": least, "maxItems": most}


def _default(schema: Object, value: object) -> Object:
    return schema | {"default": value}


def _by_name(schema: Object) -> Object:
    return schema | {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]}


def _union(**members: tuple[str, Object]) -> Object:
    """Return the schema of an object whose ``type`` selects one of its fields."""
    schema = record("type", type=choice(*members), **dict(members.values()))
    for kind, (field, _) in members.items():
        rule = f"(self.type == '{kind}') == has(self.{field})"
        schema = checked(schema, rule, f"{field} must be specified if and only if type is {kind}")
    return schema


_LABEL: Final = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_DOMAIN: Final = rf"{_LABEL}(\.{_LABEL})*"
_NAME: Final = _text(253)
_DNS_NAME: Final = _text(253, f"^{_DOMAIN}$")
_HOSTNAME: Final = _text(253, rf"^(\*\.)?{_DOMAIN}$")
_NAMESPACE: Final = _text(63, f"^{_LABEL}$")
_GROUP: Final = TEXT | {"maxLength": 253, "pattern": f"^$|^{_DOMAIN}$"}
_KIND: Final = _text(63, "^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$")
_PORT: Final = number(1, 65535)
_TOKEN: Final = _text(256, r"^[A-Za-z0-9!#$%&'*+\-.^_\x60|~]+$")
_STRINGS: Final = {"type": "object", "additionalProperties": TEXT, "maxProperties": 16}


def _reference(group: str, kind: str, **more: Object) -> Object:
    kinded = {"group": _default(_GROUP, group), "kind": _default(_KIND, kind)}
    return record("name", **kinded, name=_NAME, namespace=_NAMESPACE, **more)


def _pending(*types: str) -> Object:
    """Return the schema of a status that waits for a controller."""
    waiting = {"status": "Unknown", "reason": "Pending", "message": "Waiting for controller"}
    waiting["lastTransitionTime"] = "1970-01-01T00:00:00Z"
    return _default(OPAQUE, {"conditions": [{"type": each, **waiting} for each in types]})


_CLASS: Final = record(
    "controllerName",
    controllerName=checked(
        _text(253, rf"^{_DOMAIN}/[A-Za-z0-9/\-._~%!$&'()*+,;=:]+$"),
        "self == oldSelf",
        "Value is immutable",
    ),
    description=TEXT | {"maxLength": 64},
    parametersRef=OPAQUE,
)

_FROM: Final = _default(choice("All", "Selector", "Same"), "Same")
_ALLOWED_ROUTES: Final = record(
    namespaces=_default(record(selector=SELECTOR, **{"from": _FROM}), {"from": "Same"}),
    kinds=_list(record("kind", group=_default(_GROUP, GATEWAY_GROUP), kind=_KIND), 8),
)
_TLS: Final = record(
    mode=_default(choice("Terminate", "Passthrough"), "Terminate"),
    certificateRefs=_list(_reference("", "Secret"), 64),
    options=_STRINGS,
)
_LISTENER: Final = record(
    "name port protocol",
    name=_DNS_NAME,
    hostname=_HOSTNAME,
    port=_PORT,
    protocol=_text(255),
    allowedRoutes=_default(_ALLOWED_ROUTES, {"namespaces": {"from": "Same"}}),
    tls=checked(
        _TLS,
        "self.mode != 'Terminate' || has(self.options) || "
        "has(self.certificateRefs) && size(self.certificateRefs) > 0",
        "certificateRefs or options must be specified when mode is Terminate",
    ),
)
_LISTENERS: Final = checked(
    _by_name(_list(_LISTENER, 64, 1)),
    "self.all(l, !(l.protocol in ['HTTP', 'TCP', 'UDP'] && has(l.tls)))",
    "tls must not be specified for protocols ['HTTP', 'TCP', 'UDP']",
    "self.all(l, l.protocol != 'HTTPS' || !has(l.tls) || l.tls.mode == 'Terminate')",
    "tls mode must be Terminate for protocol HTTPS",
    "self.all(a, self.exists_one(b, a.port == b.port && a.protocol == b.protocol && "
    "(has(a.hostname) ? a.hostname : '') == (has(b.hostname) ? b.hostname : '')))",
    "Combination of port, protocol and hostname must be unique for each listener",
)
_GATEWAY: Final = record(
    "gatewayClassName listeners",
    gatewayClassName=_NAME,
    listeners=_LISTENERS,
    addresses=_list(record(type=_default(_NAME, "IPAddress"), value=TEXT), 16),
    infrastructure=record(labels=_STRINGS, annotations=_STRINGS, parametersRef=OPAQUE),
    allowedListeners=OPAQUE,
    tls=OPAQUE,
)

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
    _list(record("name value", type=_COMPARISON, name=_TOKEN, value=_text(4096)), 16)
)
_MATCH: Final = record(
    path=_default(_PATH, _ROOT),
    headers=_VALUES,
    queryParams=_VALUES,
    method=choice("GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH"),
)
_HEADERS: Final = _by_name(_list(record("name value", name=_TOKEN, value=_text(4096)), 16))
_MODIFIER: Final = record(set=_HEADERS, add=_HEADERS, remove=_list(TEXT, 16))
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
_FILTER: Final = _union(
    RequestHeaderModifier=("requestHeaderModifier", _MODIFIER),
    ResponseHeaderModifier=("responseHeaderModifier", _MODIFIER),
    RequestMirror=("requestMirror", OPAQUE),
    RequestRedirect=("requestRedirect", _REDIRECT),
    URLRewrite=("urlRewrite", record(hostname=_DNS_NAME, path=_NEW_PATH)),
    ExtensionRef=("extensionRef", OPAQUE),
    CORS=("cors", OPAQUE),
)
_FILTERS: Final = checked(
    _list(_FILTER, 16),
    "self.filter(f, has(f.requestRedirect) || has(f.urlRewrite)).size() <= 1",
    "May specify one RequestRedirect or one URLRewrite filter, but not both",
    "self.filter(f, has(f.requestHeaderModifier)).size() <= 1",
    "RequestHeaderModifier filter cannot be repeated",
)
_WEIGHT: Final = _default(number(0, 1_000_000), 1)
_BACKEND: Final = checked(
    _reference("", "Service", port=_PORT, weight=_WEIGHT, filters=_list(OPAQUE, 16)),
    "self.group != '' || self.kind != 'Service' || has(self.port)",
    "Must have port for Service reference",
)
_RULE: Final = checked(
    record(
        name=_DNS_NAME,
        matches=_default(_list(_MATCH, 64), [{"path": _ROOT}]),
        filters=_FILTERS,
        backendRefs=_list(_BACKEND, 16),
        timeouts=OPAQUE,
        retry=OPAQUE,
    ),
    "!has(self.backendRefs) || size(self.backendRefs) == 0 || !has(self.filters) || "
    "self.filters.all(f, !has(f.requestRedirect))",
    "RequestRedirect filter must not be used together with backendRefs",
    "!has(self.filters) || size(self.matches) == 1 && self.matches[0].path.type == 'PathPrefix' || "
    "!self.filters.exists(f, f.?urlRewrite.path.replacePrefixMatch.hasValue() || "
    "f.?requestRedirect.path.replacePrefixMatch.hasValue())",
    "When using path.replacePrefixMatch, exactly one PathPrefix match must be specified",
)
_ROUTE: Final = record(
    parentRefs=_list(_reference(GATEWAY_GROUP, "Gateway", sectionName=_DNS_NAME, port=_PORT), 32),
    hostnames=_list(_HOSTNAME, 16),
    rules=_default(_list(_RULE, 16), [{"matches": [{"path": _ROOT}]}]),
)

_SOURCE: Final = record("group kind namespace", group=_GROUP, kind=_KIND, namespace=_NAMESPACE)
_TARGET: Final = record("group kind", group=_GROUP, kind=_KIND, name=_NAME)
_GRANT: Final = record("from to", **{"from": _list(_SOURCE, 16, 1)}, to=_list(_TARGET, 16, 1))


def _definition(
    resource: Resource, short: str, spec: Object, status: Object | None, **columns: str
) -> Object:
    schema = record("spec", apiVersion=TEXT, kind=TEXT, metadata={"type": "object"}, spec=spec)
    shown = [{"name": name, "type": "string", "jsonPath": path} for name, path in columns.items()]
    shown.append({"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"})
    version = {"served": True, "schema": {"openAPIV3Schema": schema}}
    version["additionalPrinterColumns"] = shown
    if status is not None:
        schema["properties"]["status"] = status
        version["subresources"] = {"status": {}}
    names = {"kind": resource.kind, "plural": resource.plural, "singular": resource.kind.lower()}
    return {
        "metadata": {"name": resource.qualified},
        "spec": {
            "group": resource.group,
            "names": names | {"shortNames": short.split(), "categories": ["gateway-api"]},
            "scope": "Namespaced" if resource.namespaced else "Cluster",
            "versions": [version | {"name": e, "storage": e == "v1"} for e in ("v1", "v1beta1")],
        },
    }


DEFINITIONS: Final = (
    _definition(
        kinds.CLASSES,
        "gc",
        _CLASS,
        _pending("Accepted"),
        Controller=".spec.controllerName",
        Accepted='.status.conditions[?(@.type=="Accepted")].status',
    ),
    _definition(
        kinds.GATEWAYS,
        "gtw",
        _GATEWAY,
        _pending("Accepted", "Programmed"),
        Class=".spec.gatewayClassName",
        Address=".status.addresses[*].value",
        Programmed='.status.conditions[?(@.type=="Programmed")].status',
    ),
    _definition(kinds.ROUTES, "", _ROUTE, OPAQUE, Hostnames=".spec.hostnames"),
    _definition(kinds.GRANTS, "refgrant", _GRANT, None),
)
