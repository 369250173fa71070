"""The requests that ``podwire trace`` sends to a Gateway, and what it predicts for them."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.gateway.entrances import proxies_of, published
from podwire.emulator.kube.gateway.matching import Request
from podwire.emulator.kube.gateway.trace_plans import Plan, plan_object, plan_url
from podwire.emulator.kube.gateway.tracing import Decision, describe_match, follow
from tests.support.gateway_snapshots import (
    OTHER,
    endpoint_slice,
    https,
    ready_service,
    service,
    snapshot_of,
    with_address,
    with_metadata,
    with_status,
)
from tests.support.gateways import (
    Object,
    backend,
    filter_of,
    gateway,
    listener,
    mirror,
    route,
    rule,
)

ADDRESS = "192.0.2.1"
GET = Request(80, "a.test")
OWNED = {"podwire.dev/gateway": "default/edge"}


def edge(*listeners: Object, name: str = "edge", address: str = ADDRESS, **more: Any) -> Object:
    return with_address(gateway(name, *listeners or [listener("http")], **more), address)


def planned(tested: Object, *others: Object, port: int = 0) -> Plan:
    return plan_object(snapshot_of(tested, *others), tested["kind"], tested, port)


def cause_of(plan: Plan) -> str:
    """Return the cause of a plan, which then has nothing to send."""
    assert (plan.addresses, plan.requests) == ((), ())
    return plan.reason.cause


def test_only_ip_addresses_count_as_published() -> None:
    addresses = with_address(gateway("edge"), "lb.test", ADDRESS, "2001:db8::1")
    assert published(addresses) == [ADDRESS, "2001:db8::1"]


LABEL = {"gateway.networking.k8s.io/gateway-name": "edge"}


@pytest.mark.parametrize(
    ("front", "is_entrance"),
    [
        (service("front"), False),
        (with_metadata(service("front"), labels=LABEL), True),
        (with_metadata(service("far/front"), labels=LABEL), False),
        (with_metadata(service("far/front"), annotations=OWNED), True),
        (
            with_metadata(
                service("front"), labels=LABEL, annotations={"podwire.dev/gateway": "a/edge"}
            ),
            False,
        ),
        (service("front", clusterIPs=["10.3.0.1", ADDRESS]), True),
        (with_status(service("front"), loadBalancer={"ingress": [{"ip": ADDRESS}]}), True),
    ],
)
def test_proxies_are_behind_services_that_name_the_gateway_or_have_its_address(
    front: Object, is_entrance: bool
) -> None:
    slices = endpoint_slice("front", "10.2.0.7"), endpoint_slice("far/front", "10.2.0.7")
    expected = {ADDRESS, "10.2.0.7"} if is_entrance else {ADDRESS}
    assert proxies_of(snapshot_of(front, *slices), edge()) == expected


def test_a_plan_has_one_request_for_each_working_listener_hostname_and_match() -> None:
    tested = edge(https("broken", 444, secret="gone"), listener("http"), https("tls"))
    served = route("r", rule("web", "/a"), rule("web", "/a"), {}, host="a.test *.b.test")
    requests = [
        (scheme, Request(port, host, target))
        for scheme, port in (("http", 80), ("https", 443))
        for host in ("a.test", "any.b.test")
        for target in ("/a", "/")
    ]
    note = "rules[0] serves the request for rules[1] of HTTPRoute r"
    assert planned(tested, served) == Plan((ADDRESS,), tuple(requests), note=note)
    assert planned(served, tested, port=443) == Plan((ADDRESS,), tuple(requests[4:]), note=note)


def regex(value: str) -> Object:
    return {"type": "RegularExpression", "name": "n", "value": value}


@pytest.mark.parametrize(
    ("match", "expected"),
    [
        ({"method": "GET", "path": {"type": "Exact", "value": "/a.b:c d"}}, None),
        (
            {"method": "GET", "path": {"type": "Exact", "value": "/a.b:c%20d"}},
            Request(80, "", "/a.b:c%20d"),
        ),
        ({"path": regex("^/api/.*")}, Request(80, "", "/api/")),
        ({"path": regex("/a(/b)?")}, Request(80, "", "/a")),
        ({"path": regex(".*")}, Request(80, "", "/")),
        ({"path": regex("/v[0-9]")}, Request(80, "", "/v1")),
        ({"path": regex("/a^")}, None),
        ({"headers": [{"name": "Env", "value": "a"}]}, Request(80, "", headers=(("Env", "a"),))),
        ({"headers": [{"name": "Env", "value": "a\n"}]}, None),
        ({"headers": [regex("a+|b")]}, Request(80, "", headers=(("n", "a"),))),
        ({"headers": [regex(r"\sa")]}, None),
        ({"queryParams": [{"name": "q", "value": "a&b"}]}, Request(80, "", "/?q=a%26b")),
        ({"queryParams": [regex(r"\d{2}&")]}, Request(80, "", "/?n=11%26")),
        ({"queryParams": [regex("a^")]}, None),
        ({"method": "POST"}, None),
    ],
)
def test_a_match_gets_a_request_only_if_a_safe_get_is_known_to_meet_it(
    match: Object, expected: Request | None
) -> None:
    objects = edge(of_class="other"), route("r", {"matches": [match]})
    if expected:
        assert planned(*objects) == Plan((ADDRESS,), (("http", expected),))
    else:
        with pytest.raises(UsageError) as error:
            planned(*objects)
        assert str(error.value) == (
            "TO: trace has no GET request for rules[0] of HTTPRoute r; "
            "trace a URL, or a backend's Service"
        )


def test_notes_name_the_first_three_rules_that_are_not_tested() -> None:
    posting = {"matches": [{"method": "POST"}, {"method": "PUT"}]}
    newer = route("newer", rule("web"), *[posting] * 3)
    plan = planned(newer, edge(), route("first", rule("web"), rule("web", "/unplanned")))
    assert plan.requests == (("http", Request(80, "")),)
    assert plan.note.split("; ") == [
        "HTTPRoute first takes precedence over rules[0] of HTTPRoute newer",
        "trace has no GET request for rules[1] of HTTPRoute newer",
        "trace has no GET request for rules[2] of HTTPRoute newer",
    ]


def test_a_rejected_route_is_a_note_unless_the_gateway_has_no_other() -> None:
    rejected = route("bad", rule("web"), parents=[{"name": "edge", "port": 81}])
    cause = cause_of(planned(edge(), rejected, with_metadata(rejected, name="worse")))
    assert cause.startswith("HTTPRoute bad is not accepted by Gateway edge (NoMatchingParent)")
    plan = planned(edge(), rejected, route("good", rule("web")))
    assert (plan.reason, plan.note, len(plan.requests)) == (None, cause, 1)
    assert planned(edge(), rejected, port=9).note == ""


def test_a_gateway_that_cannot_be_traced_has_a_reason() -> None:
    two = edge(listener("http"), https("tls", secret="gone"), listener("alt", 81))
    only_http = route("r", rule("web"), parents=[{"name": "edge", "port": 80}])
    assert cause_of(planned(two)) == "Gateway edge has no HTTPRoute"
    assert cause_of(planned(two, route("no-rules"))) == "Gateway edge has no HTTPRoute"
    assert cause_of(planned(two, only_http, port=81)) == "Gateway edge has no HTTPRoute on port 81"
    assert (
        cause_of(planned(only_http, two, port=81)) == "Gateway edge has no HTTPRoute r on port 81"
    )
    assert (
        cause_of(planned(two, only_http, port=9))
        == "Gateway edge has no listener on port 9, only on 80, 443 and 81"
    )
    assert cause_of(planned(two, only_http, port=443)).startswith(
        "Gateway edge cannot use its listener tls"
    )
    assert "does not exist" in cause_of(planned(gateway("edge", of_class="gone"), port=9))
    assert cause_of(planned(gateway("edge", listener("http"), of_class="other"), only_http)) == (
        f"Gateway edge has no address: its controller {OTHER} has published none"
    )


def test_a_gateway_without_a_published_address_is_reached_at_its_cluster_ips() -> None:
    front = with_metadata(service("front", clusterIPs=["10.3.0.9"]), annotations=OWNED)
    headless = with_metadata(service("headless", clusterIPs=["None"]), annotations=OWNED)
    others = front, headless, route("r", rule("web"))
    assert planned(gateway("edge", listener("http")), *others).addresses == ("10.3.0.9",)
    assert planned(edge(), *others).addresses == (ADDRESS,)


@pytest.mark.parametrize(("of_listener", "outer"), [(8000, 80), (8443, 443), (443, 443), (9, 9)])
def test_a_listener_on_the_port_of_its_pods_is_traced_at_the_port_of_their_service(
    of_listener: int, outer: int
) -> None:
    targets = {81: 443, 80: 8000, 443: 8443}
    front = service("front", *({"name": f"p{port}", "port": port} for port in targets))
    ports = [{"name": f"p{port}", "port": target} for port, target in targets.items()]
    others = (
        with_metadata(front, annotations=OWNED),
        endpoint_slice("front", "10.2.0.7", ports=ports),
    )
    plan = planned(
        edge(listener("http", of_listener)), route("r", rule("web")), *others, port=outer
    )
    assert plan.requests == (("http", Request(outer, "")),)


def test_a_route_is_traced_through_its_first_working_parent() -> None:
    parents = [
        {"name": "far", "namespace": "x"},
        {"name": "edge"},
        {"name": "edge", "port": 80},
        {"name": "second"},
    ]
    tested = route(
        "r", rule("web"), {"matches": [{"method": "PUT", "path": {"value": "/"}}]}, parents=parents
    )
    plan = planned(tested, edge(), edge(name="second", address="192.0.2.2"))
    assert (plan.addresses, plan.reason) == ((ADDRESS,), None)
    assert plan.note.split("; ") == [
        "trace has no GET request for rules[1] of HTTPRoute r",
        "the parent at 192.0.2.2 was not tried",
        "HTTPRoute r names the parent Gateway x/far, which does not exist",
    ]


def test_a_route_that_one_section_rejects_is_traced_through_the_other() -> None:
    tested = route("r", rule("web"), parents=[{"name": "edge", "port": 81}, {"name": "edge"}])
    plan = planned(tested, edge())
    assert plan.requests == (("http", Request(80, "")),)
    assert plan.note == (
        "HTTPRoute r is not accepted by Gateway edge (NoMatchingParent): the Gateway has no "
        "listener on port 81, only http (port 80)"
    )


def test_a_route_without_a_gateway_cannot_be_traced() -> None:
    assert cause_of(planned(route("r", parents=[]))) == "HTTPRoute r has no parentRefs"
    with pytest.raises(UsageError, match="only Gateways, and HTTPRoute r names none"):
        planned(route("r", parents=[{"name": "mesh", "kind": "Service"}]))


def test_a_url_belongs_to_a_gateway_only_if_a_listener_or_an_attached_route_names_its_host() -> (
    None
):
    def plan(*objects: Object, request: Request = GET) -> Plan | None:
        return plan_url(snapshot_of(*objects), request)

    assert plan(edge(), route("r", rule("web"))) is None
    assert plan(edge(listener("http", hostname="b.test")), route("r", host="b.test")) is None
    assert plan(route("r", host="a.test", parents=[])) is None
    assert plan(edge(listener("http", hostname="*.test"))) == Plan((ADDRESS,))
    named = route("r", host="b.test a.test")
    assert plan(edge(), named, request=Request(80, "a.test.")) == Plan((ADDRESS,))
    assert "no listener on port 81" in cause_of(plan(edge(), named, request=Request(81, "a.test")))
    assert "Gateway default/edge, which does not exist" in cause_of(plan(route("any"), named))
    assert "is not accepted" in cause_of(plan(edge(listener("http", hostname="c.test")), named))
    listeners = https("bad", hostname="a.test", secret="gone"), https("good", hostname="b.test")
    assert "its listener bad" in cause_of(plan(edge(*listeners), request=Request(443, "a.test")))


def test_a_url_goes_to_the_gateway_that_comes_closest_to_serving_it() -> None:
    objects: list[Object] = []
    # Another port, no route, no rule, and a match.
    for number, (port, path) in enumerate([(81, None), (80, None), (80, "/other"), (80, "/")]):
        name, address = f"g{number}", f"192.0.2.{number}"
        objects.append(edge(listener("http", port, hostname="a.test"), name=name, address=address))
        if path:
            objects.append(route(name, rule("web", path), parents=[{"name": name}]))
        assert plan_url(snapshot_of(*objects), GET).addresses == ((address,) if number else ())


def followed(*objects: Object, request: Request = GET) -> Decision:
    return follow(snapshot_of(edge(), *ready_service("web"), *objects), request, (ADDRESS, 80))


LISTENING = "listener", "Gateway edge, listener http (HTTP, port 80, any host)"


def test_a_request_is_followed_at_the_port_of_the_client_or_else_of_the_proxy() -> None:
    snapshot = snapshot_of(edge(listener("a"), https("b", 8000, hostname="*.test")))
    assert follow(snapshot, GET, ("192.0.2.9", 80)) is None
    assert follow(snapshot, Request(81, "a.test"), (ADDRESS, 82)) is None
    assert (
        follow(snapshot, GET, (ADDRESS, 8000)).stages[0][1].startswith("Gateway edge, listener a")
    )
    assert follow(snapshot, Request(81, "a.test"), (ADDRESS, 8000)).stages[0] == (
        "listener",
        "Gateway edge, listener b (HTTPS, port 8000, *.test)",
    )


def test_a_served_request_passes_the_listener_the_rule_and_the_backend() -> None:
    decision = followed(route("r", rule("other", "/other"), rule("web")))
    ((web, share),) = decision.backends
    assert (web.name, share, decision.connect_s) == ("web", 1, 5)
    stages = (
        LISTENING,
        ("rule", "HTTPRoute r, rules[1]: PathPrefix /"),
        ("backend", "Service web:80"),
    )
    assert decision._replace(route=None) == Decision(stages, None, 0, 1, decision.backends, GET)
    assert (decision.route or {})["metadata"]["name"] == "r"


def test_what_another_controller_sends_is_unknown() -> None:
    decision = followed(edge(of_class="other"), route("r", rule("web")))
    assert (decision.request, decision.connect_s, len(decision.backends)) == (None, 0, 1)


@pytest.mark.parametrize(
    ("applied", "summary"),
    [
        (filter_of("URLRewrite", hostname="b.test"), "Service web:80, as b.test/?q"),
        (filter_of("URLRewrite", path={"replaceFullPath": "/x"}), "Service web:80, as a.test/x?q"),
        (filter_of("RequestRedirect", scheme="https"), "none: redirects to https://a.test/?q"),
    ],
)
def test_the_last_stage_shows_the_effect_of_filters(applied: Object, summary: str) -> None:
    decision = followed(
        route("r", rule("web", filters=[applied])), request=GET._replace(target="/?q")
    )
    assert (decision.stages[2:], decision.reason) == ((("backend", summary),), None)


def weighted(**weights: int) -> Object:
    references = [backend(name, weight=weight) for name, weight in weights.items()]
    return route("r", rule("web", "/other"), {"backendRefs": references})


def test_a_rule_without_weights_responds_with_500() -> None:
    decision = followed(weighted(web=0))
    assert (decision.stages[2], decision.status, decision.share) == (("backend", "none"), 500, 1)
    assert decision.reason.cause == "HTTPRoute r has no backend with a weight above 0 in rules[1]"


def test_failing_backends_fail_their_share_of_the_requests() -> None:
    decision = followed(weighted(unused=0, web=1, idle=2, gone=3), service("idle"))
    assert decision.stages[2][1] == (
        "Service web:80 (16.7 %), Service idle:80 (33.3 %, no ready endpoints), "
        "Service gone:80 (50 %, invalid)"
    )
    assert [(each.name, share) for each, share in decision.backends] == [("web", 1 / 6)]
    assert (decision.status, decision.share) == (503, pytest.approx(5 / 6))
    assert decision.reason == Reason(
        "endpoints-not-ready",
        "Service idle has no ready endpoints",
        "See",
        [["kubectl", "describe", "service/idle"]],
        subject=("Service", "idle", "default"),
    )


def test_the_share_is_exactly_1_if_all_backends_fail() -> None:
    decision = followed(weighted(**{f"gone{number}": 1 for number in range(49)}))
    assert (decision.status, decision.share, decision.backends) == (500, 1, ())
    assert "the Service default/gone0 does not exist" in decision.reason.cause


def test_a_backend_that_only_another_controller_understands_is_no_fault() -> None:
    decision = followed(
        edge(of_class="other"), route("r", rule("alias")), service("alias", type="ExternalName")
    )
    assert (decision.reason, decision.backends, decision.stages[2][1]) == (
        None,
        (),
        "Service alias:80",
    )


def test_a_request_without_a_rule_gets_404_and_a_list_of_the_matches() -> None:
    routes = route("a", rule("web", "/a"), rule("web", "=/b")), route("b", rule("web", "/c"))
    decision = followed(*routes, request=GET._replace(target="/x?q"))
    assert decision.stages == (LISTENING, ("rule", "no rule for a.test matches GET /x?q"))
    assert (decision.status, decision.reason.kind) == (404, "gateway-no-rule")
    assert decision.reason.cause == (
        "HTTPRoute a has no rule for GET /x?q at a.test; the rules for that host match only "
        "[PathPrefix /a], [Exact /b] and [PathPrefix /c]"
    )


def test_a_request_for_another_host_gets_404_and_a_list_of_the_hosts() -> None:
    start = "Gateway edge does not serve the host a.test:"
    assert followed(route("r", rule("web"), host="b.test c.test")).reason.cause == (
        f"{start} no route of the listener http serves a.test; its routes serve b.test and c.test"
    )
    decision = followed(edge(listener("http", hostname="b.test")))
    assert decision.stages == (("listener", "no listener on port 80 serves a.test"),)
    assert (decision.status, decision.reason.cause) == (
        404,
        f"{start} no listener on port 80 serves a.test",
    )


def test_a_failing_listener_explains_an_unmatched_request() -> None:
    decision = followed(edge(https("tls", 80, secret="gone")))
    assert decision.reason.cause.startswith("Gateway edge cannot use its listener tls")


WRONG_PORT = {"name": "edge", "port": 81}


@pytest.mark.parametrize(
    ("unserved", "is_cause"),
    [
        (route("r", rule("web", "/a"), parents=[WRONG_PORT]), True),
        (route("r", {}, parents=[WRONG_PORT, {"name": "gone"}]), True),
        (
            route("r", rule("web", "/b"), rule("web", "/a/b"), host="*.test", parents=[WRONG_PORT]),
            True,
        ),
        (route("r", rule("web", "/a/bc"), parents=[WRONG_PORT]), False),
        (route("r", {}, host="b.test", parents=[WRONG_PORT]), False),
        (route("r", {}, parents=[{"name": "inner", "port": 81}]), False),
        (route("r", {}, host="a.test", parents=[{"name": "inner", "port": 81}]), True),
        (route("r", {}, parents=[WRONG_PORT, {"name": "inner"}]), False),
    ],
)
def test_a_route_that_no_gateway_accepts_explains_the_requests_that_it_would_serve(
    unserved: Object, is_cause: bool
) -> None:
    others = gateway("inner", listener("http")), route("a", rule("web"), host="c.test")
    decision = followed(*others, unserved, request=GET._replace(target="/a/b"))
    assert ("(NoMatchingParent)" in decision.reason.cause) is is_cause


def test_a_match_is_described_by_all_its_conditions() -> None:
    (match,) = rule("", "=/a", method="PUT", headers={"h": "1"}, queryParams={"q": "2"})["matches"]
    assert describe_match(match) == "PUT, Exact /a, header h=1, query q=2"
    assert describe_match({}) == "PathPrefix /"
    assert describe_match({"path": regex("/.*")}) == "RegularExpression /.*"
    assert describe_match({"headers": [regex("a.")]}) == "PathPrefix /, header n~a."


REASON = Reason("kind", "cause", "remedy")


@pytest.mark.parametrize(
    ("decision", "statuses"),
    [
        (Decision(status=404), []),
        (Decision(reason=REASON, status=404), [404]),
        (Decision(reason=REASON, status=503), [500, 503]),
        (Decision(reason=REASON, status=500), [500, 503]),
        (Decision(reason=REASON, status=503, share=0.5), [200, 404, 499, 500, 503]),
    ],
)
def test_a_prediction_applies_if_the_response_does_not_contradict_it(
    decision: Decision, statuses: list[int]
) -> None:
    assert [
        each for each in (200, 404, 499, 500, 503) if decision.applies(each, is_tls_error=False)
    ] == statuses


def test_only_a_missing_listener_explains_a_tls_error() -> None:
    decisions = (
        Decision((LISTENING,), REASON),
        Decision((LISTENING,) * 2, REASON),
        Decision((LISTENING,)),
    )
    assert [each.applies(0, is_tls_error=True) for each in decisions] == [True, False, False]


def test_a_rule_that_an_expression_hides_gets_a_note() -> None:
    hiding = {"matches": [{"path": regex("/.*")}]}
    plan = planned(edge(), route("r", rule("web", "/a"), hiding))
    assert plan.note == "rules[1] serves the request for rules[0] of HTTPRoute r"


def test_a_404_is_explained_by_the_invalid_expression_that_was_meant_for_it() -> None:
    tested = route("r", {"matches": [{"path": regex("/users/([0-9]+")}]})
    meant = followed(tested, request=Request(80, "a.test", "/users/1"))
    assert "matches[0].path is not a valid RE2 expression" in meant.reason.cause
    assert "does not serve the host" in followed(tested).reason.cause


def test_mirrors_are_shown_and_never_fail_a_request() -> None:
    filters = mirror("copy", percent=25), mirror("cpy"), mirror("idle"), mirror("no", percent=0)
    backends = (
        backend("web", filters=[mirror("web")]),
        backend("web", weight=0, filters=[mirror("unused")]),
    )
    tested = route("r", {"filters": [*filters], "backendRefs": [*backends]})
    decision = followed(tested, *ready_service("copy"), service("idle"))
    assert decision.stages[-1][1] == (
        "Service web:80; mirrored to Service copy:80 (25 %), Service cpy:80 (invalid), "
        "Service idle:80 (no ready endpoints), Service web:80"
    )
    assert (decision.reason, [each.name for each in decision.mirrors]) == (None, ["copy", "web"])
    assert decision.notes == (
        "HTTPRoute r has a mirror that gets no copies in rules[0].filters[1] (BackendNotFound): "
        "the Service default/cpy does not exist; there is a Service copy",
        "the mirror Service idle has no ready endpoints",
    )


def test_the_filters_of_a_backend_change_only_its_share_of_the_requests() -> None:
    backends = [
        backend("web", weight=2, filters=[filter_of("URLRewrite", hostname="in.test")]),
        backend("idle", filters=[filter_of("RequestRedirect", hostname="b.test")]),
        backend("api"),
    ]
    decision = followed(
        route("r", {"backendRefs": backends}), service("idle"), *ready_service("api")
    )
    assert decision.reason is None
    assert decision.stages[-1][1] == (
        "Service web:80 (50 %, as in.test/), Service idle:80 (25 %, redirects to http://b.test/), "
        "Service api:80 (25 %)"
    )
    hosts = [decision.request_for(each).host for each, _ in decision.backends]
    assert hosts == ["in.test", "a.test"]


def limited(**timeouts: str) -> Decision:
    return followed(route("r", rule("web") | {"timeouts": timeouts}))


def test_the_shorter_timeout_is_named_with_the_part_that_the_network_takes() -> None:
    assert limited(request="0s", backendRequest="0ms").time_limit is None
    decision = limited(request="1m", backendRequest="500ms")
    assert decision.stages[1][1].endswith("PathPrefix /; timeout 500ms")
    near, far, too_far = (decision.time_limit.why_exceeded("X", s) for s in (0.02, 0.1, 0.25))
    assert near.cause == (
        "HTTPRoute r allows less time than X needs to respond: "
        "it has rules[0].timeouts.backendRequest of 500ms"
    )
    assert far.cause.startswith(f"{near.cause}, and the network alone takes 200ms")
    assert ["latency" in each.remedy for each in (far, too_far)] == [False, True]


@pytest.mark.parametrize(
    ("timeouts", "dead_endpoints", "is_in_time"),
    [
        ({"request": "11s"}, 2, True),
        ({"request": "10s"}, 2, False),
        ({"backendRequest": "6s"}, 2, True),
        ({"backendRequest": "5s"}, 1, False),
        ({"backendRequest": "5s"}, 0, True),
    ],
)
def test_a_timeout_can_expire_before_another_endpoint_is_tried(
    timeouts: dict[str, str], dead_endpoints: int, is_in_time: bool
) -> None:
    assert limited(**timeouts).time_limit.allows_retries(dead_endpoints, 5) is is_in_time
