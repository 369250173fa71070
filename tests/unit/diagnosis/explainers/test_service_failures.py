"""Which stage of a request to a Service, a pod or an Ingress is blamed for a failed probe."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.explainers.service_failures import (
    explain_other_family,
    explain_services,
    judged,
)
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.kube.gateway.tracing import Decision
from tests.support.diagnosis.evidence import Fields, endpoint_slice, listener, node_object, service
from tests.support.diagnosis.services import (
    CLUSTER_IP,
    HTTPS_BACKEND,
    NODE_0_IP,
    OUTSIDE_CLIENT,
    POD_CLIENT,
    SPEAKERS,
    attempt,
    cluster_with,
    controller_pod,
    dual_stack,
    finding,
    ingress,
    ingress_class,
    kind_of,
    patch_command,
    port,
    probe,
    routed,
    slice_of,
    step,
    unannounced_service,
    web_pod,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.core.model.finding import Finding

WEB_IP, PROXY_IP = "10.244.1.1", "10.244.0.7"
# A pod without listeners, and its EndpointSlice.
BACKEND = web_pod(), slice_of(web_pod())


def refused(address: str = WEB_IP, number: int = 80, **fields: Any) -> Exchange:
    return probe(address, number, "refused", step(), step("drop", reason="no_socket"), **fields)


def kind(traced: Attempt, *objects: Fields, **fields: Any) -> str | None:
    return kind_of(explain_services(traced, cluster_with(*objects, **fields)))


def test_a_gateways_decision_comes_before_the_probes() -> None:
    reason = Reason(
        "gateway-no-rule", "No rule matches", "Add one", subject=("Gateway", "edge", "")
    )
    assert kind(attempt(probe(), decision=Decision(reason=reason))) == "gateway-no-rule"
    assert kind(attempt(probe(), decision=Decision())) == "unused-address"


def test_the_first_failed_connection_with_a_cause_is_explained_in_full_sentences() -> None:
    unused = "10.96.0.99"
    skipped = [
        probe(unused, purpose="lookup"),
        probe(unused, purpose="full-size"),
        probe(unused, result="ok"),
        probe(unused, result="not-sent"),
        probe("192.168.0.1"),
    ]
    assert kind(attempt(*skipped)) is None
    assert explain_services(
        attempt(*skipped, probe("1.2.3.4"), probe(unused)), cluster_with()
    ) == finding(
        "no-internet",
        "Address/1.2.3.4",
        "1.2.3.4 is an Internet address, and the cluster has no Internet access.",
        "Run the server in the cluster.",
    )


def test_an_ingress_that_got_no_probe_has_no_address() -> None:
    assert (
        kind(attempt(probe(purpose="lookup"), target="Ingress/shop"), ingress()) == "ingress-class"
    )
    assert kind(attempt(target="Ingress/shop")) is None
    assert kind(attempt(target="Service/shop"), ingress()) is None
    assert kind(attempt(probe(result="ok"), target="Ingress/shop"), ingress()) is None


def test_the_clusters_ranges_are_unreachable_from_outside_unless_routers_led_to_a_node() -> None:
    def from_outside(*path: str, **fields: Any) -> str | None:
        exchange = probe(WEB_IP, 80, "timeout", *(step(node=name) for name in path))
        return kind(attempt(exchange, client=OUTSIDE_CLIENT), web_pod(), **fields)

    assert from_outside("laptop", "node-1") == "outside-cluster"
    assert from_outside("laptop", topology=routed()) == "outside-cluster"
    assert from_outside("laptop", "node-1", topology=routed()) is None


def test_a_port_counts_as_closed_if_the_probe_found_no_socket_and_there_still_is_none() -> None:
    assert kind(attempt(refused()), web_pod()) == "no-listener"
    assert kind(attempt(refused()), web_pod(), listening={"web-1": [80]}) is None
    assert kind(attempt(probe(WEB_IP, 80, "refused", step())), web_pod()) is None


def test_without_the_api_only_a_refusal_by_a_pod_is_explained() -> None:
    assert kind(attempt(refused()), web_pod(), api_error="down") == "no-listener"
    assert kind(attempt(refused(NODE_0_IP, 30080)), api_error="down") is None
    assert kind(attempt(probe()), api_error="down") is None


def test_a_connection_to_a_service_fails_at_its_port_its_endpoints_or_their_sockets() -> None:
    web = service("web")
    assert kind(attempt(probe(CLUSTER_IP, 81)), web) == "service-port"
    assert kind(attempt(probe()), web) == "selector-mismatch"
    assert kind(attempt(refused(CLUSTER_IP, to=(WEB_IP, 80))), web, *BACKEND) == "target-port"
    # Outdated rules and the network are the business of other layers.
    assert kind(attempt(refused(CLUSTER_IP, to=(WEB_IP, 81))), web, *BACKEND) is None
    assert kind(attempt(probe(to=(WEB_IP, 80))), web, *BACKEND) is None


def test_another_port_of_an_external_ip_that_a_node_has_is_the_nodes() -> None:
    web = service("web", externalIPs=[NODE_0_IP])
    assert kind(attempt(refused(NODE_0_IP, 22)), web) == "no-listener"


def test_a_lost_probe_to_a_manual_endpoint_blames_its_address() -> None:
    gone = "10.244.1.9"
    entries = [{"addresses": [ip]} for ip in ("10.244.1.8", gone)]
    objects = service("web", selector=None), endpoint_slice("web", entries)
    assert kind(attempt(probe(to=(gone, 80))), *objects) == "endpoint-address"
    assert kind(attempt(probe(to=("10.244.1.7", 80))), *objects) is None
    assert kind(attempt(probe(gone), host="web"), *objects) == "endpoint-address"
    assert kind(attempt(probe("10.244.1.7"), host="web"), *objects) == "unused-address"


def test_an_external_address_is_unannounced_if_the_probe_reached_no_node_of_the_segment() -> None:
    def from_outside(address: str, *path: str, **fields: Any) -> str | None:
        exchange = probe(address, 80, "timeout", *(step(node=name) for name in path))
        excluded = {"node.kubernetes.io/exclude-from-external-load-balancers": ""}
        nodes = [node_object(name, labels=excluded) for name in ("node-0", "node-1", "laptop")]
        objects = unannounced_service(), *BACKEND, *nodes
        return kind(
            attempt(exchange, client=OUTSIDE_CLIENT), *objects, node_state=SPEAKERS, **fields
        )

    assert from_outside("172.18.0.200", "laptop") == "not-announced"
    assert from_outside("172.18.0.200", "laptop", "node-0") is None
    assert from_outside("172.18.0.200", "laptop", topology=routed()) is None
    assert from_outside(CLUSTER_IP, "laptop", service_cidr="") is None


def test_a_requested_load_balancer_address_is_explained_by_its_service() -> None:
    web = service("web", type="LoadBalancer", loadBalancerIP="1.2.3.4", loadBalancerClass="cloud")
    assert kind(attempt(probe("1.2.3.4")), web, node_state=SPEAKERS) == "load-balancer-pending"
    assert kind(attempt(probe("1.2.3.5")), web, node_state=SPEAKERS) == "no-internet"


@pytest.mark.parametrize(
    ("traced", "expected"),
    [
        (attempt(refused(), target="Service/web"), "target-port"),
        (attempt(refused(), host="web"), "target-port"),
        (
            attempt(
                refused(), host="web.default.svc", client=POD_CLIENT._replace(namespace="shop")
            ),
            "target-port",
        ),
        (attempt(probe(NODE_0_IP, result="ok"), probe(result="ok"), refused()), "target-port"),
        (attempt(refused(), host="web.shop"), "no-listener"),
        (attempt(refused(), host="web", target="Pod/web"), "no-listener"),
        (attempt(refused(number=81), host="web"), "no-listener"),
        (attempt(refused(protocol="udp"), host="web"), "no-listener"),
    ],
)
def test_a_refusal_by_an_endpoint_is_blamed_on_the_service_that_the_trace_is_about(
    traced: Attempt, expected: str
) -> None:
    web = service("web", ports=[port(53, protocol="UDP", name="dns"), port(80)])
    assert kind(traced, web, *BACKEND) == expected


def test_the_port_of_a_headless_service_is_not_mapped() -> None:
    objects = service("web", ip="None", target_port=8080), web_pod(), slice_of(web_pod(), port=8080)
    assert (
        kind(attempt(refused(), host="web"), *objects, listening={"web-1": [8080]})
        == "headless-port"
    )


def test_a_closed_port_of_a_node_is_a_wrong_node_port_unless_something_is_bound_to_it() -> None:
    local_only = {"node-0": [22, listener(30080, address="127.0.0.1")]}
    assert kind(attempt(refused(NODE_0_IP, 30080)), listening={"node-0": [22]}) == "node-port"
    assert kind(attempt(refused(NODE_0_IP, 30080)), listening=local_only) == "listener-address"
    assert kind(attempt(refused(WEB_IP, 30080)), web_pod()) == "no-listener"


def request(status: int, result: str = "http-error", to: str = PROXY_IP, **fields: Any) -> Exchange:
    return probe(
        CLUSTER_IP, 80, result, to=(to, 80), purpose="request", http_status=status, **fields
    )


def test_a_response_is_explained_if_it_is_an_ingress_controllers() -> None:
    objects = controller_pod(), web_pod(), ingress_class(), ingress()
    connection = probe(WEB_IP, result="ok")
    assert kind(attempt(connection, request(503), host="shop.test"), *objects) == "ingress-backend"
    from_web = request(503, to=WEB_IP)
    assert kind(attempt(from_web, host="shop.test"), *objects) is None
    assert (
        kind(attempt(from_web, host="shop.test", target="Ingress/shop"), *objects)
        == "ingress-backend"
    )


def test_a_plain_reply_to_tls_is_explained_if_the_client_is_the_ingress_controller() -> None:
    objects = controller_pod(), service("web"), ingress(annotations=HTTPS_BACKEND)
    handshake = request(0, "tls-error", to=WEB_IP, tls_reason="WRONG_VERSION_NUMBER")
    proxy = POD_CLIENT._replace(ip=PROXY_IP)
    assert (
        kind(attempt(handshake, client=proxy, target="Service/web"), *objects) == "ingress-backend"
    )
    assert kind(attempt(handshake, target="Service/web"), *objects) is None
    assert kind(attempt(handshake, client=proxy, target="Service/gone"), *objects) is None


def test_a_404_is_a_failure_only_if_no_rule_of_an_ingress_matches() -> None:
    evidence = cluster_with(controller_pod(), ingress_class(), ingress(path="/api"))

    def result(status: int, path: str) -> str:
        response = request(status, "ok")
        outcome = judged(attempt(response, host="shop.test", path=path), response, evidence)
        assert replace(outcome, result="ok") == response
        return outcome.result

    assert result(404, "/other") == "http-error"
    assert result(404, "/api") == result(503, "/api") == "ok"


def over_ipv6(obj: Fields, *exchanges: Exchange, target: str = "") -> Finding | None:
    metadata = obj["metadata"]
    target = target or f"Service/{metadata['namespace']}/{metadata['name']}"
    return explain_other_family(
        attempt(*exchanges, target=target), dual_stack(cluster_with(obj), 6)
    )


@pytest.mark.parametrize(
    ("selector", "addition"), [({"app": "web"}, ""), (None, ", and an IPv6 EndpointSlice")]
)
def test_a_single_stack_service_is_given_both_families(
    selector: Fields | None, addition: str
) -> None:
    command = patch_command("service/web", "/spec/ipFamilyPolicy", "PreferDualStack")
    assert over_ipv6(service("web", selector=selector)) == finding(
        "service-family",
        "Service/web",
        "Service web has no IPv6 address: it is IPv4 only.",
        f"Give it both families{addition}: {command}",
    )


@pytest.mark.parametrize(
    ("name", "namespace"), [("kubernetes", "default"), ("kube-dns", "kube-system")]
)
def test_the_systems_services_keep_the_primary_family(name: str, namespace: str) -> None:
    result = over_ipv6(service(name, namespace=namespace))
    assert result is not None
    assert result.cause.endswith("has no IPv6 address: it has only the cluster's primary family.")
    assert result.remedy == "Connect to it over IPv4."


def test_the_family_is_blamed_only_if_the_service_lacks_it_and_got_no_probe() -> None:
    assert over_ipv6(service("web", ipFamilies=["IPv4", "IPv6"])) is None
    assert over_ipv6(service("web", type="ExternalName", ipFamilies=None)) is None
    assert over_ipv6(service("web"), probe()) is None
    assert over_ipv6(service("web"), target="Pod/web") is None
    assert over_ipv6(service("web"), target="Service/gone") is None
