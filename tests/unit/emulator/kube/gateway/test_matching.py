"""The listener and the rule that serve a request, and the effect of the rule's filters."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.emulator.kube.gateway.filters import Redirect, apply_filters
from podwire.emulator.kube.gateway.matching import (
    Match,
    Matcher,
    Request,
    Unmatched,
    routes_for_host,
)
from tests.support.gateway_snapshots import attached, https
from tests.support.gateways import Object, filter_of, gateway, listener, mirror, route, rule

# Only other controllers accept regular expressions.
EDGE = gateway("edge", listener("http"), listener("alt", 8080), https("tls"), of_class="other")
GET = Request(80, "a.test")


def winner(request: Request, *matches: Object) -> int | None:
    """Return the index of the match that serves a request, if each is a rule of one route."""
    rules = [{"matches": [match]} for match in matches]
    result = Matcher(attached(EDGE, route("r", *rules))).match(request)
    return result.number if isinstance(result, Match) else None


def path(type_: str, value: str) -> Object:
    return {"path": {"type": type_, "value": value}}


def regex(name: str, value: str) -> Object:
    return {"type": "RegularExpression", "name": name, "value": value}


@pytest.mark.parametrize(
    ("target", "normalized"),
    [
        ("", "/"),
        ("a?b/../c", "/a"),
        ("///a//b/./c/../d/", "/a/b/d/"),
        ("/%61%2f%7E%3a", "/a%2F~%3A"),
        ("/a b/é/[x]:@%zz", "/a%20b/%C3%A9/[x]:@%zz"),
    ],
)
def test_paths_are_normalized(target: str, normalized: str) -> None:
    assert GET._replace(target=target).path == normalized


@pytest.mark.parametrize(
    ("match", "served", "others"),
    [
        ({}, ["/", "/a"], []),
        (path("PathPrefix", "/%61/"), ["/a", "/a/", "/a/b?c"], ["/", "/ab", "/A"]),
        (path("Exact", "/%61"), ["/a", "/a?b", "/b/../a"], ["/a/", "/a/b"]),
        ({"path": {"type": "Exact"}}, ["/"], ["/a"]),
        (path("Exact", "/a.c"), ["/a.c"], ["/abc"]),
        (path("RegularExpression", "/v[0-9]+"), ["/v1", "/v22?x"], ["/v", "/v1/a", "/a/v1"]),
        (path("RegularExpression", "/a|/b"), ["/a", "/b"], ["/ax", "/x/b"]),
        (path("RegularExpression", "/["), [], ["/", "/["]),
        (path("RegularExpression", "/a%2e"), [], ["/ab"]),
        (path("RegularExpression", r"/\Qa.b"), ["/a.b"], ["/axb", "/a.b/c"]),
        (path("RegularExpression", "(?i)/a%c3%a9"), ["/Aé", "/%61%C3%A9"], ["/a"]),
        (
            {"queryParams": [regex("v", "[0-9]")]},
            ["/?v=1", "/?v=1&v=x"],
            ["/", "/?v=12", "/?v=x&v=1"],
        ),
        ({"queryParams": [regex("v", ".*")]}, ["/?v=", "/?v"], ["/?V=1"]),
        (
            {"queryParams": [{"name": "v", "value": "a b"}, {"name": "v", "value": "ignored"}]},
            ["/?v=a+b", "/?x=1&v=a%20b"],
            ["/?v=ignored", "/?v=%ff"],
        ),
    ],
)
def test_a_match_compares_the_whole_path_and_the_first_value_of_a_parameter(
    match: Object, served: list[str], others: list[str]
) -> None:
    targets = [each for each in served + others if winner(GET._replace(target=each), match) == 0]
    assert targets == served


@pytest.mark.parametrize(
    ("conditions", "headers", "is_served"),
    [
        ([{"name": "Env", "value": "a"}], [("ENV", "a"), ("Other", "b")], True),
        ([{"name": "Env", "value": "a"}], [("Env", "A")], False),
        ([{"name": "Env", "value": "a,b"}], [("Env", "a"), ("env", "b")], True),
        ([{"name": "Env", "value": "a"}, {"name": "env", "value": "b"}], [("Env", "a")], True),
        ([{"name": "Env", "value": "a"}, {"name": "Two", "value": "b"}], [("Env", "a")], False),
        ([regex("Env", "can.*")], [("Env", "canary")], True),
        ([regex("Env", "can.*")], [("Env", "scan")], False),
        ([regex("Env", ".*")], [], False),
    ],
)
def test_headers_ignore_the_case_of_names_and_join_repeated_values(
    conditions: list[Object], headers: list[tuple[str, str]], is_served: bool
) -> None:
    assert (winner(GET._replace(headers=tuple(headers)), {"headers": conditions}) == 0) is is_served


def test_each_criterion_of_precedence_outranks_all_later_ones() -> None:
    header, query = (
        {"headers": [{"name": "h", "value": "1"}]},
        {"queryParams": [{"name": "q", "value": "1"}]},
    )
    ascending = [
        {},
        query,
        header,
        header | query,
        {"method": "GET"},
        {"method": "GET"} | header | query,
        path("PathPrefix", "/a"),
        path("PathPrefix", "/a/b"),
        path("RegularExpression", ".*"),
        path("RegularExpression", "/a/.*|/longer"),
        path("Exact", "/a/b"),
    ]
    request = Request(80, "a.test", "/a/b?q=1", headers=(("h", "1"),))
    for last in range(len(ascending)):
        assert winner(request, *ascending[: last + 1], ascending[last]) == last
    assert winner(request._replace(method="PUT"), *ascending[:6]) == 3


def test_the_most_specific_matching_hostname_of_a_route_outranks_its_path() -> None:
    routes = (
        route("a", rule("exact-path", "=/"), host="*.b.test unrelated.long.test"),
        route("b", rule("other", "/other"), rule("exact-host"), host="*.test a.b.test"),
    )
    table = attached(EDGE, *routes)
    second_rule = routes[1]["spec"]["rules"][1]
    assert Matcher(table).match(Request(80, "A.b.test.")) == Match(
        listener=table.listeners[0],
        route=routes[1],
        number=1,
        rule=second_rule,
        match=second_rule["matches"][0],
        backends=table.parents[1].backends[1],
    )


def test_a_rule_without_matches_serves_everything() -> None:
    assert Matcher(attached(EDGE, route("r", {}))).match(GET._replace(target="/x")).match == {}


def test_an_unmatched_request_names_the_first_stage_that_failed() -> None:
    listeners = listener("http", hostname="*.test"), https("tls", secret="gone")
    own, other = route("r", rule("web", "/a"), host="a.test"), route("other", host="b.test")
    table = attached(gateway("edge", *listeners), other, own)
    http, tls = table.listeners
    expected = {
        Request(81, "a.test"): Unmatched(("NoListener", "no listener has port 81")),
        Request(80, "A.x."): Unmatched(("NoListenerHostname", "no listener on port 80 serves a.x")),
        Request(443, "a.test", "/a"): Unmatched(tls.bad_certificate, tls),
        Request(80, "c.test"): Unmatched(
            ("NoRouteHostname", "no route of the listener http serves c.test"), http
        ),
        Request(80, "a.test", "/b?c", "PUT"): Unmatched(
            ("NoRule", "no rule for a.test matches PUT /b?c"), http
        ),
    }
    assert {request: Matcher(table).match(request) for request in expected} == expected
    assert routes_for_host(table, http, "A.test.") == [own]


def test_a_rejected_gateway_serves_nothing() -> None:
    table = attached(gateway("edge", listener("http"), tls={"a": 1}), route("r", rule("web")))
    assert Matcher(table).match(GET) == Unmatched(table.problem, table.listeners[0])


SECURE = attached(
    gateway(
        "edge",
        https("wild", hostname="*.test"),
        https("deeper", hostname="*.b.test"),
        https("exact", hostname="a.b.test"),
        https("hidden", hostname="c.test", secret="gone"),
        https("broken", hostname="broken.example", secret="gone"),
        https("any", 8443),
    )
)


def test_the_most_specific_working_listener_of_the_port_serves_a_host() -> None:
    expected = {
        "A.b.test.": "exact",
        "c.b.test": "deeper",
        "c.test": "wild",
        "broken.example": "broken",
    }
    assert {host: Matcher(SECURE).listener_for(443, host).name for host in expected} == expected
    assert Matcher(SECURE).listener_for(443, "test") is None
    assert Matcher(SECURE).listener_for(8443, "a.b.test").name == "any"


def test_a_handshake_needs_a_working_listener_unless_it_has_no_server_name() -> None:
    names = ["", "a.test", "broken.example", "unknown"]
    assert [name for name in names if Matcher(SECURE).accepts_handshake(443, name)] == [
        "",
        "a.test",
    ]


@pytest.mark.parametrize(
    ("server_name", "host", "expected"),
    [
        ("x.test", "a.b.test", True),
        ("x.test", "y.test", False),
        ("", "a.b.test", False),
        ("x.test", "unknown", False),
        ("x.test", "broken.example", False),
    ],
)
def test_a_request_is_misdirected_if_another_working_listener_has_its_host(
    server_name: str, host: str, expected: bool
) -> None:
    assert Matcher(SECURE).is_misdirected(Request(443, host), server_name) is expected


def filtered(request: Request, *filters: Object) -> Request | Redirect:
    match = Matcher(attached(EDGE, route("r", rule("web", "/a", filters=filters)))).match(request)
    return apply_filters(match, request)


FULL_PATH = {"type": "ReplaceFullPath", "replaceFullPath": "new path"}
NEW_PREFIX = {"type": "ReplacePrefixMatch", "replacePrefixMatch": "/x/"}


@pytest.mark.parametrize(
    ("port", "settings", "location"),
    [
        (80, {}, "http://a.test/a/b?q"),
        (443, {}, "https://a.test/a/b?q"),
        (8080, {}, "http://a.test:8080/a/b?q"),
        (8080, {"scheme": "http"}, "http://a.test/a/b?q"),
        (8080, {"scheme": "https"}, "https://a.test/a/b?q"),
        (8080, {"port": 80}, "http://a.test/a/b?q"),
        (80, {"port": 443}, "http://a.test:443/a/b?q"),
        (80, {"scheme": "https", "port": 443}, "https://a.test/a/b?q"),
        (443, {"scheme": "http", "port": 81, "hostname": "b.test"}, "http://b.test:81/a/b?q"),
        (80, {"path": FULL_PATH, "statusCode": 308}, "http://a.test/new%20path?q"),
        (80, {"path": NEW_PREFIX}, "http://a.test/x/b?q"),
    ],
)
def test_a_redirect_keeps_what_it_does_not_set_and_omits_the_default_port(
    port: int, settings: dict[str, Any], location: str
) -> None:
    result = filtered(Request(port, "a.test", "/a/b?q"), filter_of("RequestRedirect", **settings))
    assert result == Redirect(settings.get("statusCode", 302), location)


def test_a_rewrite_changes_the_path_or_the_host_and_keeps_the_query() -> None:
    request = Request(80, "a.test", "/a//b?q", headers=(("host", "a.test"), ("X", "1")))
    assert filtered(request) == request._replace(target="/a/b?q")
    assert filtered(request, filter_of("URLRewrite", path=FULL_PATH)) == request._replace(
        target="/new%20path?q"
    )
    assert filtered(request, mirror("copy"), filter_of("URLRewrite", hostname="b.test")) == Request(
        80, "b.test", "/a/b?q", headers=(("X", "1"), ("Host", "b.test"))
    )


def entries(*pairs: str) -> list[Object]:
    return [dict(zip(("name", "value"), pair.split("="), strict=True)) for pair in pairs]


@pytest.mark.parametrize(
    ("modifier", "expected"),
    [
        ({}, "A=1 B=2 a=3"),
        ({"set": entries("a=x", "C=y")}, "B=2 a=x C=y"),
        ({"set": entries("A=x", "a=ignored")}, "B=2 A=x"),
        ({"add": entries("A=x", "C=y")}, "B=2 A=1,3,x C=y"),
        ({"remove": ["A", "missing"]}, "B=2"),
        ({"add": entries("A=y", "B=z"), "set": entries("A=x"), "remove": ["b"]}, "A=x,y"),
    ],
)
def test_headers_are_set_then_added_then_removed_whatever_their_case(
    modifier: Object, expected: str
) -> None:
    request = Request(80, "a.test", "/a", headers=(("A", "1"), ("B", "2"), ("a", "3")))
    headers = filtered(request, filter_of("RequestHeaderModifier", **modifier)).headers
    assert " ".join(map("=".join, headers)) == expected


def test_no_broader_route_serves_a_route_with_a_filter_that_may_restrict() -> None:
    guard = {"type": "ExtensionRef", "extensionRef": {"group": "a.test", "kind": "A", "name": "a"}}
    guarded = route("admin", rule("web", "/admin", filters=[guard]))
    table = attached(gateway("edge", listener("http")), route("all", rule("web")), guarded)
    assert isinstance(Matcher(table).match(GET), Match)
    assert isinstance(Matcher(table).match(GET._replace(target="/admin/a")), Unmatched)
