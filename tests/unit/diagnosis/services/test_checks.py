"""What ``podwire diagnose`` reports about Services, pods, Ingresses and Gateways."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.services.checks import check
from podwire.diagnosis.core.services.gateways import check_gateways, gateway_finding
from podwire.diagnosis.core.services.proxy_pods import backends, is_needed
from podwire.emulator.host.control.reasons import Reason
from tests.support import gateways
from tests.support.diagnosis.evidence import Fields, endpoint_slice, pod, service
from tests.support.diagnosis.services import (
    SPEAKERS,
    cluster_with,
    controller_pod,
    event,
    finding,
    ingress,
    ingress_class,
    port,
    slice_of,
    web_pod,
    workload,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence


def report(*objects: Fields, **fields: Any) -> list[str]:
    """Return the kind and the subject's name of each finding, and mark the notes."""
    lines = []
    for result in check(cluster_with(*objects, **fields)):
        mark = " (note)" if result.is_note else ""
        lines.append(f"{result.kind} {result.subject.name}{mark}")
    return lines


def homeless(name: str, **fields: Any) -> Fields:
    return pod(name, ready=False, node="node-7", **fields)


def test_a_healthy_or_converging_cluster_has_no_findings() -> None:
    web = service("web")
    assert report(web, web_pod(), slice_of(web_pod()), ingress(), ingress_class()) == []
    assert report(web, web_pod()) == []
    assert report(web, web_pod(ready=False)) == []


def test_each_kind_of_object_is_checked() -> None:
    pending = service("lb", type="LoadBalancer", loadBalancerClass="cloud")
    objects = [pending, service("web", ports=[]), homeless("lost"), ingress(backend="gone")]
    assert report(*objects, node_state=SPEAKERS) == [
        "load-balancer-pending lb",
        "selector-mismatch lb",
        "selector-mismatch web",
        "pod-node-missing lost",
        "ingress-class shop",
        "ingress-backend shop",
    ]


def test_a_pod_and_its_service_share_one_finding_that_ends_with_a_period() -> None:
    starting = pod("starting", ready=False)
    (result,) = check(cluster_with(service("web"), starting, homeless("web")))
    assert result.cause.endswith("which does not exist, so Service web has no endpoints.")


def test_cluster_dns_is_left_to_its_own_checks() -> None:
    dns = service("kube-dns", namespace="kube-system")
    pods = [homeless(name, namespace="kube-system") for name in ("kube-dns", "other")]
    assert report(dns, service("web"), *pods) == ["selector-mismatch web", "pod-node-missing other"]


def test_the_port_of_a_headless_service_may_be_closed_but_it_needs_endpoints() -> None:
    objects, sockets = (web_pod(), slice_of(web_pod())), {"web-1": [8080]}
    assert report(service("web"), *objects, listening=sockets) == ["target-port web"]
    assert report(service("web", ip="None"), *objects, listening=sockets) == []
    assert report(service("web", ip="None")) == ["selector-mismatch web"]


@pytest.mark.parametrize(
    ("ip", "expected"),
    [
        ("10.244.1.9", ["endpoint-address web"]),
        ("10.96.0.9", ["endpoint-address web"]),
        ("192.0.2.1", []),
    ],
)
def test_only_manual_endpoints_in_the_clusters_ranges_are_checked(
    ip: str, expected: list[str]
) -> None:
    manual = endpoint_slice("web", [{"addresses": [ip]}])
    assert report(service("web", selector=None), manual) == expected


@pytest.mark.parametrize(
    ("objects", "line"),
    [
        ([service("web"), workload(replicas=0)], "scaled-to-zero web"),
        ([service("web"), workload(paused=True)], "rollout-paused web"),
        ([service("web", selector=None)], "no-selector web"),
        ([service("web"), workload(kind="CronJob")], "selector-mismatch web"),
        (
            [service("web"), workload(kind="CronJob"), web_pod(namespace="a")],
            "selector-namespace web",
        ),
    ],
)
def test_an_idle_service_is_a_note_unless_an_ingress_needs_it(
    objects: list[Fields], line: str
) -> None:
    assert report(*objects) == [f"{line} (note)"]
    assert report(*objects, ingress(), ingress_class()) == [line]


def test_an_idle_workload_is_a_finding_if_any_of_its_services_is_needed() -> None:
    needed, spare = service("web"), service("spare", selector={"app": "web"})
    others = workload(replicas=0), ingress(), ingress_class()
    assert (
        report(spare, needed, *others) == report(needed, spare, *others) == ["scaled-to-zero web"]
    )


REFUSED = {"message": "Readiness probe failed: connection refused"}
FAILED = {"message": "Readiness probe failed: 500"}


