"""Why a Service has no endpoints."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.model.finding import Depth
from podwire.diagnosis.core.services.endpoints import why_no_endpoints
from tests.support.diagnosis.evidence import Fields, endpoint, endpoint_slice, pod, service
from tests.support.diagnosis.services import (
    DELETED,
    about,
    cluster_with,
    dual_stack,
    event,
    finding,
    kind_of,
    patch_command,
    port,
    slice_of,
    web_pod,
    workload,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.finding import Finding

WEB = service("web")
MANUAL = service("web", selector=None)
NO_ENDPOINTS = "Service web has no endpoints"
SERVES_80 = [{"containerPort": 80}]
FINISHED: Any = {"ready": False, "status": {"phase": "Succeeded"}}
COMPARE = (
    "Start a pod with these labels, or correct the selector; compare: kubectl get pods -n default "
    "--show-labels"
)


def why(web: Fields, *objects: Fields, of_port: Fields | None = None) -> Finding:
    result = why_no_endpoints(web, cluster_with(web, *objects), of_port)
    assert result is not None
    return result


def set_selector(**labels: str) -> str:
    return f"Correct the selector: {patch_command('service/web', '/spec/selector', labels)}"


def test_a_service_with_endpoints_and_an_alias_need_no_explanation() -> None:
    assert why_no_endpoints(WEB, cluster_with(slice_of(web_pod()))) is None
    assert why_no_endpoints(service("web", type="ExternalName"), cluster_with()) is None


QUOTA = {"type": "ReplicaFailure", "message": 'pods "web-x" is forbidden: exceeded quota'}


@pytest.mark.parametrize(
    ("owner", "kind", "predicate", "remedy"),
    [
        (
            workload(replicas=0, paused=True, status={"conditions": [QUOTA]}),
            "scaled-to-zero",
            "is scaled to 0 replicas",
            "Scale it up: kubectl scale deployment web --replicas=1",
        ),
        (
            workload(replicas=1, paused=True, status={"conditions": [QUOTA]}),
            "pods-not-created",
            "cannot create pods: exceeded quota",
            "Correct what rejects its pods; see: kubectl describe deployment web",
        ),
        (
            workload(paused=True),
            "rollout-paused",
            "is paused and has created no pods",
            "Resume it: kubectl rollout resume deployment web",
        ),
        (
            workload(
                kind="DaemonSet", status={"desiredNumberScheduled": 0, "observedGeneration": 1}
            ),
            "no-matching-node",
            "matches no node",
            "Correct its node selector or tolerations; see: kubectl describe daemonset web",
        ),
        (
            workload(kind="DaemonSet", status={"desiredNumberScheduled": 0}),
            "pod-starting",
            "has not created its pods yet",
            "Wait for it: kubectl rollout status daemonset web",
        ),
        (
            workload(
                kind="DaemonSet", status={"desiredNumberScheduled": 1, "observedGeneration": 1}
            ),
            "pod-starting",
            "has not created its pods yet",
            "Wait for it: kubectl rollout status daemonset web",
        ),
    ],
)
def test_a_workload_without_pods_explains_the_service(
    owner: Fields, kind: str, predicate: str, remedy: str
) -> None:
    assert why(WEB, owner) == finding(
        kind,
        f"{owner['kind']}/web",
        f"{owner['kind']} web {predicate}",
        remedy,
        Depth.WORKLOAD,
        so=NO_ENDPOINTS,
        effects=(NO_ENDPOINTS,),
    )


def test_a_stateful_set_reports_rejected_pods_in_an_event() -> None:
    owner = workload(kind="StatefulSet")
    result = why(WEB, owner, event(owner, "FailedCreate", "no service account"))
    assert result.problem == "StatefulSet web cannot create pods: no service account"


def test_a_workload_that_is_scaled_to_zero_is_blamed_last() -> None:
    old, older = (workload(name, labels={"app": "web"}, replicas=0) for name in ("old", "older"))
    assert why(WEB, old, workload(kind="DaemonSet")).subject == about("DaemonSet/web")
    assert why(WEB, old, older).subject == about("Deployment/old")


def test_the_workload_is_blamed_only_if_all_pods_are_leaving() -> None:
    idle, leaving = workload(replicas=0), web_pod(1, metadata=DELETED)
    assert why(WEB, idle, leaving, web_pod(2, **FINISHED)).kind == "scaled-to-zero"
    assert why(WEB, idle, leaving, web_pod(2, ready=False)).kind == "pod-terminating"


def test_of_several_unready_pods_one_with_a_lasting_problem_is_blamed() -> None:
    finished, starting = web_pod(1, **FINISHED), web_pod(2, ready=False)
    homeless = web_pod(3, ready=False, node="node-7")
    result = why(WEB, finished, starting, homeless)
    assert result.cause == (
        f"Pod web-3 is assigned to the node node-7, which does not exist, so {NO_ENDPOINTS}"
    )
    assert result.effects == (NO_ENDPOINTS,)
    assert why(WEB, finished, starting).subject == about("Pod/web-2")
    assert why(WEB, finished).kind == "pod-finished"


def test_a_ready_pod_that_is_not_listed_waits_for_the_control_plane() -> None:
    assert why(WEB, web_pod(1, ready=False), web_pod(2), web_pod(3)) == finding(
        "endpoints-stale",
        "Service/web",
        "Pod web-2 is ready, but not yet an endpoint of Service web",
        "Try again; if this persists, check the control plane with: podwire status",
    )


def test_a_named_target_port_must_be_declared_with_its_protocol_by_some_ready_pod() -> None:
    web = service("web", ports=[port(9090, name="metrics"), port(80, "http")])
    ports = [
        {"name": "http", "containerPort": 53, "protocol": "UDP"},
        {"name": "web", "containerPort": 8080},
        {"containerPort": 9090},
    ]
    assert why(web, web_pod(1, ports=ports), web_pod(2)) == finding(
        "target-port-name",
        "Service/web",
        "Service web has the targetPort 'http', but pod web-1 has no TCP port with that name; it "
        "declares web (8080) and unnamed (9090)",
        "Set targetPort to 8080: " + patch_command("service/web", "/spec/ports/1/targetPort", 8080),
    )
    assert why(web, web_pod()).cause.endswith("it declares none")
    assert why(web, web_pod(), of_port=web["spec"]["ports"][0]).kind == "endpoints-stale"
    declaring = web_pod(2, ports=[{"name": "http", "containerPort": 8080}])
    assert why(web, web_pod(1, ports=ports), declaring).kind == "endpoints-stale"


def test_matching_pods_in_another_namespace_are_named() -> None:
    finished = web_pod(1, namespace="old", **FINISHED)
    assert why(WEB, finished, web_pod(2, namespace="shop")) == finding(
        "selector-namespace",
        "Service/web",
        "Service web selects app=web, but namespace default has no such pod; web-2 has these "
        "labels in namespace shop",
        "Create the Service in namespace shop, or the pods in default",
    )
    assert why(WEB, finished, pod("db")) == finding(
        "selector-mismatch",
        "Service/web",
        "Service web selects app=web, but no pod matches",
        COMPARE,
    )


def test_a_selector_is_corrected_to_that_of_the_workload_with_the_services_name() -> None:
    web = service("web", selector={"app": "nothing"})
    server = pod("server", labels={"run": "front", "hash": "1"}, ports=SERVES_80)
    assert why(web, workload(labels={"run": "front"}), server, web_pod(ports=SERVES_80)) == finding(
        "selector-mismatch",
        "Service/web",
        "Service web selects app=nothing, but no pod matches; server has hash=1,run=front",
        set_selector(run="front"),
    )


def test_a_selector_is_corrected_to_the_services_name_only_if_such_a_pod_serves_all_ports() -> None:
    web = service("web", selector={"app": "nothing"})
    assert why(web, web_pod(ports=SERVES_80)).remedy == set_selector(app="web")
    web["spec"]["ports"].append(port(443))
    result = why(web, web_pod(ports=SERVES_80))
    assert result.cause == "Service web selects app=nothing, but no pod matches"
    assert result.remedy == COMPARE


def server(name: str, **labels: str) -> Fields:
    return pod(name, labels=labels, ports=SERVES_80)


def test_a_misspelled_value_or_key_is_corrected_without_the_pods_other_labels() -> None:
    web = service("web", selector={"app": "storefront"})
    assert why(web, server("a", app="storefrnt", hash="1")).remedy == set_selector(app="storefrnt")
    assert why(web, server("a", run="storefront", hash="1")).remedy == set_selector(
        run="storefront"
    )


def test_a_near_miss_is_only_shown_if_the_correction_is_uncertain() -> None:
    web = service("web", selector={"app": "storefront"})
    one, other = server("one", app="storefrnt"), server("other", app="storefont")
    not_serving = pod("idle", labels={"app": "storefrnt"})
    assert why(web, one, other).remedy == COMPARE
    assert why(web, one, not_serving).remedy == COMPARE
    assert why(web, not_serving).cause.endswith("no pod matches; idle has app=storefrnt")
    finished = pod("done", labels={"app": "storefrnt"}, ports=SERVES_80, **FINISHED)
    assert why(web, finished).cause.endswith("no pod matches")


def test_the_nearest_miss_has_the_most_similar_values_and_then_the_most_exact_ones() -> None:
    web = service("web", selector={"app": "storefront", "tier": "public"})
    one_exact = server("one-exact", app="storefront", tier="zzz")
    two_similar = server("two-similar", app="storefrnt", tier="publik")
    best = server("best", app="storefront", tier="publik")
    assert why(web, one_exact, two_similar).remedy == set_selector(app="storefrnt", tier="publik")
    result = why(web, one_exact, two_similar, best)
    assert result.remedy == set_selector(app="storefront", tier="publik")


def test_a_service_without_a_selector_and_endpoints_needs_one_of_them() -> None:
    expected = finding(
        "no-selector",
        "Service/web",
        "Service web has no selector and no endpoints",
        "Add a selector, or an EndpointSlice with kubernetes.io/service-name=web; see: kubectl get "
        "endpointslices -n default --show-labels",
    )
    assert why(MANUAL, web_pod()) == expected
    assert why(MANUAL, slice_of(), of_port=port(80)) == expected


def test_manual_endpoints_that_are_not_ready_are_marked_as_ready() -> None:
    unready = endpoint_slice("web", [endpoint(web_pod(), ready=False)], name="web-2")
    assert why(MANUAL, slice_of(), unready) == finding(
        "endpoints-not-ready",
        "Service/web",
        "Service web has no selector, and each endpoint of its EndpointSlice web-2 has "
        "conditions.ready false",
        "If its server works, mark an endpoint as ready: "
        + patch_command("endpointslice/web-2", "/endpoints/0/conditions/ready", True),
    )


def test_the_port_of_manual_endpoints_is_renamed_only_if_both_sides_have_one_port() -> None:
    http = port(80, name="http")
    web = service("web", selector=None, ports=[http])
    udp = {"port": 8080, "protocol": "UDP"}
    corrected = [{"port": 8080, "protocol": "TCP", "name": "http"}]
    assert why(web, slice_of(web_pod(), ports=[udp]), of_port=http) == finding(
        "endpoints-port-name",
        "Service/web",
        "Port 80 of Service web has the name 'http' and the protocol TCP, but the ports of its "
        "manually created endpoints have the name '' and the protocol UDP",
        f"Give it the Service's: {patch_command('endpointslice/web-1', '/ports', corrected)}",
    )

    compare = "Use the same name and protocol in both; see: kubectl get endpointslice web-1 -o yaml"
    without_ports = why(web, slice_of(web_pod(), ports=[]), of_port=http)
    assert without_ports.cause.endswith("endpoints have none")
    assert without_ports.remedy == compare
    two_slices = slice_of(web_pod()), slice_of(name="web-2", ports=[])
    assert why(web, *two_slices, of_port=http).remedy == compare
    two_ports = service("web", selector=None, ports=[http, port(443, name="https")])
    assert why(two_ports, slice_of(web_pod()), of_port=http).remedy == compare


def test_manual_endpoints_of_one_family_do_not_serve_the_other() -> None:
    def over_ipv6(name: str, *slices: Fields) -> Finding | None:
        both = service(name, selector=None, ipFamilies=["IPv4", "IPv6"])
        return why_no_endpoints(both, dual_stack(cluster_with(both, *slices), version=6))

    assert over_ipv6("web", slice_of(web_pod())) == finding(
        "endpoints-family",
        "Service/web",
        "Service web has no selector and no IPv6 endpoints",
        "Create an EndpointSlice of addressType IPv6 for it",
    )
    assert over_ipv6("kubernetes", slice_of(web_pod(), service="kubernetes")) == finding(
        "endpoints-family",
        "Service/kubernetes",
        "Service kubernetes has no selector and no IPv6 endpoints: the API server publishes only "
        "the cluster's primary family",
        "Restore its single family: "
        + patch_command("service/kubernetes", "/spec/ipFamilyPolicy", "SingleStack"),
    )
    assert kind_of(over_ipv6("web")) == "no-selector"


def test_pods_with_another_role_are_mentioned_without_a_patch() -> None:
    replicas = service("web", selector={"app": "db", "role": "replica"})
    result = why(replicas, server("db-0", app="db", role="primary"))
    assert result.cause.endswith("db-0 has app=db,role=primary")
    assert result.remedy == COMPARE
