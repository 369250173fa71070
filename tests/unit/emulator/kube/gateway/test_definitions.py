"""The built-in definitions have the names, limits and defaults of upstream's standard channel."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from podwire.emulator.kube.apimachinery.cel.schemas import SchemaRules
from podwire.emulator.kube.apimachinery.schema.structural import fill_in, validate
from podwire.emulator.kube.gateway.definitions import DEFINITIONS
from tests.support.gateways import (
    GROUP,
    Object,
    backend,
    filter_of,
    listener,
    mirror,
    modifier,
    resource,
    rule,
)

SPECS = {definition["spec"]["names"]["kind"]: definition["spec"] for definition in DEFINITIONS}


def schema_at(path: str) -> Object:
    """Return the schema of a kind, or of a field of its spec, as in ``Gateway.listeners.port``."""
    kind, *fields = path.split(".")
    schema = SPECS[kind]["versions"][0]["schema"]["openAPIV3Schema"]
    for field in ["spec", *fields] if fields else []:
        schema = schema.get("items", schema)["properties"][field]
    return schema


def defaulted(kind: str, **spec: Any) -> Object:
    obj = resource(kind, "name", **spec)
    fill_in(obj, schema_at(kind))
    return obj


@pytest.mark.parametrize(
    ("kind", "plural", "scope", "short_names", "columns"),
    [
        ("GatewayClass", "gatewayclasses", "Cluster", ["gc"], "Controller Accepted Age"),
        ("Gateway", "gateways", "Namespaced", ["gtw"], "Class Address Programmed Age"),
        ("HTTPRoute", "httproutes", "Namespaced", [], "Hostnames Age"),
        ("ReferenceGrant", "referencegrants", "Namespaced", ["refgrant"], "Age"),
    ],
)
def test_each_kind_is_served_in_two_versions_and_stored_in_v1(
    kind: str, plural: str, scope: str, short_names: list[str], columns: str
) -> None:
    spec = SPECS[kind]
    assert (spec["group"], spec["scope"]) == (GROUP, scope)
    assert spec["names"] == {
        "kind": kind,
        "plural": plural,
        "singular": kind.lower(),
        "shortNames": short_names,
        "categories": ["gateway-api"],
    }
    versions = [(each["name"], each["served"], each["storage"]) for each in spec["versions"]]
    assert versions == [("v1", True, True), ("v1beta1", True, False)]
    has_status = kind != "ReferenceGrant"
    assert ("status" in schema_at(kind)["properties"]) is has_status
    for version in spec["versions"]:
        assert [column["name"] for column in version["additionalPrinterColumns"]] == columns.split()
        assert version.get("subresources") == ({"status": {}} if has_status else None)


MATCH, FILTER = "HTTPRoute.rules.matches", "HTTPRoute.rules.filters"
MODIFIER = f"{FILTER}.requestHeaderModifier"
# The lowest and the highest length of a string, size of a collection, or value of a number.
LIMITS = {
    "GatewayClass.controllerName": (1, 253),
    "GatewayClass.description": (0, 64),
    "Gateway.gatewayClassName": (1, 253),
    "Gateway.addresses": (0, 16),
    "Gateway.listeners": (1, 64),
    "Gateway.listeners.name": (1, 253),
    "Gateway.listeners.hostname": (1, 253),
    "Gateway.listeners.port": (1, 65535),
    "Gateway.listeners.protocol": (1, 255),
    "Gateway.listeners.allowedRoutes.kinds": (0, 8),
    "Gateway.listeners.tls.certificateRefs": (0, 64),
    "Gateway.listeners.tls.options": (0, 16),
    "HTTPRoute.parentRefs": (0, 32),
    "HTTPRoute.parentRefs.group": (0, 253),
    "HTTPRoute.parentRefs.kind": (1, 63),
    "HTTPRoute.parentRefs.namespace": (1, 63),
    "HTTPRoute.hostnames": (0, 16),
    "HTTPRoute.rules": (0, 16),
    "HTTPRoute.rules.backendRefs": (0, 16),
    "HTTPRoute.rules.backendRefs.weight": (0, 1_000_000),
    "HTTPRoute.rules.backendRefs.filters": (0, 16),
    MATCH: (0, 64),
    f"{MATCH}.path.value": (0, 1024),
    f"{MATCH}.headers": (0, 16),
    f"{MATCH}.headers.name": (1, 256),
    f"{MATCH}.headers.value": (1, 4096),
    FILTER: (0, 16),
    f"{MODIFIER}.set": (0, 16),
    f"{MODIFIER}.set.value": (1, 4096),
    f"{MODIFIER}.remove": (0, 16),
    f"{FILTER}.urlRewrite.path.replaceFullPath": (0, 1024),
    f"{FILTER}.urlRewrite.path.replacePrefixMatch": (0, 1024),
    "ReferenceGrant.from": (1, 16),
    "ReferenceGrant.to": (1, 16),
}
KEYWORDS = {
    "string": ("minLength", "maxLength"),
    "array": ("minItems", "maxItems"),
    "object": ("minProperties", "maxProperties"),
    "integer": ("minimum", "maximum"),
}


def test_fields_have_upstreams_limits() -> None:
    for path, limits in LIMITS.items():
        schema = schema_at(path)
        lowest, highest = KEYWORDS[schema["type"]]
        assert (schema.get(lowest, 0), schema[highest]) == limits, path


@pytest.mark.parametrize(
    ("path", "valid", "invalid"),
    [
        ("Gateway.listeners.hostname", ["a.test", "*.test"], ["*", "a.*.test", "A.test"]),
        ("Gateway.gatewayClassName", ["Any name"], [""]),
        ("HTTPRoute.parentRefs.group", ["", "x.io"], ["x/y"]),
        (f"{MATCH}.path.type", ["Exact", "PathPrefix", "RegularExpression"], ["Prefix"]),
        (f"{MATCH}.headers.type", ["Exact", "RegularExpression"], ["PathPrefix"]),
        (f"{MATCH}.headers.name", ["X-a_b"], ["a b", "a:"]),
        (f"{FILTER}.requestRedirect.statusCode", [301, 302, 303, 307, 308], [300, 304, 309]),
    ],
)
def test_values_are_validated(path: str, valid: list[Any], invalid: list[Any]) -> None:
    assert [value for value in valid + invalid if not validate(value, schema_at(path))] == valid


def test_listeners_and_headers_are_lists_by_name() -> None:
    for path in ("Gateway.listeners", f"{MATCH}.headers", f"{MODIFIER}.add"):
        assert schema_at(path)["x-kubernetes-list-map-keys"] == ["name"]


def test_the_type_of_a_path_modifier_requires_its_field() -> None:
    rules = schema_at(f"{FILTER}.urlRewrite.path")["x-kubernetes-validations"]
    assert [each["rule"] for each in rules] == [
        "(self.type == 'ReplaceFullPath') == has(self.replaceFullPath)",
        "(self.type == 'ReplacePrefixMatch') == has(self.replacePrefixMatch)",
    ]


def test_a_new_gateway_admits_its_own_namespace_and_waits_for_a_controller() -> None:
    obj = defaulted("Gateway", listeners=[listener("a", tls={"certificateRefs": [{"name": "c"}]})])
    assert obj["spec"]["listeners"] == [
        listener(
            "a",
            allowedRoutes={"namespaces": {"from": "Same"}},
            tls={
                "mode": "Terminate",
                "certificateRefs": [{"group": "", "kind": "Secret", "name": "c"}],
            },
        )
    ]
    pending = {
        "status": "Unknown",
        "reason": "Pending",
        "message": "Waiting for controller",
        "lastTransitionTime": "1970-01-01T00:00:00Z",
    }
    conditions = [pending | {"type": "Accepted"}, pending | {"type": "Programmed"}]
    assert obj["status"] == {"conditions": conditions}


def test_a_route_matches_everything_by_default() -> None:
    everything = {"matches": [{"path": {"type": "PathPrefix", "value": "/"}}]}
    assert defaulted("HTTPRoute")["spec"] == {"rules": [everything]}
    rules = [{"backendRefs": [{"name": "web"}]}, {"filters": [{"requestRedirect": {}}]}]
    assert defaulted("HTTPRoute", parentRefs=[{"name": "edge"}], rules=rules)["spec"] == {
        "parentRefs": [{"group": GROUP, "kind": "Gateway", "name": "edge"}],
        "rules": [
            everything
            | {"backendRefs": [{"group": "", "kind": "Service", "name": "web", "weight": 1}]},
            everything | {"filters": [{"requestRedirect": {"statusCode": 302}}]},
        ],
    }


def errors(kind: str, **spec: Any) -> str:
    """Return what the schema and its CEL rules reject."""
    obj = defaulted(kind, **spec)
    found = validate(obj, schema_at(kind)) or RULES[kind].validate(obj, None, transitions=False)
    return "; ".join(map(str, found))


RULES = {kind: SchemaRules(schema_at(kind)) for kind in ("Gateway", "HTTPRoute")}
TO_ROOT = filter_of("URLRewrite", path={"type": "ReplacePrefixMatch", "replacePrefixMatch": "/"})


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"listeners": [listener("a", 1, "TCP", hostname="a.test")]}, "hostname must not be"),
        ({"listeners": [listener("a", 1, "UDP", hostname="a.test")]}, "hostname must not be"),
        ({"listeners": [listener("a", 1, "TLS")]}, "tls mode must be set"),
        ({"addresses": [{"value": "1.1.1"}]}, "one and only one schema"),
        ({"addresses": [{"type": "Hostname", "value": "a.test:80"}]}, "only valid characters"),
        ({"addresses": [{"value": "::1"}, {"value": "::1"}]}, "must be unique"),
        ({"addresses": [{"value": "::1"}, {}, {"type": "Hostname", "value": "*.test"}]}, ""),
        ({"addresses": [{"value": "1.1.1.1"}, {"type": "a.test/own", "value": "any text"}]}, ""),
    ],
)
def test_listeners_and_addresses_are_validated(fields: Object, error: str) -> None:
    found = errors("Gateway", **{"gatewayClassName": "a", "listeners": [listener("a")]} | fields)
    assert error in found
    assert bool(found) is bool(error)


@pytest.mark.parametrize(
    ("tested", "error"),
    [
        ({"filters": [modifier("Request", remove=["a", "a"])]}, "Duplicate value"),
        ({"filters": [modifier("Response"), modifier("Response")]}, "cannot be repeated"),
        ({"filters": [mirror("a", percent=101)]}, "less than or equal to 100"),
        ({"filters": [mirror("a", fraction={"numerator": 101})]}, "equal to denominator"),
        ({"filters": [mirror("a", percent=1, fraction={"numerator": 1})]}, "Only one of"),
        ({"filters": [filter_of("RequestMirror", backendRef={"name": "a"})]}, "Must have port"),
        ({"filters": [mirror("a", percent=0), mirror("a", fraction={"numerator": 100})]}, ""),
        ({"timeouts": {"request": "1"}}, "should match"),
        ({"timeouts": {"request": "1s", "backendRequest": "1001ms"}}, "cannot be longer"),
        ({"timeouts": {"request": "1s", "backendRequest": "1000ms"}}, ""),
        ({"timeouts": {"request": "0ms", "backendRequest": "1h"}}, ""),
        (rule("", "=/a") | {"backendRefs": [backend("a", filters=[TO_ROOT])]}, "one PathPrefix"),
        (rule("", "/a") | {"backendRefs": [backend("a", filters=[TO_ROOT])]}, ""),
    ],
)
def test_filters_and_timeouts_are_validated(tested: Object, error: str) -> None:
    found = errors("HTTPRoute", rules=[copy.deepcopy(tested)])
    assert error in found
    assert bool(found) is bool(error)
