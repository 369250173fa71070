"""Which servers get a request, as far as the objects decide, and which rules can never apply."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest

from podwire.diagnosis.core.servers.certificates import why_wrong_certificate
from podwire.diagnosis.core.servers.conflicts import MAX_SUSPECTS, check_servers
from podwire.diagnosis.core.servers.handling import (
    Handling,
    at_gateway,
    at_ingress,
    at_service,
    host_rank,
)
from podwire.diagnosis.core.servers.redirects import is_loop, loop_finding, redirected
from tests.support.diagnosis.edits import START, Delete, annotated, created, edited, with_field
from tests.support.diagnosis.evidence import (
    Fields,
    api_object,
    endpoint,
    endpoint_slice,
    pod,
    service,
)
from tests.support.diagnosis.servers import (
    EDGE_IP,
    OLD,
    URL,
    WEB_IP,
    admin_service,
    alias,
    edge,
    nginx_ingress,
    route,
    site,
)
from tests.support.diagnosis.services import about, ingress, port, web_pod
from tests.support.gateways import backend, filter_of, listener, rule

WEB_NAME = "web.default.svc.cluster.local"
NAMED_PORTS = [{"name": "admin", "containerPort": 9000}, {"name": "http", "containerPort": 8080}]
HEADLESS = service("web", ip="None", target_port=8080)


def servers_of(handling: Handling) -> list[tuple[str, int]]:
    return [server for upstream in handling.upstreams for server in upstream.servers]


def dialed(name: str, *objects: Fields) -> list[tuple[str, int]]:
    return servers_of(at_service(about(f"Service/{name}"), 80, URL, site(*objects)))


def at_edge(*objects: Fields) -> Handling:
    return at_gateway((EDGE_IP, 80), URL, site(*objects))


def redirect(**settings: Any) -> Fields:
    return rule("", filters=[filter_of("RequestRedirect", **settings)])


@pytest.mark.parametrize(
    ("objects", "ports"),
    [
        ([service("web", ports=[port(80, 8080), port(81)])], [8080]),
        ([service("web", ports=[{"port": 80}])], [80]),
        ([service("web", target_port="http"), web_pod(ports=NAMED_PORTS)], [8080]),
        ([service("web", target_port="http")], []),
        ([web_pod(ready=False)], []),
        ([HEADLESS], [80]),
    ],
)
def test_a_service_leads_to_the_target_port_of_its_ready_pods(objects: Any, ports: Any) -> None:
    expected = [(WEB_IP, number) for number in ports]
    assert dialed("web", *objects) == expected
    assert dialed("alias", alias("alias", WEB_NAME), *objects) == expected


def test_a_proxy_maps_the_port_of_a_headless_service_unless_it_looks_the_name_up() -> None:
    assert servers_of(at_ingress(URL, site(HEADLESS, ingress()))) == [(WEB_IP, 8080)]
    by_name = site(HEADLESS, ingress(backend="alias"), alias("alias", WEB_NAME))
    assert servers_of(at_ingress(URL, by_name)) == [(WEB_IP, 80)]


def test_a_proxy_connects_to_the_target_port_of_an_external_name() -> None:
    external = with_field(alias("alias", WEB_NAME), "spec.ports", [port(81, 80)])
    evidence = site(ingress(backend="alias", backend_port=81), external)
    assert servers_of(at_ingress(URL, evidence)) == [(WEB_IP, 80)]


def test_names_that_lead_to_no_service_have_no_servers() -> None:
    assert at_service(about("Service/gone"), 80, URL, site()) == Handling()
    for target in ("web.default.example", "gone.default.svc", "alias.default.svc"):
        assert dialed("alias", alias("alias", target)) == []


def test_a_users_slice_adds_its_ready_endpoints_on_the_matching_port() -> None:
    endpoints = [{"addresses": ["192.0.2.1"]}, endpoint(web_pod(), ready=False)]
    ports = [{"name": "metrics", "port": 9000}, {"name": ""}, {"port": 8080}]
    listing = endpoint_slice("db", endpoints, ports=ports)
    assert dialed("db", service("db", selector=None), listing) == [("192.0.2.1", 8080)]


def test_a_gateway_uses_the_backends_that_have_a_weight_and_a_grant() -> None:
    foreign = service("db", namespace="data"), pod("db", namespace="data")
    backends = [backend("admin", weight=0), backend("db", namespace="data"), backend("web")]
    handling = at_edge(route({"backendRefs": backends}), *foreign)
    assert handling.services == {about("Service/data/db"), about("Service/web")}
    assert servers_of(handling) == [(WEB_IP, 80)]


def test_the_scope_of_a_route_has_its_most_specific_matching_host() -> None:
    assert at_edge(route(host="*.test shop.test unrelated.test")).rule.host == "shop.test"
    assert at_edge(route(host="")).rule.scope == "any host (PathPrefix /)"
    assert at_edge(route(host=""), edge(listener("http", hostname="*.test"))).rule.host == "*.test"
    assert at_edge(route(host="other.test")) == Handling()
    assert at_edge(route(), edge(listener("http", 8080))) == Handling()
    assert sorted(["a.test", "*.shop.test", ""], key=host_rank) == ["", "*.shop.test", "a.test"]


def test_diagnose_finds_a_route_that_an_equal_one_hides() -> None:
    (found,) = check_servers(site(route(), route(rule("admin"), name="first")))
    assert (found.kind, found.subject.name) == ("rule-conflict", "first")
    assert found.cause.endswith("so requests go to Service admin instead of Service web.")
    assert check_servers(site(route(), route(name="first"))) == []
    assert check_servers(site(route(), route(rule("admin", "/admin"), name="first"))) == []


def test_rules_that_do_not_overlap_do_not_count_against_the_limit() -> None:
    paths = [f"/{number}" for number in range(MAX_SUSPECTS + 1)]
    ingresses = [ingress(f"shop-{path[1:]}", path=path) for path in paths]
    assert check_servers(site(route(*(rule("web", path) for path in paths)), *ingresses)) == []


@pytest.mark.parametrize(
    ("winner", "advice"),
    [
        (ingress(backend="gone"), "Delete Ingress shop"),
        (ingress(backend="admin"), "Remove the rule from one"),
        (nginx_ingress(permanent_redirect="http://new.test/"), "Remove the rule from one"),
    ],
)
def test_diagnose_removes_a_winner_only_if_it_serves_nothing(winner: Fields, advice: str) -> None:
    (found,) = check_servers(site(winner, created(ingress("newer"), START)))
    assert found.remedy.startswith(advice)


def test_diagnose_undoes_the_edit_that_has_hidden_a_rule() -> None:
    before = site(ingress(), ingress("old", host="old.test", backend="admin", created=OLD))
    edits = ingress("old", backend="admin"), admin_service(target_port=81)
    (found,) = check_servers(edited(before, *edits))
    assert "this follows a change: in Ingress old, spec.rules[0].host changed" in found.cause
    assert found.remedy.startswith("Undo that change: kubectl patch ingress/old ")


def test_a_more_specific_listener_takes_the_host_of_a_route() -> None:
    parents = [{"name": "edge", "sectionName": "http"}]
    two = edge(listener("http"), listener("shop", hostname="shop.test"))
    (found,) = check_servers(site(route(parents=parents), two))
    assert "gives shop.test to its listener shop" in found.cause
    assert found.remedy.startswith("Attach the route to the listener shop")
    (found,) = check_servers(edited(site(route(parents=parents)), two))
    assert "this follows a change: in Gateway edge, spec.listeners[1]" in found.cause
    assert found.remedy.endswith('{"op":"remove","path":"/spec/listeners/1"}]\'')
    assert check_servers(site(route(), two)) == []
    wildcard = edge(listener("http"), listener("shop", hostname="*.test"))
    assert check_servers(site(route(host="*.test", parents=parents), wildcard)) == []


def test_routes_that_redirect_to_each_other_are_a_loop() -> None:
    there = route(redirect(hostname="new.test"))
    back = route(redirect(hostname="shop.test"), name="new", host="new.test")
    found = {each.subject.name: each for each in check_servers(site(there, back))}
    assert found["shop"].cause == (
        "The rule of HTTPRoute shop for shop.test (PathPrefix /) redirects requests in a loop: "
        "http://shop.test/ → http://new.test/ → http://shop.test/."
    )
    assert found["shop"].remedy.startswith("Correct its redirect; see: kubectl get httproute")
    assert check_servers(site(there, route(name="new", host="new.test"))) == []


def test_a_redirect_for_any_host_may_lead_to_another_server() -> None:
    assert check_servers(site(route(redirect(hostname="new.test"), host=""))) == []


def test_the_edit_that_made_a_loop_is_undone() -> None:
    looping = nginx_ingress(permanent_redirect="http://shop.test/")
    (found,) = check_servers(edited(site(ingress()), looping))
    assert 'permanent-redirect"] was added' in found.cause
    assert found.remedy.endswith("nginx.ingress.kubernetes.io/permanent-redirect-")
    (found,) = check_servers(edited(site(), looping))
    assert found.remedy.startswith("Correct its redirect")


def test_a_server_that_redirects_more_often_than_a_browser_follows_loops() -> None:
    urls = [URL._replace(host=f"h{number}", path="/") for number in range(21)]
    assert (is_loop(urls[:20]), is_loop(urls)) == (False, True)
    chain = "The server's redirects never end: http://h0/ → http://h1/ → http://h2/ → http://h3/"
    assert loop_finding(urls[:4], None).cause == chain
    found = loop_finding(urls, None)
    assert (found.cause, found.subject) == (f"{chain} → ...", about("Address/h0"))
    assert redirected(URL, "/a b?q=1").path == "/a%20b?q=1"


def with_tls(secret: str = "tls", **entry: Any) -> Fields:
    return with_field(ingress(), "spec.tls", [{"secretName": secret, **entry}])


def test_a_deleted_secret_is_reported_until_it_is_created_again() -> None:
    secret, other = api_object("Secret", "tls"), api_object("Secret", "other")
    before = site(with_tls(hosts=["shop.test"]), secret, other)
    (found,) = check_servers(edited(before, Delete(secret)))
    assert found.cause.startswith(
        "Ingress shop takes the certificate of shop.test from Secret tls, which was deleted"
    )
    assert check_servers(edited(before, Delete(secret), secret)) == []
    assert check_servers(edited(before, Delete(other))) == []


def test_a_wrong_certificate_is_explained_only_if_the_ingress_configures_one() -> None:
    explain = partial(why_wrong_certificate, "shop.test")
    for names in ([], ["shop.test"]):
        assert explain(names, site(with_tls())) is None
    for shop in (with_tls(""), with_tls(hosts=["other.test"])):
        assert explain(["a.test"], site(shop)) is None
    renamed = edited(site(with_tls()), with_tls("new"))
    assert explain(["a.test"], renamed).cause.endswith('changed from "tls" to "new".')
    unchanged = edited(site(), with_tls(), annotated(with_tls()))
    assert "a change" not in explain(["a.test"], unchanged).cause
