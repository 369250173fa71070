"""The configuration of a Gateway's proxy, and the outcome of each request."""

from __future__ import annotations

from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.base.http_forwarding import Forwarding
from podwire.emulator.base.patterns import Pattern
from podwire.emulator.kube.gateway import matching
from podwire.emulator.kube.gateway.references import Backend
from podwire.emulator.userland.gateway import mirroring
from podwire.emulator.userland.gateway.core import (
    Copy,
    Router,
    by_weight,
    configuration,
    copy_headers,
)
from podwire.emulator.userland.nginx.core.build import load
from podwire.emulator.userland.nginx.core.response import Forward
from podwire.emulator.userland.nginx.core.site import NginxSite
from podwire.emulator.userland.nginx.core.upstream import Peer, Upstream
from podwire.emulator.userland.nginx.core.variables import Request
from tests.support.gateway_snapshots import attached, endpoint_slice, https, ready_service, service
from tests.support.gateways import (
    Object,
    backend,
    filter_of,
    gateway,
    listener,
    mirror,
    modifier,
    route,
    rule,
)

if TYPE_CHECKING:
    from podwire.emulator.userland.nginx.core.response import Outcome
    from podwire.emulator.userland.nginx.core.visit import Visit

EDGE = gateway(
    "edge", listener("http", 8080), https("a", hostname="a.test"), https("b", hostname="b.test")
)
GET = Request(
    method="GET",
    target="/",
    protocol="HTTP/1.1",
    headers=(("Host", "a.test"),),
    client=("10.2.1.9", 40000),
    server=("10.2.0.2", 8080),
    connection=1,
    identifier="0",
)
TEXT = configuration(attached(EDGE).listeners, {}, 10254).encode()
FILES: Any = SimpleNamespace(read=lambda _: TEXT)
CONFIG = load(FILES, "/nginx.conf", Pattern, prefix="/", extra="", warn=pytest.fail)


def router_of(*objects: Object) -> Router:
    router = Router(pytest.fail)
    router.update(attached(EDGE, *ready_service("web"), *objects))
    return router


def handled(router: Router, **fields: Any) -> tuple[Outcome, Visit]:
    site = NginxSite(
        CONFIG, {}, files=FILES, hostname="proxy", version="1.27.0", content=router.handle
    )
    visit = site.visit(GET._replace(**fields), 0)
    return visit.begin(), visit


def status_and_log(router: Router, **fields: Any) -> tuple[int, str]:
    response, visit = handled(router, **fields)
    return response.status, visit.value("route")


def test_each_listener_is_a_server_and_those_for_any_host_come_first() -> None:
    listeners = https("named", hostname="*.test"), listener("plain"), https("any")
    files = {"named": "/named.pem", "any": "/any.pem"}
    text = configuration(attached(gateway("edge", *listeners)).listeners, files, 9)
    assert text.splitlines()[-5:] == [
        '  server { listen 9; listen [::]:9; access_log off; set $route ""; return 200 "ok"; }',
        "  server { listen 80; listen [::]:80; }",
        "  server { listen 443 ssl; listen [::]:443 ssl; "
        "ssl_certificate /any.pem; ssl_certificate_key /any.pem; }",
        "  server { listen 443 ssl; listen [::]:443 ssl; server_name *.test; "
        "ssl_certificate /named.pem; ssl_certificate_key /named.pem; }",
        "}",
    ]


@pytest.mark.parametrize("weights", [[1], [3, 0, 1], [0, 2, 5]])
def test_backends_share_the_random_numbers_by_their_weights(weights: list[int]) -> None:
    backends = [Backend("default", str(index), 80, weight) for index, weight in enumerate(weights)]
    one_round = [index for index, weight in enumerate(weights) for _ in range(weight)]
    assert [by_weight(backends, number) for number in range(2 * sum(weights))] == one_round * 2


