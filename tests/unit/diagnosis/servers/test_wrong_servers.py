"""Which endpoint, claim or rule is blamed when the wrong server responds."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.diagnosis.core.model.attempt import Destination, Exchange
from podwire.diagnosis.core.model.finding import Subject
from podwire.diagnosis.core.servers.certificates import why_wrong_certificate
from podwire.diagnosis.core.servers.claims import captured
from podwire.diagnosis.core.servers.conflicts import MAX_SUSPECTS, check_servers
from podwire.diagnosis.core.servers.handling import at_ingress
from podwire.diagnosis.core.servers.redirects import redirected, url_text
from podwire.diagnosis.core.servers.responses import has_other_content, with_disagreement
from podwire.diagnosis.core.services.applications import is_stranger
from podwire.diagnosis.core.services.checks import check
from podwire.diagnosis.core.services.membership import why_endpoint
from podwire.diagnosis.core.services.standby import has_only_local_clients, may_be_standby
from podwire.emulator.userland.ingress.core.rules import PREFIX, external_port
from tests.support.diagnosis.evidence import Fields, pod, service
from tests.support.diagnosis.services import (
    CLUSTER_IP,
    attempt,
    client_pod,
    cluster_with,
    event,
    ingress,
    ingress_class,
    port,
    probe,
    slice_of,
    web_pod,
)

URL = Destination("shop.test", "shop.test", 80, "tcp", "http", "/cart/1?q")
OLD = "2025-01-01T00:00:00Z"
ADMIN_IP = "10.244.0.3"


def response(status: int = 200, body: str = "", ip: str = "10.244.1.1") -> Exchange:
    return probe(result="ok", to=(ip, 80), purpose="request", http_status=status, body=body)


def other(name: str = "admin", **labels: str) -> Fields:
    """Return a pod with another image than ``web_pod``."""
    spec = {"containers": [{"name": "main", "image": "httpd"}]}
    return pod(name, ip=ADMIN_IP, labels={"app": "web"} | labels, spec=spec)


def annotated(name: str = "shop", path: str = "/", **options: str) -> Fields:
    annotations = {PREFIX + key.replace("_", "-"): value for key, value in options.items()}
    return ingress(name, path=path, annotations=annotations)


@pytest.mark.parametrize(
    ("statuses", "failed"),
    [
        ((200, 400), [False, True]),
        ((403, 301), [True, False]),
        ((404, 403), [False, False]),
        ((200, 302), [False, False]),
    ],
)
def test_an_error_status_fails_only_if_another_endpoint_has_none(
    statuses: tuple[int, ...], failed: list[bool]
) -> None:
    assert [each.failed for each in with_disagreement([*map(response, statuses)])] == failed


def test_host_names_and_numbers_are_not_content() -> None:
    def replica(name: str, ip: str) -> Fields:
        owner = {"kind": "StatefulSet", "name": "web", "controller": True}
        return pod(name, ip=ip, metadata={"ownerReferences": [owner]})

    evidence = cluster_with(replica("web-abc", "10.244.1.1"), replica("web-xyz", ADMIN_IP))
    first = response(body="web-abc at 12:00:01")
    assert not has_other_content(first, response(body="web-xyz at 12:00:02", ip=ADMIN_IP), evidence)
    assert has_other_content(first, response(body="admin console", ip=ADMIN_IP), evidence)


@pytest.mark.parametrize(
    ("candidate", "expected"),
    [
        (other(), True),
        (other("web-admin"), True),
        (other("web-v2"), False),
        (other("shop-canary"), False),
        (other(track="beta"), False),
        (other(app="admin", version="2"), True),
        (pod("twin", labels={"app": "web"}), False),
    ],
)
def test_versions_and_replicas_are_one_application(candidate: Fields, expected: bool) -> None:
    assert is_stranger(candidate, [web_pod()]) == expected


def remedy_for_admin(right: Fields, *objects: Fields) -> str:
    web = service("web")
    found = why_endpoint(web, ADMIN_IP, ["10.244.1.1"], cluster_with(web, right, other(), *objects))
    assert found is not None
    assert found.reason == "the selector app=web also matches that pod"
    return found.remedy


def test_the_remedy_for_an_odd_pod_takes_nothing_from_others() -> None:
    front = web_pod(labels={"app": "web", "tier": "front", "pod-template-hash": "abc"})
    assert remedy_for_admin(front).startswith("Add tier=front")
    assert remedy_for_admin(web_pod()).endswith("kubectl label pod admin app-")
    assert remedy_for_admin(front, web_pod(2)).endswith("kubectl label pod admin app-")
    policy = {"kind": "NetworkPolicy", "metadata": {"name": "p", "namespace": "default"}}
    isolating = policy | {"spec": {"podSelector": {"matchLabels": {"app": "web"}}}}
    for user_of_label in (service("all", selector={"app": "web"}), isolating):
        assert remedy_for_admin(web_pod(), user_of_label).startswith("Repair the pod")


def test_an_external_ip_that_is_another_services_address_captures_only_its_port() -> None:
    admin = other(app="admin")
    objects = (
        service("web"),
        web_pod(),
        slice_of(web_pod()),
        admin,
        slice_of(admin, service="admin"),
    )
    intruder = service("admin", ip="10.96.0.21", externalIPs=[CLUSTER_IP])
    evidence = cluster_with(*objects, intruder)
    (finding,) = check_servers(evidence)
    assert (finding.kind, finding.subject.name) == ("address-captured", "admin")
    assert '"path":"/spec/externalIPs/0"' in finding.remedy
    assert captured(attempt(probe(result="ok", to=(ADMIN_IP, 80))), evidence) is not None
    assert captured(attempt(probe(result="ok", to=("10.244.1.1", 80))), evidence) is None
    other_port = service("admin", ip="10.96.0.21", externalIPs=[CLUSTER_IP], port=81)
    assert check_servers(cluster_with(*objects, other_port)) == []


def test_the_request_of_an_ingress_is_predicted_as_its_backend_gets_it() -> None:
    rewriting = annotated(path="/cart(/|$)(.*)", rewrite_target="/v1/$2", upstream_vhost="inner")
    handling = at_ingress(URL, cluster_with(ingress_class(), rewriting, service("web"), web_pod()))
    (upstream,) = handling.upstreams
    assert (url_text(upstream.url), upstream.servers) == (
        "http://inner/v1/1?q",
        (("10.244.1.1", 80),),
    )


def test_only_equal_rules_with_other_backends_conflict() -> None:
    def kinds(*ingresses: Fields) -> list[str]:
        evidence = cluster_with(ingress_class(), service("web"), web_pod(), *ingresses)
        return [finding.kind for finding in check_servers(evidence)]

    old = ingress("old", backend="gone", created=OLD)
    assert kinds(old, ingress()) == ["rule-conflict"]
    assert kinds(old, ingress(path="/cart")) == []
    assert kinds(old, annotated(canary="true")) == []
    assert kinds(ingress("old", created=OLD), ingress()) == []
    assert kinds(annotated(permanent_redirect="http://shop.test/new")) == ["redirect-loop"]
    assert kinds(annotated(permanent_redirect="http://other.test/")) == []


def test_a_note_reports_the_overlapping_rules_that_are_not_examined() -> None:
    def check(copies: int) -> list[tuple[str, bool]]:
        ingresses = [ingress(f"copy-{index}") for index in range(copies)]
        evidence = cluster_with(ingress_class(), service("web"), web_pod(), ingress(), *ingresses)
        return [(finding.kind, finding.is_note) for finding in check_servers(evidence)]

    assert check(MAX_SUSPECTS // 2) == []
    assert check(MAX_SUSPECTS // 2 + 1) == [("not-checked", True)]


@pytest.mark.parametrize(
    ("location", "expected"),
    [("2", "http://shop.test/cart/2"), ("https://a:8443", "https://a:8443/"), ("ftp://a/", None)],
)
def test_a_location_is_relative_to_its_request(location: str, expected: str | None) -> None:
    following = redirected(URL, location)
    assert (following and url_text(following)) == expected


def test_a_certificate_for_another_host_names_the_secret() -> None:
    shop = ingress()
    shop["spec"]["tls"] = [{"hosts": ["shop.test"], "secretName": "shop-tls"}]
    evidence = cluster_with(ingress_class(), shop)
    assert why_wrong_certificate("shop.test", ["*.test"], evidence) is None
    for name, problem in (("ingress.local", "missing or invalid"), ("a.test", "only for a.test")):
        finding = why_wrong_certificate("shop.test", [name], evidence)
        assert finding is not None
        assert "Secret shop-tls" in finding.cause
        assert problem in finding.cause


def test_the_backend_of_a_redirect_is_only_a_note() -> None:
    evidence = cluster_with(ingress_class(), annotated(permanent_redirect="http://other.test/"))
    assert [(each.kind, each.is_note) for each in check(evidence)] == [("ingress-backend", True)]


def test_a_standby_has_never_been_ready_and_has_a_ready_peer() -> None:
    def is_standby(*objects: Fields, output: str = "no leader", **condition: Any) -> bool:
        conditions = [{"type": "Ready", "status": "False", **condition}]
        unready = web_pod(2, ready=False, status={"conditions": conditions})
        failure = event(unready, "Unhealthy", f"Readiness probe failed: {output}")
        return may_be_standby(unready, cluster_with(service("web"), unready, failure, *objects))

    peer = web_pod(), slice_of(web_pod())
    assert is_standby(*peer)
    assert not is_standby()
    assert not is_standby(*peer, output="i/o timeout")
    assert not is_standby(*peer, lastTransitionTime=OLD)


def test_a_local_service_is_a_note_if_a_client_has_a_local_endpoint() -> None:
    def is_note(node: str) -> bool:
        objects = service("web"), web_pod(), slice_of(web_pod()), client_pod(node=node)
        evidence = cluster_with(*objects, listening={"web-1": [80]})
        return has_only_local_clients(Subject("Service", "web", "default"), evidence)

    assert is_note("node-1")
    assert not is_note("node-0")


@pytest.mark.parametrize(("requested", "expected"), [(80, 8080), ("web", 8080), (81, 81), ("x", 0)])
def test_an_external_name_need_not_list_a_numbered_port(requested: object, expected: int) -> None:
    assert (
        external_port(service("alias", ports=[port(80, 8080, name="web")]), requested) == expected
    )
