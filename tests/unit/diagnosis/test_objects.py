"""How the diagnosis reads objects, finds them by their labels, and names them."""

from __future__ import annotations

import random
from typing import Any

import pytest

from podwire.diagnosis.core.views import objects, selectors
from podwire.diagnosis.core.views.objects import Endpoint
from podwire.emulator.kube.apimachinery.objects import name_of
from tests.support.diagnosis.evidence import (
    api_object,
    cluster,
    endpoint,
    endpoint_slice,
    machine,
    node_object,
    pod,
    service,
    topology,
)
from tests.support.diagnosis.services import (
    balanced_at,
    event,
    finding,
    port,
    slice_of,
    web_pod,
    workload,
)

WEB = service("web")


@pytest.mark.parametrize(
    ("namespace", "label", "command"),
    [
        ("default", "web", "kubectl get service web -o yaml"),
        ("", "web", "kubectl get service web -o yaml"),
        ("shop", "shop/web", "kubectl -n shop get service web -o yaml"),
    ],
)
def test_names_and_commands_omit_only_the_default_namespace(
    namespace: str, label: str, command: str
) -> None:
    obj = api_object("Service", "web", namespace)
    assert objects.label(obj) == label
    assert str(objects.show(obj, "service")) == command


def test_a_name_with_a_leading_dash_is_not_taken_for_an_option() -> None:
    assert str(objects.kubectl("logs", pod("web"))) == "kubectl logs web"
    assert str(objects.kubectl("logs", pod("-web"))) == "kubectl logs pod/-web"
    assert str(objects.kubectl("get", pod("-web"), "service")) == "kubectl get service/-web"


@pytest.mark.parametrize(
    ("remedy", "expected"),
    [("Wait", "Wait."), ("Wait.", "Wait."), ("Run: kubectl get pods", "Run: kubectl get pods")],
)
def test_sentences_end_with_one_period_but_commands_with_none(remedy: str, expected: str) -> None:
    for cause in ("It fails", "It fails."):
        result = objects.punctuated(finding("unknown", "Pod/web", cause, remedy))
        assert (result.cause, result.remedy) == ("It fails.", expected)


def test_a_condition_is_found_by_its_type() -> None:
    conditions = [{"type": "Scheduled", "status": "True"}, {"type": "Ready", "status": "False"}]
    web = pod("web", status={"conditions": conditions})
    assert objects.condition(web, "Ready") == conditions[1]
    assert objects.condition(web, "Initialized") == {}


def test_the_last_warning_is_the_latest_event_of_the_object_with_a_given_reason() -> None:
    web, other = pod("web"), pod("other")
    events = [
        event(web, "Failed", "first of a second", lastTimestamp="2"),
        event(web, "BackOff", "last of a second", lastTimestamp="2"),
        event(web, "Failed", "earlier", lastTimestamp="1"),
        event(web, "Failed", "without a time"),
        event(web, "Pulled", "another reason", lastTimestamp="3"),
        event(other, "Failed", "another pod", lastTimestamp="3"),
    ]
    evidence = cluster(objects=events)
    assert objects.last_warning(web, evidence, "Failed", "BackOff") == "last of a second"
    assert objects.last_warning(web, evidence, "Failed") == "first of a second"
    assert objects.last_warning(web, evidence, "Killing") == ""


def test_a_node_with_another_name_is_matched_to_its_machine_by_address() -> None:
    def renamed(name: str, ip: str) -> dict[str, Any]:
        return node_object(name, status={"addresses": [{"address": ip}]})

    without_interface = machine("etcd", "server", interfaces=())
    evidence = cluster(
        "node-0",
        objects=[
            renamed("worker", "172.18.0.11"),
            renamed("stray", "192.0.2.1"),
            # A machine's own name wins over an address.
            renamed("node-0", "172.18.0.11"),
            renamed("node-2", "172.18.0.11"),
        ],
        silent={"node-2": "timeout"},
        topology=topology(without_interface, "node-0", "node-1", "node-2"),
    )
    machines = [objects.machine_of(name, evidence) for name in ("worker", "stray", "gone")]
    assert machines == ["node-1", "stray", "gone"]
    assert objects.machine_of("node-0", evidence) == "node-0"
    assert objects.machine_of("node-2", evidence) == "node-2"