def test_a_matched_request_is_forwarded_to_the_ready_endpoints() -> None:
    endpoints = endpoint_slice(
        "web", "10.2.0.5", {"addresses": ["10.2.0.6"], "conditions": {"ready": False}}
    )
    router = router_of(
        route("r", rule("web", "/other"), rule("web", "/a", method="PUT")), endpoints
    )
    outcome, visit = handled(router, method="PUT", target="/a//b?q")
    assert visit.value("route") == "default/r rules[1]"
    assert outcome == Forward(
        upstream=Upstream("web", [Peer("10.2.0.5", 3000, max_fails=0)]),
        host="web",
        port=80,
        tls=False,
        method="PUT",
        target="/a/b?q",
        version="1.1",
        send_body=True,
        max_body=visit.max_body(),
        connect_s=5,
        read_s=60,
        tries=0,
        retry_on=frozenset(("error", "timeout")),
        ends_with_client=True,
        responses=Forwarding(),
    )


def test_the_hexadecimal_request_id_chooses_the_backend() -> None:
    references = [backend("web", weight=16), backend("api", weight=1)]
    router = router_of(route("r", {"backendRefs": references}), *ready_service("api"))
    hosts = [handled(router, identifier=number)[0].host for number in ("0f", "10", "11")]
    assert hosts == ["web", "api", "web"]


def test_the_proxy_replaces_its_own_headers_before_filters_apply() -> None:
    removal = modifier("Request", remove=["X-Forwarded-Proto"])
    router = router_of(route("r", rule("web"), rule("web", "/filtered", filters=[removal])))
    headers = (
        ("host", "a.test:8080"),
        ("Connection", "Private"),
        ("Private", "1"),
        ("X-Forwarded-For", "192.0.2.7"),
        ("X-FORWARDED-PORT", "1"),
        ("Kept", "1"),
    )
    expected = (
        ("Kept", "1"),
        ("Host", "a.test:8080"),
        ("X-Forwarded-For", "192.0.2.7, 10.2.1.9"),
        ("X-Forwarded-Host", "a.test:8080"),
        ("X-Forwarded-Port", "8080"),
        ("X-Forwarded-Proto", "http"),
    )
    assert handled(router, headers=headers)[1].request.headers == expected
    assert handled(router, headers=headers, target="/filtered")[1].request.headers == expected[:-1]


def test_an_absolute_target_overrides_the_host_header() -> None:
    outcome, visit = handled(
        router_of(route("r", rule("web"), host="b.test")), target="http://b.test/x"
    )
    assert (outcome.target, visit.request.header("Host")) == ("/x", "b.test")


def test_a_request_without_a_host_is_for_the_address_of_the_proxy() -> None:
    old_client = {"protocol": "HTTP/1.0", "headers": ()}
    assert status_and_log(router_of(), **old_client)[1].endswith("serves 10.2.0.2")
    _, visit = handled(router_of(route("r", rule("web"))), **old_client)
    assert [name for name, _ in visit.request.headers if "Host" in name] == []


@pytest.mark.parametrize(
    ("tested", "status", "logged"),
    [
        (rule("web", "/other"), 404, "no rule for a.test matches GET /"),
        (rule(""), 500, "default/r rules[0]: no backend"),
        ({"backendRefs": [backend("web", weight=0)]}, 500, "default/r rules[0]: no backend"),
        (rule("gone"), 500, "default/r rules[0]: the Service default/gone does not exist"),
        (rule("idle"), 503, "default/r rules[0]: idle has no ready endpoints"),
    ],
)
def test_a_failure_has_the_specified_status_and_a_cause_in_the_log(
    tested: Object, status: int, logged: str
) -> None:
    assert status_and_log(router_of(route("r", tested), service("idle"))) == (status, logged)


def test_a_redirect_needs_no_backend() -> None:
    redirect = filter_of("RequestRedirect", scheme="https", statusCode=301)
    response, _ = handled(router_of(route("r", rule("", filters=[redirect]))))
    assert (response.status, dict(response.headers)["Location"]) == (301, "https://a.test/")


