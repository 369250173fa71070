"""Why an Ingress has no controller, no address, no backend or no rule for a request."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.services.ingress_backends import (
    backend_mismatch,
    why_tls_is_used,
)
from podwire.diagnosis.core.services.ingresses import (
    class_problem,
    why_no_address,
    why_request_failed,
)
from podwire.emulator.userland.ingress.core.routes import routes_of
from tests.support.diagnosis.evidence import Fields, pod, service
from tests.support.diagnosis.journal import journal
from tests.support.diagnosis.services import (
    HTTPS_BACKEND,
    SPEAKERS,
    balanced_at,
    cluster_with,
    controller_pod,
    finding,
    ingress,
    ingress_class,
    kind_of,
    patch_command,
    port,
    slice_of,
    web_pod,
    workload,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.finding import Finding

SHOW = "see: kubectl get ingress shop -o yaml"
BACKEND = "/spec/rules/0/http/paths/0/backend/service"
NGINX, TRAEFIK = ingress_class(), ingress_class("traefik", "traefik.io/ingress")
CONTROLLER = workload("proxy", command=["/nginx-ingress-controller"])


def set_class(name: str) -> str:
    command = patch_command("ingress/shop", "/spec/ingressClassName", name)
    return f"Set ingressClassName to {name}: {command}"


def test_an_ingress_is_served_by_its_class_the_default_class_or_a_flag_of_the_controller() -> None:
    def is_served(shop: Fields, *objects: Fields) -> bool:
        return class_problem(shop, cluster_with(*objects)) is None

    classless = ingress(of_class="")
    default = ingress_class("default")
    default["metadata"]["annotations"] = {"ingressclass.kubernetes.io/is-default-class": "true"}
    assert is_served(ingress(), TRAEFIK, NGINX)
    assert is_served(classless, default)
    assert is_served(ingress(), controller_pod("--ingress-class=nginx"))
    assert is_served(classless, controller_pod("--watch-ingress-without-class=true"))
    assert not is_served(classless, controller_pod("--watch-ingress-without-class=false"))
    assert not is_served(ingress(), controller_pod("--watch-ingress-without-class"))
    other_program = {"containers": [{"args": ["--ingress-class=nginx"]}]}
    assert not is_served(ingress(), pod("other", spec=other_program))
    # An address proves a controller, unless it remains from before the class was changed.
    assert is_served(ingress(of_class="", address="192.0.2.1"))
    assert not is_served(ingress(address="192.0.2.1"))


def test_a_class_is_set_only_if_it_is_similar_or_there_is_one_controller() -> None:
    assert class_problem(ingress(of_class="ngnix"), cluster_with(TRAEFIK, NGINX)) == finding(
        "ingress-class",
        "Ingress/shop",
        "No controller serves Ingress shop: its class ngnix does not exist; the cluster has "
        "traefik and nginx",
        set_class("nginx"),
    )
    assert class_problem(ingress(of_class=""), cluster_with()) == finding(
        "ingress-class",
        "Ingress/shop",
        "No controller serves Ingress shop: it has no ingressClassName, and no IngressClass has "
        "ingressclass.kubernetes.io/is-default-class=true; the cluster has no IngressClass",
        f"Name the class of a controller; {SHOW}",
    )
    for wanted, classes, remedy in [
        ("x", [NGINX, ingress_class("public")], set_class("nginx")),
        ("publik", [NGINX, ingress_class("public")], set_class("public")),
        ("x", [NGINX, TRAEFIK], f"Name the class of a controller; {SHOW}"),
    ]:
        result = class_problem(ingress(of_class=wanted), cluster_with(*classes))
        assert result is not None
        assert result.remedy == remedy


def test_an_ingress_without_an_address_is_explained_by_its_class() -> None:
    assert why_no_address(ingress(address="192.0.2.1"), cluster_with()) is None
    assert why_no_address(ingress(), cluster_with()) == class_problem(ingress(), cluster_with())
    assert why_no_address(ingress(of_class="traefik"), cluster_with(TRAEFIK)) == finding(
        "ingress-class",
        "Ingress/shop",
        "Ingress shop has no address: the controller traefik.io/ingress of its class traefik has "
        "published none",
        f"Install it, or use another class; {SHOW}",
    )
    by_flag = cluster_with(controller_pod("--ingress-class=nginx"))
    assert why_no_address(ingress(), by_flag) is None


def test_an_ingress_without_an_address_is_explained_by_the_service_of_ingress_nginx() -> None:
    def why(*objects: Fields) -> Finding | None:
        return why_no_address(ingress(), cluster_with(NGINX, *objects, node_state=SPEAKERS))

    endpoints = slice_of(controller_pod(), service="proxy")
    assert why(CONTROLLER, service("proxy"), endpoints) == finding(
        "ingress-address",
        "Ingress/shop",
        "Ingress shop has no address: its controller's Service proxy has no load balancer address",
        "Set loadBalancerPool in the cluster file, or use that Service's node port",
    )
    starting = why(workload("other"), CONTROLLER | {"kind": "DaemonSet"}, service("proxy"))
    assert starting is not None
    assert starting.effects == ("Service proxy has no endpoints", "Ingress shop has no address")
    pending = service("proxy", type="LoadBalancer", loadBalancerClass="cloud")
    assert kind_of(why(CONTROLLER, pending, endpoints)) == "load-balancer-pending"

    assert why(CONTROLLER, service("proxy", status=balanced_at("192.0.2.1")), endpoints) is None
    assert why(CONTROLLER, service("web"), service("proxy", namespace="other")) is None
    assert why(workload("proxy"), service("proxy")) is None


def test_the_edit_that_took_the_controllers_load_balancer_away_is_undone() -> None:
    before, today = service("proxy", type="LoadBalancer"), service("proxy", type="ClusterIP")
    evidence = cluster_with(NGINX, CONTROLLER, today, slice_of(controller_pod(), service="proxy"))
    found = why_no_address(ingress(), replace(evidence, **journal((before, today))))
    assert found is not None
    assert 'spec.type changed from "LoadBalancer" to "ClusterIP"' in found.cause
    assert found.remedy.endswith("""'{"spec":{"type":"LoadBalancer"}}'""")


def mismatch(shop: Fields, *objects: Fields) -> Finding | None:
    (route,) = routes_of(shop)
    return backend_mismatch(route, cluster_with(*objects))


def test_a_backend_is_a_port_of_a_service_by_number_or_name() -> None:
    web = service("web", ports=[port(443), port(80, name="http")])
    assert mismatch(ingress(backend_port=80), web) is None
    assert mismatch(ingress(backend_port="http"), web) is None
    assert mismatch(ingress(), service("web", type="ExternalName", ports=[])) is None
    to_bucket = ingress() | {"spec": {"defaultBackend": {"resource": {"kind": "Bucket"}}}}
    assert mismatch(to_bucket) is None


@pytest.mark.parametrize(
    ("services", "hint", "command"),
    [
        ([], "", f"; {SHOW}"),
        (
            [service("webs")],
            "; there is a Service webs",
            ": " + patch_command("ingress/shop", f"{BACKEND}/name", "webs"),
        ),
        (
            [service("webs"), service("web", namespace="a"), service("web", namespace="b")],
            " in its namespace; there is one in a",
            f"; {SHOW}",
        ),
    ],
)
def test_a_missing_service_is_corrected_only_if_it_is_misspelled(
    services: list[Fields], hint: str, command: str
) -> None:
    assert mismatch(ingress(), *services) == finding(
        "ingress-backend",
        "Ingress/shop",
        f"Ingress shop sends to Service web, which does not exist{hint}",
        f"Correct the backend{command}",
    )


@pytest.mark.parametrize(
    ("ports", "listed", "choice"),
    [
        ([port(81)], "81", "81"),
        ([port(82, name="a"), port(81, 80, name="b")], "82 (a) and 81 (b)", "81"),
        ([port(81, 80), port(82, 80)], "81 and 82", "81 and 82"),
        ([port(81), port(82)], "81 and 82", "one of these"),
    ],
)
def test_a_missing_port_is_corrected_to_the_only_one_or_the_one_with_that_target_port(
    ports: list[Fields], listed: str, choice: str
) -> None:
    command = f"; {SHOW}"
    if choice.isdigit():
        command = ": " + patch_command("ingress/shop", f"{BACKEND}/port", {"number": int(choice)})
    assert mismatch(ingress(), service("web", ports=ports)) == finding(
        "ingress-backend",
        "Ingress/shop",
        f"Ingress shop sends to port 80 of Service web, which has only {listed}",
        f"Set the backend's port to {choice}{command}",
    )


def unwanted_tls(contradiction: str) -> Finding:
    pointer = "/metadata/annotations/nginx.ingress.kubernetes.io~1backend-protocol"
    return finding(
        "ingress-backend",
        "Ingress/shop",
        "Ingress shop has the annotation nginx.ingress.kubernetes.io/backend-protocol: HTTPS, but "
        + contradiction,
        f"Use plain HTTP: {patch_command('ingress/shop', pointer, 'HTTP')}",
    )


@pytest.mark.parametrize(
    ("service_port", "is_plain"),
    [
        (port(80, 80), True),
        (port(80, 8443, appProtocol="http"), True),
        (port(80, 8080), True),
        (port(80, "http"), True),
        (port(80, 8443), False),
        (port(80, "https"), False),
    ],
)
def test_tls_to_a_port_that_is_declared_as_plain_http_is_a_mistake(
    service_port: Fields, is_plain: bool
) -> None:
    ports = [{"name": "https", "containerPort": 8443}, {"name": "http", "containerPort": 8080}]
    objects = service("web", ports=[service_port]), web_pod(1, ports=ports), web_pod(2)
    expected = unwanted_tls("port 80 of Service web is for plain HTTP") if is_plain else None
    assert mismatch(ingress(annotations=HTTPS_BACKEND), *objects) == expected
    assert mismatch(ingress(), *objects) is None


def test_without_pods_the_name_of_a_target_port_proves_nothing() -> None:
    assert mismatch(ingress(annotations=HTTPS_BACKEND), service("web", target_port=8080)) is None


def test_a_plain_reply_is_blamed_on_the_ingress_that_uses_tls_with_that_service() -> None:
    web = service("web")
    others = [
        web,
        service("db"),
        ingress("plain"),
        ingress("other", backend="db", annotations=HTTPS_BACKEND),
        ingress("broken", backend="gone", annotations=HTTPS_BACKEND),
    ]
    assert why_tls_is_used(web, cluster_with(*others)) is None
    evidence = cluster_with(*others, ingress(annotations=HTTPS_BACKEND))
    assert why_tls_is_used(web, evidence) == unwanted_tls("Service web replies in plain text")


def blamed(status: int, path: str, *ingresses: Fields) -> str | None:
    """Return the name of the object that explains a response; no backend exists."""
    result = why_request_failed("Shop.Test", path, status, cluster_with(NGINX, *ingresses))
    return result.subject.name if result else None


def test_only_a_gateway_error_is_blamed_on_the_backend() -> None:
    statuses = (404, 500, 501, 502, 503, 504, 505)
    assert [status for status in statuses if blamed(status, "/", ingress())] == [502, 503, 504]


def test_a_backend_without_endpoints_names_the_ingress_as_an_effect() -> None:
    objects = NGINX, ingress(), service("web")
    result = why_request_failed("shop.test", "", 503, cluster_with(*objects))
    assert result is not None
    assert result.kind == "selector-mismatch"
    assert result.effects == ("Ingress shop cannot reach its backend",)
    assert blamed(503, "/", *objects, slice_of(web_pod())) is None


def test_the_longest_path_wins_then_an_exact_one_then_the_oldest() -> None:
    routes = [
        ingress("root"),
        ingress("newer", path="/api", created="2026-02-01T00:00:00Z"),
        ingress("older", path="/api"),
        ingress("exact", path="/api", path_type="Exact", created="2026-03-01T00:00:00Z"),
        ingress("unserved", path="/api/v1", of_class="other"),
        ingress("other-host", path="/api/v1", host="other.test"),
    ]
    paths = ("/", "/api/v1", "/api?page=2")
    assert [blamed(503, path, *routes) for path in paths] == ["root", "older", "exact"]


@pytest.mark.parametrize("option", ["use-regex", "rewrite-target"])
def test_the_route_whose_regular_expression_matches_is_blamed(option: str) -> None:
    annotations: Any = {f"nginx.ingress.kubernetes.io/{option}": "true"}
    regex = ingress(path="/a.*", annotations=annotations)
    assert blamed(503, "/abc", regex) == "shop"
    assert blamed(404, "/abc", regex) is None
    assert blamed(503, "/abc", regex, ingress("root")) == "shop"
    assert blamed(503, "/b", regex, ingress("root")) == "root"


def test_a_404_without_a_matching_rule_is_explained_by_the_class_the_path_or_the_host() -> None:
    def why(*ingresses: Fields, status: int = 404) -> Finding | None:
        return why_request_failed("shop.test", "/cart", status, cluster_with(NGINX, *ingresses))

    api, docs = ingress(path="/api"), ingress("wiki", path="/docs", path_type="Exact")
    assert kind_of(why(api, ingress("cart", path="/cart", of_class="other"))) == "ingress-class"
    assert why(api, docs) == finding(
        "ingress-path",
        "Ingress/shop",
        "Ingress shop has no rule for the path /cart of shop.test, only /api (Prefix) and /docs "
        "(Exact)",
        f"Request one of these paths, or add a rule; {SHOW}",
    )
    assert why(api, status=503) is None
    no_host = "No Ingress has a rule for the host shop.test"
    remedy = "Request a host that has a rule, or add one; see: kubectl get ingresses -A"
    assert why() == finding("ingress-host", "Address/shop.test", no_host, remedy)
    assert why(ingress(host="blog.test")) == finding(
        "ingress-host", "Address/shop.test", f"{no_host}; there are rules for blog.test", remedy
    )
