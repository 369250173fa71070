"""Which listeners work, which routes attach to them, and what the built-in Gateway rejects."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.emulator.kube.gateway.attachment import Attacher, covers
from tests.support.gateway_snapshots import (
    BUILT_IN,
    attached,
    https,
    service,
    snapshot_of,
    with_metadata,
)
from tests.support.gateways import (
    GROUP,
    Object,
    backend,
    filter_of,
    gateway,
    grant,
    listener,
    mirror,
    regex,
    resource,
    route,
    rule,
)

UNSUPPORTED = "the built-in Gateway does not support"
NO_PARAMETERS = "the built-in Gateway has no parameters; remove"


@pytest.mark.parametrize(
    ("pattern", "covered", "others"),
    [
        ("a.test", ["a.test"], ["b.a.test", "*.test", "*", "test"]),
        ("*.test", ["a.test", "a.b.test", "*.test", "*.a.test"], ["test", ".test", "atest", "*"]),
        ("*", ["a.test", "*.test", "*", ""], []),
    ],
)
def test_a_wildcard_covers_one_or_more_labels(
    pattern: str, covered: list[str], others: list[str]
) -> None:
    assert [name for name in covered + others if covers(pattern, name)] == covered


@pytest.mark.parametrize(
    ("of_listener", "of_route", "shared"),
    [
        (None, "", ("*",)),
        (None, "a.test *.b.test", ("a.test", "*.b.test")),
        ("a.test", "", ("a.test",)),
        ("a.test", "b.test *.test", ("a.test",)),
        ("*.test", "a.example a.test *.b.test", ("a.test", "*.b.test")),
    ],
)
def test_a_route_serves_the_intersection_of_its_hostnames_with_the_listeners(
    of_listener: str | None, of_route: str, shared: tuple[str, ...]
) -> None:
    table = attached(
        gateway("edge", listener("http", hostname=of_listener)), route("r", host=of_route)
    )
    assert [(parent.problem, parent.hostnames) for parent in table.parents] == [
        (None, {"http": shared})
    ]


def test_a_route_attaches_only_to_listeners_that_share_a_hostname() -> None:
    listeners = [listener(name, hostname=f"{name}.test") for name in "ab"]
    edge = gateway("edge", *listeners, listener("again", 81, hostname="a.test"))
    first, second = attached(edge, route("r1", host="b.test"), route("r2", host="c.test")).parents
    assert (first.problem, first.hostnames) == (None, {"b": ("b.test",)})
    assert second.hostnames == {}
    assert second.problem == (
        "NoMatchingListenerHostname",
        "none of the route's hostnames matches the listeners' a.test, b.test",
    )


@pytest.mark.parametrize(
    ("selection", "names", "missing"),
    [
        ({}, "abc", ""),
        ({"sectionName": "b"}, "b", ""),
        ({"port": 81}, "bc", ""),
        ({"sectionName": "c", "port": 81}, "c", ""),
        ({"sectionName": "x"}, "", "named x"),
        ({"port": 82}, "", "on port 82"),
        ({"sectionName": "a", "port": 81}, "", "named a on port 81"),
    ],
)
def test_section_name_and_port_select_the_listeners(
    selection: Object, names: str, missing: str
) -> None:
    edge = gateway("edge", listener("a"), listener("b", 81), listener("c", 81, hostname="c.test"))
    (parent,) = attached(edge, route("r", parents=[{"name": "edge", **selection}])).parents
    assert [*parent.hostnames] == [*names]
    problem = "NoMatchingParent", f"the Gateway has no listener {missing}"
    assert parent.problem == (problem if missing else None)


def test_only_references_to_this_gateway_count() -> None:
    own = [
        {"name": "edge"},
        {"name": "edge", "namespace": "default", "group": GROUP, "kind": "Gateway"},
    ]
    others = [{"namespace": "far"}, {"name": "inner"}, {"kind": "Service"}, {"group": ""}]
    references = [*({"name": "edge"} | change for change in others), *own]
    table = attached(
        gateway("edge", listener("http")), route("r", parents=references), route("far/r")
    )
    assert [parent.reference for parent in table.parents] == own


def test_routes_are_ordered_by_age_and_then_by_namespace_and_name() -> None:
    years = {"b/a": 2020, "a/z": 2020, "a/y": 2020, "z/old": 2019}
    parents = [{"name": "edge", "namespace": "default"}]
    routes = [
        with_metadata(route(key, parents=parents), creationTimestamp=f"{year}-01-01T00:00:00Z")
        for key, year in years.items()
    ]
    table = attached(gateway("edge", listener("http")), *routes, route("undated"))
    names = [parent.route["metadata"]["name"] for parent in table.parents]
    assert names == ["undated", "old", "y", "z", "a"]


def selecting(selector: Object | None) -> Object:
    return {"from": "Selector", "selector": selector}


@pytest.mark.parametrize(
    ("namespaces", "admitted"),
    [
        (None, ["default"]),
        ({"from": "Same"}, ["default"]),
        ({"from": "All"}, ["default", "plain", "shop"]),
        (selecting({"matchLabels": {"team": "shop"}}), ["shop"]),
        (selecting({}), ["default", "plain", "shop"]),
        (selecting(None), []),
        (selecting({"matchExpressions": [{"key": "team", "operator": "Bad"}]}), []),
    ],
)
def test_allowed_routes_select_the_namespaces(
    namespaces: Object | None, admitted: list[str]
) -> None:
    edge = gateway("edge", listener("http", allowedRoutes={"namespaces": namespaces}))
    shop = {"kind": "Namespace", "metadata": {"name": "shop", "labels": {"team": "shop"}}}
    names, parents = ["default", "plain", "shop"], [{"name": "edge", "namespace": "default"}]
    table = attached(edge, shop, *(route(f"{name}/r", parents=parents) for name in names))
    for name, parent in zip(names, table.parents, strict=True):
        message = f"no listener's allowedRoutes admit HTTPRoutes of the namespace {name}"
        assert parent.problem == (None if name in admitted else ("NotAllowedByListeners", message))


@pytest.mark.parametrize(
    ("kinds", "admits", "unsupported"),
    [
        ([], True, ""),
        ([{"kind": "HTTPRoute"}], True, ""),
        ([{"kind": "TCPRoute"}, {"kind": "HTTPRoute", "group": GROUP}], True, "TCPRoute"),
        ([{"kind": "TCPRoute"}, {"kind": "HTTPRoute", "group": "x"}], False, "TCPRoute, HTTPRoute"),
    ],
)
def test_other_route_kinds_disable_a_listener_only_if_it_admits_no_http_routes(
    kinds: list[Object], admits: bool, unsupported: str
) -> None:
    table = attached(gateway("edge", listener("http", allowedRoutes={"kinds": kinds})), route("r"))
    (http,), (parent,) = table.listeners, table.parents
    problem = "InvalidRouteKinds", f"allowedRoutes.kinds has unsupported {unsupported}"
    assert http.bad_kinds == (problem if unsupported else None)
    assert http.problem == (None if admits else problem)
    assert (http.admits_http_routes, bool(parent.hostnames)) == (admits, admits)


def test_http_and_https_conflict_only_on_the_same_port() -> None:
    listeners = (
        listener("a"),
        https("b", 80),
        listener("c", 80, "TCP"),
        listener("d", 81),
        https("e"),
    )
    table = attached(gateway("edge", *listeners, of_class="other"))
    conflict = "ProtocolConflict", "port 80 has both HTTP and HTTPS listeners"
    assert [each.problem for each in table.listeners] == [conflict, conflict, None, None, None]
    assert [each.admits_http_routes for each in table.listeners] == [True, True, False, True, True]


def test_a_listener_without_its_certificate_is_accepted_but_serves_nothing() -> None:
    table = attached(gateway("edge", https("tls", secret="gone")), route("r"))
    (tls,), (parent,) = table.listeners, table.parents
    assert tls.rejected is None
    assert tls.problem == ("InvalidCertificateRef", "the Secret default/gone does not exist")
    assert parent.hostnames == {"tls": ("*",)}


def test_an_unresolved_backend_does_not_detach_its_route() -> None:
    rules = rule("web"), {"backendRefs": [backend("web"), backend("gone"), backend("lost")]}
    edge = gateway("edge", listener("http"))
    good, bad = attached(edge, service("web"), route("a", rules[0]), route("b", *rules)).parents
    assert good.unresolved is None
    assert bad.unresolved == ("BackendNotFound", "the Service default/gone does not exist")
    assert (bad.problem, bad.hostnames) == (None, {"http": ("*",)})
    assert [[each.name for each in of_rule] for of_rule in bad.backends] == [
        ["web"],
        ["web", "gone", "lost"],
    ]


@pytest.mark.parametrize("protocol", ["kubernetes.io/h2c", "kubernetes.io/wss", "https", "grpc"])
def test_only_the_built_in_gateway_needs_plain_http_backends(protocol: str) -> None:
    objects = service("web", {"port": 80, "appProtocol": protocol}), route("r", rule("web"))
    (own,) = attached(gateway("edge", listener("http")), *objects).parents
    (other,) = attached(gateway("edge", listener("http"), of_class="other"), *objects).parents
    assert (own.unresolved.reason, other.unresolved) == ("UnsupportedProtocol", None)


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({"infrastructure": {"labels": {"a": "b"}}, "addresses": [], "tls": {}}, None),
        ({"allowedListeners": {"namespaces": {"from": "None"}}}, None),
        ({"allowedListeners": {"namespaces": {}}}, None),
        (
            {"allowedListeners": {"namespaces": {"from": "All"}}, "tls": {"a": 1}},
            ("UnsupportedValue", f"{UNSUPPORTED} spec.allowedListeners, spec.tls"),
        ),
        (
            {"addresses": [{"value": "10.0.0.1"}]},
            ("UnsupportedAddress", f"{UNSUPPORTED} spec.addresses"),
        ),
        (
            {"infrastructure": {"parametersRef": {"name": "p"}}},
            ("InvalidParameters", f"{NO_PARAMETERS} spec.infrastructure.parametersRef"),
        ),
    ],
)
def test_only_the_built_in_gateway_rejects_its_unsupported_fields(
    fields: Object, problem: Any
) -> None:
    assert attached(gateway("edge", listener("http"), **fields)).problem == problem
    assert attached(gateway("edge", listener("http"), of_class="other", **fields)).problem is None


def test_a_class_with_parameters_rejects_its_gateways() -> None:
    own = resource("GatewayClass", "podwire", controllerName=BUILT_IN, parametersRef={"name": "p"})
    problem = attached(own, gateway("edge", listener("http"), tls={"a": 1})).problem
    assert problem == ("InvalidParameters", f"{NO_PARAMETERS} the class's spec.parametersRef")


@pytest.mark.parametrize(
    ("protocol", "tls", "reason", "part"),
    [
        ("HTTPS", {"mode": "Terminate"}, None, ""),
        ("TCP", {}, "UnsupportedProtocol", "the protocol TCP; use HTTP or HTTPS"),
        ("HTTPS", {"options": {"a": "b"}}, "UnsupportedValue", "tls.options"),
        (
            "HTTPS",
            {"certificateRefs": [{"name": "cert"}, {"name": "gone"}]},
            "UnsupportedValue",
            "more than one of tls.certificateRefs",
        ),
    ],
)
def test_the_built_in_gateway_rejects_unsupported_listeners(
    protocol: str, tls: Object, reason: str | None, part: str
) -> None:
    tested = listener("a", 443, protocol, tls={"certificateRefs": [{"name": "cert"}]} | tls)
    (own,) = attached(gateway("edge", tested)).listeners
    assert own.rejected == own.problem == (reason and (reason, f"{UNSUPPORTED} {part}"))
    assert attached(gateway("edge", tested, of_class="other")).listeners[0].rejected is None


GLOB = {"type": "Glob", "name": "a", "value": "*"}
NEW_MIRROR = filter_of("RequestMirror", backendRef=backend("a"), new=True)
NEW_LENGTH = filter_of("ResponseHeaderModifier", set=[{"name": "Content-length", "value": "1"}])
UNCHUNKED = filter_of("ResponseHeaderModifier", remove=["Server", "Transfer-Encoding"])


@pytest.mark.parametrize(
    ("second_rule", "part"),
    [
        ({"retry": {"attempts": 1}}, "spec.rules[1].retry"),
        ({"timeouts": {"idle": "1s"}}, "spec.rules[1].timeouts.idle"),
        (
            {"backendRefs": [backend("a"), backend("b", filters=[filter_of("ExtensionRef")])]},
            "the filter ExtensionRef in spec.rules[1].backendRefs[1].filters[0]",
        ),
        ({"filters": [{"type": "CORS"}]}, "the filter CORS in spec.rules[1].filters[0]"),
        ({"filters": [NEW_MIRROR]}, "spec.rules[1].filters[0].requestMirror.new"),
        (
            {"filters": [NEW_LENGTH]},
            "changing the response header Content-length in spec.rules[1].filters[0]",
        ),
        (
            {"filters": [UNCHUNKED]},
            "changing the response header Transfer-Encoding in spec.rules[1].filters[0]",
        ),
        ({"matches": [{"path": GLOB}] * 2}, "the match type Glob in spec.rules[1]"),
        ({"matches": [{"headers": [GLOB]}]}, "the match type Glob in spec.rules[1]"),
        ({"matches": [{"queryParams": [GLOB]}]}, "the match type Glob in spec.rules[1]"),
    ],
)
def test_only_the_built_in_gateway_rejects_unsupported_rules(
    second_rule: Object, part: str
) -> None:
    filters = map(filter_of, ("RequestHeaderModifier", "RequestRedirect", "URLRewrite"))
    supported = rule("", "=/a", filters=filters, headers={"a": "b"}) | {"name": "first"}
    supported["backendRefs"] = [backend("a", group="x", kind="Service", namespace="b", weight=2)]
    tested = route("r", supported, second_rule, rule("web"), host="a.test")
    (own,) = attached(gateway("edge", listener("http")), tested).parents
    assert (own.problem, own.hostnames) == (("UnsupportedValue", f"{UNSUPPORTED} {part}"), {})
    (other,) = attached(gateway("edge", listener("http"), of_class="other"), tested).parents
    assert (other.problem, other.hostnames) == (None, {"http": ("a.test",)})


def test_the_built_in_gateway_rejects_unknown_fields_of_a_route() -> None:
    tested = route("r")
    tested["spec"]["useDefaultGateways"] = "All"
    (parent,) = attached(gateway("edge", listener("http")), tested).parents
    assert parent.problem == ("UnsupportedValue", f"{UNSUPPORTED} spec.useDefaultGateways")


@pytest.mark.parametrize(
    ("match", "field"),
    [
        ({"path": regex("/(?=a)")}, "path"),
        ({"headers": [regex("a", name="a"), regex("a)(b", name="b")]}, "headers[1]"),
        ({"queryParams": [regex("*", name="q")]}, "queryParams[0]"),
    ],
)
def test_an_invalid_expression_rejects_its_route(match: Object, field: str) -> None:
    tested = route("r", rule("web", "/(*"), {"matches": [{}, match]})
    (parent,) = attached(gateway("edge", listener("http")), tested).parents
    assert (parent.problem.reason, parent.hostnames) == ("UnsupportedValue", {})
    assert parent.problem.message.startswith(
        f"spec.rules[1].matches[1].{field} is not a valid RE2 expression: error parsing regexp: "
    )


@pytest.mark.parametrize(
    ("stored", "field"),
    [
        ({"timeouts": {"request": 5}}, "timeouts.request"),
        ({"timeouts": {"backendRequest": "1.5s"}}, "timeouts.backendRequest"),
        ({"filters": [filter_of("RequestMirror")]}, "filters[0].requestMirror.backendRef"),
        ({"filters": [mirror("a", percent="5")]}, "filters[0].requestMirror.percent"),
        (
            {"filters": [mirror("a", fraction={"numerator": 0, "denominator": 0})]},
            "filters[0].requestMirror.fraction.denominator",
        ),
        ({"backendRefs": [backend("a", filters=[{}])]}, "backendRefs[0].filters[0].type"),
        (
            {"backendRefs": [backend("a", filters=[{"type": "URLRewrite"}])]},
            "backendRefs[0].filters[0]",
        ),
        (
            {"backendRefs": [backend("a", filters=[filter_of("RequestRedirect", scheme="ftp")])]},
            "backendRefs[0].filters[0].requestRedirect.scheme",
        ),
    ],
)
def test_a_malformed_route_that_earlier_definitions_stored_is_rejected(
    stored: Object, field: str
) -> None:
    for of_class in ("podwire", "other"):
        edge = gateway("edge", listener("http"), of_class=of_class)
        (parent,) = attached(edge, route("r", stored)).parents
        assert parent.problem.reason == "UnsupportedValue"
        assert parent.problem.message.startswith(f"spec.rules[0].{field}: ")


def test_an_invalid_mirror_is_unresolved_but_does_not_reject_its_route() -> None:
    far = filter_of("RequestMirror", backendRef=backend("far", namespace="b"))
    tested = route("r", {"backendRefs": [backend("web", filters=[far])]})
    edge, attacher = gateway("edge", listener("http")), Attacher()
    objects = [edge, tested, service("web")]
    for added, reason in (
        (service("other"), "RefNotPermitted"),
        (grant("b", "HTTPRoute", "Service"), "BackendNotFound"),
        (service("b/far"), None),
    ):
        objects.append(added)
        (parent,) = attacher.attach(snapshot_of(*objects), edge).parents
        assert (parent.problem, parent.unresolved and parent.unresolved.reason) == (None, reason)