def test_a_connection_serves_only_the_listener_of_its_server_name() -> None:
    router, server = router_of(route("r", rule("web"))), ("10.2.0.2", 443)
    assert [router.serves_name(443, name) for name in ("a.test", "c.test")] == [True, False]
    _, visit = handled(router, server=server, tls=("TLSv1.3", "", "a.test"))
    assert visit.request.header("X-Forwarded-Proto") == "https"
    assert status_and_log(router, server=server, tls=("TLSv1.3", "", "b.test")) == (
        421,
        "the TLS server name b.test has another listener",
    )


def test_a_proxy_without_a_gateway_serves_nothing() -> None:
    deleted = router_of(route("r", rule("web")))
    deleted.update(None)
    for router in (Router(pytest.fail), deleted):
        assert status_and_log(router) == (404, "")
        assert router.serves_name(443, "a.test") is False


def test_an_update_keeps_the_round_robin_of_unchanged_backends() -> None:
    served = route("r", rule("web"))
    router = router_of(served)
    before = handled(router)[0].upstream
    router.update(attached(EDGE, served, *ready_service("web"), route("s", rule("api"))))
    assert handled(router)[0].upstream is before
    router.update(attached(EDGE, served, *ready_service("web", "10.2.0.6")))
    assert [peer.host for peer in handled(router)[0].upstream.peers] == ["10.2.0.6"]


def test_an_update_forgets_the_backends_that_no_route_has() -> None:
    served = route("r", rule("web"))
    router = router_of(served)
    before = handled(router)[0].upstream
    router.update(attached(EDGE))
    router.update(attached(EDGE, served, *ready_service("web")))
    assert handled(router)[0].upstream is not before


@pytest.mark.parametrize(
    ("timeouts", "limits"),
    [
        ({}, (60, None, None)),
        ({"request": "0s"}, (None, None, None)),
        ({"request": "1m30s", "backendRequest": "0s"}, (None, 90, None)),
        ({"backendRequest": "1s500ms"}, (None, None, 1.5)),
    ],
)
def test_the_timeouts_of_a_rule_replace_the_default(timeouts: Object, limits: object) -> None:
    outcome, _ = handled(router_of(route("r", rule("web") | {"timeouts": timeouts})))
    assert (outcome.read_s, outcome.total_s, outcome.attempt_s) == limits


def test_an_attempt_expires_with_the_earlier_of_both_timeouts() -> None:
    timeouts = {"request": "10s", "backendRequest": "6s"}
    outcome, _ = handled(router_of(route("r", rule("web") | {"timeouts": timeouts})))
    assert [outcome.deadline(began=100, now=now) for now in (101, 105)] == [107, 110]


def test_only_a_complete_request_for_a_websocket_is_passed_on_as_one() -> None:
    router = router_of(route("r", rule("web")))

    def upgrades(connection: str, upgrade: str, **fields: str) -> bool:
        headers = (*GET.headers, ("Connection", connection), ("Upgrade", upgrade))
        return handled(router, headers=headers, **fields)[0].upgrades

    assert upgrades("keep-alive, Upgrade", "WebSocket")
    assert not upgrades("keep-alive", "websocket")
    assert not upgrades("Upgrade", "h2c")
    assert not upgrades("Upgrade", "websocket", protocol="HTTP/1.0")


def test_a_response_passes_the_modifier_of_its_backend_and_then_that_of_the_rule() -> None:
    of_backend = modifier("Response", A="backend", B="backend", add={"Set-Cookie": "a=1"})
    of_rule = modifier("Response", a="rule", add={"Set-Cookie": "b=2"}, remove=["SERVER"])

    def headers(name: str, *filters: Object) -> list[tuple[str, str]]:
        backends = [backend(name, filters=[*filters, of_backend])]
        tested = route("r", {"filters": [of_rule], "backendRefs": backends})
        response, _ = handled(router_of(tested, service("idle")))
        return [each for each in response.headers if each[0][0] in "aABS"]

    both = [("B", "backend"), ("Set-Cookie", "a=1"), ("a", "rule"), ("Set-Cookie", "b=2")]
    assert headers("idle") == headers("web", filter_of("RequestRedirect")) == both
    assert headers("gone", filter_of("RequestRedirect")) == both[2:]


