"""Which Service a name means, and why a name that reached a working server does not resolve."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.dns import names
from podwire.diagnosis.core.dns.names import ServiceName
from podwire.diagnosis.core.model.attempt import Lookup
from podwire.diagnosis.core.model.finding import Depth
from podwire.emulator.userland.dns.core.cluster import MAX_ALIASES
from tests.support.diagnosis.dns import answer, dns_cluster
from tests.support.diagnosis.evidence import GATEWAY_IP, Fields, endpoint_slice, pod, service
from tests.support.diagnosis.services import (
    cluster_with,
    finding,
    patch_command,
    slice_of,
    web_pod,
    workload,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.finding import Finding

COREFILE = "kubectl -n kube-system get configmap coredns -o yaml"
SHOW_ALIAS = "kubectl get service alias -o yaml"
WITH_SERVICES = dns_cluster(service("web"), service("shop"), service("db", namespace="shop"))


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("Missing.", ServiceName("missing", "default")),
        ("svc", ServiceName("svc", "default")),
        ("db.shop", ServiceName("db", "shop")),
        ("db.shopp", ServiceName("db", "shopp")),
        ("web-0.web", ServiceName("web", "default", host="web-0")),
        ("db-0.db.shop", ServiceName("db", "shop", host="db-0")),
        ("web.svc", ServiceName("web", "default")),
        ("web.svc.cluster.local", ServiceName("web", "default", domain="cluster.local")),
        ("db.web.svc", ServiceName("db", "web")),
        ("svc.none.svc.example.org", ServiceName("svc", "none", domain="example.org")),
        ("a.b.none.svc.cluster.local.", ServiceName("b", "none", "a", "cluster.local")),
        ("db.none.cluster.local", ServiceName("db", "none")),
        ("example.org", None),
        ("other.shopp", None),
        ("svc.example.org", None),
        ("www.example.web", None),
        ("a.b.c.shop", None),
        ("a.b.c.shop.svc", None),
    ],
)
def test_a_name_means_a_service_if_its_suffix_or_the_existing_objects_show_it(
    name: str, expected: ServiceName | None
) -> None:
    assert names.parse_name(name, "default", WITH_SERVICES) == expected


def store_in(namespace: str, name: str = "store") -> Fields:
    return service(name, namespace=namespace)


NOT_A_SERVICE = "which has no DNS name without a Service"


@pytest.mark.parametrize(
    ("objects", "kind", "hint", "remedy"),
    [
        ([], "name-unknown", "", "Create it, or use a name from: kubectl get services -A"),
        (
            [store_in("kube-system", "stores")],
            "name-unknown",
            "",
            "Create it, or use a name from: kubectl get services -A",
        ),
        (
            [store_in("b"), store_in("a"), service("stores")],
            "name-namespace",
            "; store is in namespace b and a",
            "Use the name store.b",
        ),
        (
            [store_in("b"), store_in("defaults")],
            "name-namespace",
            "; store is in namespace b and defaults",
            "Use the name store.defaults",
        ),
        (
            [service("stores"), store_in("a", "stores"), workload("store")],
            "name-misspelled",
            "; there is stores",
            "Use the name stores.default",
        ),
        (
            [pod("store"), workload("store"), store_in("a", "stores")],
            "name-not-a-service",
            f"; store is a Deployment, {NOT_A_SERVICE}",
            "Create a Service: kubectl expose deployment store --port=PORT",
        ),
        (
            [pod("store")],
            "name-not-a-service",
            f"; store is a Pod, {NOT_A_SERVICE}",
            "Create a Service: kubectl expose pod store --port=PORT",
        ),
        (
            [store_in("b", "stores"), store_in("a", "stores")],
            "name-misspelled",
            "; there is stores in namespace a",
            "Use the name stores.a",
        ),
    ],
)
def test_a_missing_service_is_explained_by_the_smallest_mistake(
    objects: list[Fields], kind: str, hint: str, remedy: str
) -> None:
    result = names.why_no_service(ServiceName("store", "default"), cluster_with(*objects))
    cause = f"There is no Service store in namespace default{hint}"
    assert result == finding(kind, "Service/store", cause, remedy)


def why_no_records(obj: Fields, *objects: Fields, host: str = "") -> Finding | None:
    name = ServiceName(obj["metadata"]["name"], "default", host)
    lookup = Lookup(f"{host}.{name.service}".lstrip("."), "dns", error="NXDOMAIN")
    return names.why_no_records(name, obj, lookup, None, dns_cluster(obj, *objects))


def test_only_the_name_of_a_headless_service_or_of_a_host_depends_on_endpoints() -> None:
    assert why_no_records(service("web")) is None
    assert why_no_records(service("web", ip="None"), slice_of(web_pod())) is None
    for result, name in [
        (why_no_records(service("web", ip="None")), "web"),
        (why_no_records(service("web"), host="web-0"), "web-0.web"),
    ]:
        assert result is not None
        assert result.cause == (
            f"Service web selects app=web, but no pod matches. {name} has no address, as a "
            "headless Service's name stands for its endpoints"
        )


def test_a_host_must_be_the_hostname_of_a_ready_endpoint() -> None:
    entries: list[Fields] = [
        {"addresses": ["10.244.1.9"]},
        {"addresses": ["10.244.1.0"], "hostname": "web-0", "conditions": {"ready": False}},
        {"addresses": ["10.244.1.1"], "hostname": "web-1"},
    ]
    web, endpoints = service("web", ip="None"), endpoint_slice("web", entries)
    cause = "Service web has no ready pod with the hostname web-0"
    remedy = "Use a ready pod that has hostname web-0 and subdomain web"
    assert why_no_records(web, endpoints, host="web-1") is None
    assert why_no_records(web, endpoints, host="web-0") == finding(
        "name-no-host", "Service/web", f"{cause}; it has web-1", remedy
    )
    assert why_no_records(web, endpoint_slice("web", entries[:2]), host="web-0") == finding(
        "name-no-host", "Service/web", cause, remedy
    )


def alias(target: str, name: str = "alias") -> Fields:
    return service(name, type="ExternalName", externalName=target)


def broken(target: str, reason: str, remedy: str, name: str = "alias") -> Finding:
    cause = f"Service {name} is an alias of {target}, which does not resolve: {reason}"
    return finding("external-name", f"Service/{name}", cause, remedy)


def test_an_alias_must_have_the_full_name_of_an_existing_service() -> None:
    command = patch_command(
        "service/alias", "/spec/externalName", "a.web.default.svc.cluster.local"
    )
    short = broken(
        "a.web.default", "search domains do not apply to an alias", f"Use the full name: {command}"
    )
    assert why_no_records(alias("a.web.default"), service("web")) == short
    assert list(names.check_aliases(dns_cluster(alias("a.web.default"), service("web")))) == [short]

    target = "gone.shop.svc.cluster.local."
    reason = "there is no Service gone in namespace shop"
    expected = broken(target, reason, f"Correct its externalName: {SHOW_ALIAS}")
    assert list(names.check_aliases(dns_cluster(alias(target)))) == [expected]


@pytest.mark.parametrize(
    "target",
    [
        "example.org",
        "gone",
        "web.default.svc.cluster.local",
        "web.default.svc.example.org",
        "gone.shop.svc.example.org",
    ],
)
def test_an_alias_that_may_resolve_is_not_reported(target: str) -> None:
    ignored = service("web", externalName="192.0.2.1")
    assert list(names.check_aliases(dns_cluster(alias(target), ignored))) == []


def test_an_alias_fails_for_the_reason_of_its_target() -> None:
    or_correct = f"; or correct its externalName: {SHOW_ALIAS}"
    for target in ("example.org", "gone"):
        assert why_no_records(alias(target)) == broken(
            target,
            f"{target} is not a Service of the cluster, and the upstream name server has no "
            "address for it",
            f"Check the name's spelling{or_correct}",
        )
    target = "web.default.svc.cluster.local"
    result = why_no_records(alias(target), service("web"))
    assert result is not None
    assert result.cause.endswith(
        "does not resolve: Service web selects app=web, but no pod matches"
    )
    assert why_no_records(alias(target), service("web"), slice_of(web_pod())) == broken(
        target, "it has no address", f"Correct its externalName: {SHOW_ALIAS}"
    )


def test_a_chain_of_aliases_that_ends_at_an_address_is_reported_once_at_its_end() -> None:
    last = alias("192.0.2.1", "link-0")
    chain = [last]
    for number in range(MAX_ALIASES):
        chain.append(alias(f"link-{number}.default.svc.cluster.local", f"link-{number + 1}"))
    evidence = dns_cluster(*chain)
    expected = broken(
        "192.0.2.1",
        "externalName must be a DNS name, not an IP address",
        "For an address, use a Service without a selector, and an EndpointSlice",
        name="link-0",
    )
    assert list(names.check_aliases(evidence)) == [expected]
    assert names.alias_of_address(chain[-2], evidence) == expected
    # CoreDNS follows neither so many aliases, nor a short name.
    assert names.alias_of_address(chain[-1], evidence) is None
    assert names.alias_of_address(alias("link-0.default"), evidence) is None


@pytest.mark.parametrize(
    ("error", "prediction", "reason", "remedy"),
    [
        (
            "NXDOMAIN",
            answer("", "hosts"),
            "the Corefile forwards no queries for it: hosts answers",
            f"Check its plugin 'forward': {COREFILE}",
        ),
        (
            "REFUSED",
            answer("192.0.2.53"),
            "CoreDNS gets no answer from its upstream server 192.0.2.53",
            f"Give forward a server that it can reach: {COREFILE}",
        ),
        (
            "REFUSED",
            answer(GATEWAY_IP),
            "the cluster has no upstream name server",
            "Set 'externalDNS: true' in the cluster file",
        ),
        (
            "SERVFAIL",
            None,
            "the upstream name server does not answer (SERVFAIL)",
            "Check externalDNS in the cluster file, and that CoreDNS can reach its upstream",
        ),
    ],
)
def test_an_external_name_fails_at_the_corefile_or_at_the_upstream_server(
    error: str, prediction: Any, reason: str, remedy: str
) -> None:
    lookup = Lookup("example.org", "dns", error=error)
    cause = f"example.org is not a Service of the cluster, and {reason}"
    expected = finding("dns-upstream", "Name/example.org", cause, remedy, Depth.CONFIGURATION)
    assert names.why_not_external(lookup, prediction, cluster_with()) == expected


@pytest.mark.parametrize("error", ["NXDOMAIN", "NODATA"])
def test_an_external_name_that_the_upstream_server_denies_is_unknown(error: str) -> None:
    lookup = Lookup("example.org", "dns", error=error)
    result = names.why_not_external(lookup, answer("192.0.2.53"), cluster_with())
    assert (result.kind, result.depth) == ("name-unknown", Depth.SERVICE)


@pytest.mark.parametrize("name", ["db.prod", "DB.prod."])
def test_an_external_name_may_mean_a_service_in_a_missing_namespace(name: str) -> None:
    result = names.why_not_external(Lookup(name, "dns", error="REFUSED"), None, WITH_SERVICES)
    assert result.kind == "dns-upstream"
    assert result.cause.endswith("; there is no namespace prod, but db is in namespace shop")
    assert result.remedy == (
        "Use the name db.shop if you mean that Service. "
        "Otherwise, set 'externalDNS: true' in the cluster file"
    )


@pytest.mark.parametrize("name", ["db", "db.shop", "db.example.org", "other.prod"])
def test_other_external_names_suggest_no_service(name: str) -> None:
    result = names.why_not_external(Lookup(name, "dns", error="REFUSED"), None, WITH_SERVICES)
    assert result.remedy == "Set 'externalDNS: true' in the cluster file"


def test_the_name_of_a_pod_exists_even_while_it_is_not_published() -> None:
    evidence = dns_cluster(service("web", ip="None"), web_pod(spec={"hostname": "web-1"}))
    assert names.is_host_of_service("web-1.web", "default", evidence)
    assert names.is_host_of_service("web-1.web.default.svc.cluster.local", "other", evidence)
    for name in ("web-2.web", "web-1.db", "web", "example.com"):
        assert not names.is_host_of_service(name, "default", evidence)