@pytest.mark.parametrize(
    ("status", "events", "is_reported"),
    [
        ({}, [REFUSED], False),
        ({}, [REFUSED | {"count": 2}], False),
        ({}, [REFUSED | {"count": 3}], True),
        ({}, [FAILED, REFUSED], True),
        ({"started": False}, [FAILED], False),
        ({"restartCount": 1}, [REFUSED], True),
        ({"restartCount": 1, "started": False}, [FAILED], True),
    ],
)
def test_a_failing_probe_is_not_reported_while_a_new_server_may_be_starting(
    status: Fields, events: list[Fields], is_reported: bool
) -> None:
    container = {"name": "main", "readinessProbe": {"tcpSocket": {"port": 80, "host": "db"}}}
    web = web_pod(ready=False, spec={"containers": [container]})
    web["status"]["containerStatuses"][0] |= status
    sidecar = {"name": "sidecar", "ready": True, "restartCount": 0, "state": {"running": {}}}
    web["status"]["containerStatuses"].append(sidecar)
    failures = [event(web, "Unhealthy", container="main", **fields) for fields in events]
    assert report(web, *failures) == (["pod-probe web-1"] if is_reported else [])


def test_a_server_that_may_be_starting_excuses_only_its_probes() -> None:
    lost = homeless("lost")
    lost["status"]["containerStatuses"][0]["started"] = False
    assert report(lost) == ["pod-node-missing lost"]


def with_gateway(evidence: Evidence, *backend_refs: Fields) -> Evidence:
    """Add the Gateway "edge", whose proxy has the address of ``controller_pod``, and one route."""
    edge = gateways.gateway("edge", gateways.listener("http"))
    edge["status"] = {"addresses": [{"value": "10.244.0.7"}, {"value": "192.0.2.1"}]}
    custom = {
        f"Gateway.{gateways.GROUP}": [edge],
        f"HTTPRoute.{gateways.GROUP}": [gateways.route("shop", {"backendRefs": [*backend_refs]})],
    }
    return evidence.with_facts(objects={**evidence.objects, **custom})


def test_a_proxy_needs_the_endpoints_of_its_valid_backends() -> None:
    web = service("web", ports=[port(90, name="metrics"), port(80)])
    api, forbidden = service("api"), service("db", namespace="other")
    evidence = cluster_with(
        controller_pod(),
        pod("bystander"),
        web,
        slice_of(web_pod(1), ports=[{"port": 8080}, {"name": "metrics", "port": 9090}]),
        api,
        slice_of(web_pod(2), service="api"),
        forbidden,
        slice_of(web_pod(3), service="db", namespace="other"),
        ingress(backend="api"),
        ingress("broken", backend="gone"),
    )
    references = [
        gateways.backend("gone"),
        # No ReferenceGrant allows this one.
        gateways.backend("db", namespace="other"),
        gateways.backend("web"),
    ]
    evidence = with_gateway(evidence, *references)
    assert backends(evidence) == {
        "10.244.0.7": {
            ("10.244.1.2", 80): ("An Ingress", api),
            ("10.244.1.1", 8080): ("A Gateway", web),
        }
    }
    assert [is_needed(obj, evidence) for obj in (web, api, forbidden)] == [True, True, False]


def test_the_service_of_ingress_nginx_is_needed_while_there_is_an_ingress() -> None:
    proxy, other = service("proxy"), service("other")
    objects = proxy, other, workload("proxy", command=["/nginx-ingress-controller"])
    assert is_needed(proxy, cluster_with(*objects, ingress())) is True
    assert is_needed(other, cluster_with(*objects, ingress())) is False
    assert is_needed(proxy, cluster_with(*objects)) is False


def test_a_gateways_reason_about_a_service_gives_way_to_the_cause_of_its_missing_endpoints() -> (
    None
):
    def result(kind: str, *objects: Fields) -> Any:
        reason = Reason("gateway-no-rule", "It fails", "Fix it", subject=(kind, "web", "default"))
        return gateway_finding(reason, cluster_with(*objects))

    def plain(kind: str) -> Any:
        return finding("gateway-no-rule", f"{kind}/web", "It fails.", "Fix it.")

    assert (
        result("Service", service("web")).cause
        == "Service web selects app=web, but no pod matches."
    )
    assert result("Service", service("web"), slice_of(web_pod())) == plain("Service")
    assert result("Service") == plain("Service")
    assert result("Pod", pod("web")) == plain("Pod")


def test_a_gateway_without_a_controller_is_reported() -> None:
    evidence = with_gateway(cluster_with(service("web")), gateways.backend("web"))
    assert {result.subject.name for result in check_gateways(evidence)} == {"edge"}
    assert check_gateways(cluster_with(service("web"))) == []