def test_a_backend_replaces_the_matched_prefix_after_the_rule_has() -> None:
    def rewrite(prefix: str) -> list[Object]:
        path = {"type": "ReplacePrefixMatch", "replacePrefixMatch": prefix}
        return [filter_of("URLRewrite", path=path)]

    tested = rule("", "/a", filters=rewrite("/longer"))
    tested["backendRefs"] = [backend("web", filters=rewrite("/own")), backend("web")]
    router = router_of(route("r", tested))
    targets = [handled(router, target="/a/x?q", identifier=draw)[0].target for draw in "01"]
    assert targets == ["/own/x?q", "/longer/x?q"]


def copies_of(tested: Object, count: int = 1) -> list[list[Copy]]:
    """Return the copies of each of several requests; the Services a, b and c exist."""
    sent: list[list[Copy]] = []
    router = Router(lambda copy, body: sent[-1].append(copy))
    services = [each for name in "abc" for each in ready_service(name)]
    router.update(attached(EDGE, route("r", tested), *services))
    for number in range(count):
        sent.append([])
        _, visit = handled(router, identifier=f"{number:x}")
        assert sent[-1] == [], "nothing is sent before the body has arrived"
        if visit.on_body:
            visit.on_body(b"")
    return sent


def test_a_mirror_copies_the_request_as_the_filters_before_it_have_left_it() -> None:
    of_first = [mirror("c"), modifier("Request", Step="backend"), mirror("a")]
    of_second = [mirror("b"), filter_of("RequestRedirect"), mirror("c")]
    tested = {
        "filters": [mirror("a"), mirror("gone"), modifier("Request", Step="rule"), mirror("b")],
        "backendRefs": [backend("a", filters=of_first), backend("a", filters=of_second)],
    }
    first, second = (
        [(copy.backend.name, dict(copy.request.headers).get("Step")) for copy in copies]
        for copies in copies_of(tested, count=2)
    )
    assert first == [("a", None), ("b", "rule"), ("c", "rule"), ("a", "backend")]
    assert second == [("a", None), ("b", "rule"), ("b", "rule")]


def test_each_mirror_samples_its_share_independently() -> None:
    filters = (
        mirror("a", percent=50),
        mirror("b", fraction={"numerator": 1, "denominator": 2}),
        mirror("c", fraction={"numerator": 0}),
    )
    sent = copies_of(rule("a", filters=filters), count=200)
    names = ["".join(copy.backend.name for copy in copies) for copies in sent]
    assert {*names} == {"", "a", "b", "ab"}
    for combination in {*names}:
        assert 32 <= names.count(combination) <= 68, "a quarter, within three standard deviations"


def test_a_copy_frames_its_own_body() -> None:
    headers = (("Host", "a:80"), ("Content-Length", "9"), ("Expect", "100-continue"))
    get, close = matching.Request(80, "a", headers=headers), ("Connection", "close")
    assert copy_headers(get, b"") == [headers[0], close]
    assert copy_headers(get, b"xy") == [headers[0], ("Content-Length", "2"), close]
    post = matching.Request(80, "a", method="POST")
    assert copy_headers(post, b"") == [("Host", "a"), ("Content-Length", "0"), close]


@pytest.mark.parametrize(("size", "per_service"), [(1, 128), (8 * 1024 * 1024, 2)])
def test_one_mirror_can_fill_only_a_quarter_of_the_backlog(size: int, per_service: int) -> None:
    backlog = mirroring.Backlog()
    admitted = [sum(backlog.admit(name, size) for _ in range(200)) for name in "abcde"]
    assert admitted == [per_service] * 4 + [0]
    backlog.release("a", size)
    assert [backlog.admit(name, size) for name in "baa"] == [False, True, False]