def test_a_similar_service_is_sought_in_one_namespace_or_in_all() -> None:
    in_shop = service("payments", namespace="shop")
    evidence = cluster(objects=[service("frontend"), in_shop])
    assert objects.similar_service("fronted", "default", evidence) == "frontend"
    assert objects.similar_service("frontend-v2", "default", evidence) == "frontend"
    assert objects.similar_service("payment", "default", evidence) == ""
    assert objects.similar_service("payment", selectors.ANY_NAMESPACE, evidence) == "payments"
    assert objects.services_named("payments", evidence) == [in_shop]


def test_among_many_services_only_a_name_within_one_typo_is_found() -> None:
    others = [service(f"x{number}") for number in range(selectors.MAX_CANDIDATES)]
    evidence = cluster(objects=[*others, service("frontend")])
    assert objects.similar_service("fronted", "default", evidence) == "frontend"
    assert objects.similar_service("frontend-v2", "default", evidence) == ""


def test_a_service_selects_pods_of_its_namespace_and_none_without_a_selector() -> None:
    pods = [web_pod(1, ready=False), web_pod(2, namespace="shop"), pod("db")]
    evidence = cluster(objects=pods)
    assert objects.selected_pods(WEB, evidence) == [pods[0]]
    assert objects.selected_pods(service("web", selector=None), evidence) == []
    assert objects.selected_pods(service("web", selector={}), evidence) == []


def test_external_addresses_are_those_of_the_load_balancer_and_the_spec() -> None:
    exposed = service("web", externalIPs=["192.0.2.2"], status=balanced_at("192.0.2.1"))
    assert objects.external_addresses(exposed) == ["192.0.2.1", "192.0.2.2"]


def test_the_ports_of_a_pod_include_those_of_its_sidecars() -> None:
    sidecar = {"name": "sidecar", "restartPolicy": "Always", "ports": [{"containerPort": 15000}]}
    web = pod("web", ports=[{"containerPort": 80}], spec={"initContainers": [sidecar]})
    assert objects.container_ports(web) == [{"containerPort": 80}, {"containerPort": 15000}]


def test_terminating_endpoints_that_serve_count_only_while_none_is_ready() -> None:
    serving = endpoint(web_pod(1), ready=False, serving=True)
    unready = endpoint(web_pod(2), ready=False)
    # As the API defines it, an entry without conditions is ready.
    bare = {"addresses": ["10.244.1.3", "10.244.1.99"]}

    def endpoints(*entries: dict[str, Any]) -> list[Endpoint]:
        evidence = cluster(objects=[endpoint_slice("web", entries)])
        return objects.endpoints_of(WEB, port(80), evidence)

    assert endpoints(unready) == []
    assert endpoints(unready, serving) == [Endpoint("10.244.1.1", 80, "node-1", ready=False)]
    assert endpoints(serving, unready, bare) == [Endpoint("10.244.1.3", 80, "", ready=True)]


def test_the_ports_of_slices_are_matched_by_name_and_protocol() -> None:
    ports = [
        {"name": "dns", "port": 5353, "protocol": "UDP"},
        {"name": "dns", "port": 1053},
        {"name": "any", "protocol": "TCP"},
    ]
    slices = [
        slice_of(web_pod(1), ports=ports),
        slice_of(web_pod(2), ports=[], name="web-2"),
        slice_of(web_pod(3), ports=ports, service="other"),
        slice_of(web_pod(4), ports=ports, namespace="shop"),
    ]
    evidence = cluster(objects=slices)

    def targets(service_port: dict[str, Any] | None) -> list[str]:
        return [f"{end.ip}:{end.port}" for end in objects.endpoints_of(WEB, service_port, evidence)]

    assert targets(port(53, name="dns")) == ["10.244.1.1:1053"]
    assert targets(port(53, protocol="UDP", name="dns")) == ["10.244.1.1:5353"]
    assert targets(port(1, name="any")) == ["10.244.1.1:0"]
    assert targets(port(53)) == []
    assert targets(None) == ["10.244.1.1:5353", "10.244.1.2:0"]


def matches(labels: dict[str, str], terms: list[dict[str, Any]]) -> bool:
    """Evaluate ``matchExpressions`` as the Kubernetes documentation describes them."""
    for term in terms:
        value = labels.get(term["key"])
        results = {
            "In": value in term["values"],
            "NotIn": value not in term["values"],
            "Exists": value is not None,
        }
        if not results[term["operator"]]:
            return False
    return True


def test_the_index_finds_exactly_the_pods_that_a_scan_finds() -> None:
    rng = random.Random(1)
    pods = []
    for number in range(30):
        labels = {key: rng.choice("xyz") for key in rng.sample("abc", rng.randrange(4))}
        pods.append(pod(f"pod-{number}", namespace=rng.choice(("one", "two")), labels=labels))
    evidence = cluster(objects=pods)

    for _ in range(60):
        terms = []
        for key in rng.sample("abc", rng.randrange(3)):
            operator = rng.choice(("In", "In", "NotIn", "Exists"))
            values = [] if operator == "Exists" else rng.sample("xyz", rng.randint(1, 2))
            terms.append({"key": key, "operator": operator, "values": values})
        namespace = rng.choice(("one", selectors.ANY_NAMESPACE))
        expected = []
        for candidate in pods:
            metadata = candidate["metadata"]
            if namespace in ("*", metadata["namespace"]) and matches(metadata["labels"], terms):
                expected.append(metadata["name"])
        result = selectors.selected("Pod", namespace, {"matchExpressions": terms}, evidence)
        assert sorted(map(name_of, result)) == sorted(expected)


def test_a_missing_selector_matches_nothing() -> None:
    no_selector: Any = None
    assert (
        list(selectors.selected("Pod", "default", no_selector, cluster(objects=[pod("a")]))) == []
    )


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet", "DaemonSet", "CronJob"])
def test_a_workload_is_selected_by_the_labels_of_its_pods(kind: str) -> None:
    owner = workload("owner", kind, labels={"app": "web"})
    evidence = cluster(objects=[owner, workload("other", kind)])
    result = selectors.selected(kind, "default", {"matchLabels": {"app": "web"}}, evidence)
    assert list(result) == [owner]


def test_only_the_pods_with_the_rarest_label_of_a_selector_are_read() -> None:
    pods = [web_pod(1), web_pod(2), web_pod(3, labels={"app": "web", "track": "canary"})]
    evidence = cluster(objects=pods)
    selector = {"matchLabels": {"app": "web", "track": "canary"}}
    keys = selectors.narrowest_keys("Pod", "default", selector, evidence)
    assert keys == [("Pod", "default", "track", "canary")]
    assert selectors.narrowest_keys("Pod", "default", {}, evidence) == [("Pod", "default")]


def test_the_candidates_for_a_typo_begin_with_the_rarest_similar_label() -> None:
    common = [pod(f"common-{number}", labels={"tier": "front"}) for number in range(20)]
    unrelated, rare = pod("unrelated"), pod("rare", labels={"app": "shop"})
    evidence = cluster(objects=[unrelated, *common, rare, pod("shop", namespace="other")])
    result = selectors.candidates("default", ["fronts", "shops"], evidence)
    assert result == [rare, *common[: selectors.MAX_CANDIDATES - 1]]
    assert selectors.candidates("default", ["nothing"], evidence)[:2] == [unrelated, common[0]]
