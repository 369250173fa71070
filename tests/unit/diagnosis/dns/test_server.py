"""Why cluster DNS is down, slow or wrong, and which of its installed fields has changed."""

from __future__ import annotations

import json
import shlex
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.dns import server
from podwire.diagnosis.core.model.finding import Depth
from tests.support.diagnosis.dns import (
    DNS_IP,
    DNS_POD_IP,
    dns_cluster,
    dns_pod,
    installed_dns,
    review,
)
from tests.support.diagnosis.evidence import (
    GATEWAY_IP,
    Fields,
    cluster,
    listener,
    node,
    pod,
    service,
)
from tests.support.diagnosis.services import (
    CLUSTER_IP,
    NODE_0_IP,
    about,
    cluster_with,
    compact,
    finding,
    kind_of,
    port,
    web_pod,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.finding import Finding

SERVICE = "Service/kube-system/kube-dns"
COREFILE = "ConfigMap/kube-system/coredns"
POD = "Pod/kube-system/coredns-1"
CONTAINER = "/spec/template/spec/containers/0"


def failing(state: Fields, number: int = 1) -> Fields:
    status = {"name": "main", "state": state, "restartCount": 3}
    return dns_pod(
        number,
        ready=False,
        status={
            "containerStatuses": [status],
            "conditions": [
                {"type": "Ready", "status": "False"},
                {"type": "PodReadyToStartContainers", "status": "True"},
            ],
        },
    )


def crashing(number: int = 1) -> Fields:
    return failing({"terminated": {"exitCode": 1}}, number)


def why_down(dns: dict[str, Fields] | None = None, **fields: Any) -> Finding | None:
    dns = dns or installed_dns()
    return server.why_down(dns["Service"], dns_cluster(dns=dns, **fields))


def cause_and_remedy(result: Finding | None) -> tuple[str, str]:
    assert result is not None
    return result.cause, result.remedy


def pod_spec(dns: dict[str, Fields]) -> Any:
    return dns["Deployment"]["spec"]["template"]["spec"]


def restore(resource: str, **operation: Any) -> str:
    patch = compact([operation])
    return f"Restore it: kubectl -n kube-system patch {resource} --type=json -p '{patch}'"


def piped(remedy: str) -> tuple[list[Fields], str]:
    """Return the objects that a remedy passes to kubectl, and the words after the pipe."""
    words = shlex.split(remedy.partition(": ")[2])
    assert (words[0], words[2]) == ("echo", "|")
    return json.loads(words[1])["items"], " ".join(words[3:])


def test_a_name_server_may_be_where_port_53_is_open_or_the_sockets_are_unknown() -> None:
    on_silent_node = pod("far", node="node-7", ip="10.244.7.1")
    web = service("web", externalIPs=["192.0.2.1"])
    sockets = {"web-1": [80], "coredns-1": [8080, listener(53, "udp")]}
    mixed = service("mixed", ip="10.96.0.53", ports=[port(80), port(53)])
    evidence = dns_cluster(web, mixed, web_pod(), on_silent_node, listening=sockets)
    for address in (DNS_IP, "10.96.0.53", DNS_POD_IP, GATEWAY_IP, "10.244.7.1"):
        assert server.may_serve(address, evidence)
    for address in (CLUSTER_IP, "10.244.1.1", NODE_0_IP, "192.0.2.53"):
        assert not server.may_serve(address, evidence)
    assert server.service_at(CLUSTER_IP, evidence) == web
    assert server.service_at("192.0.2.1", evidence) is None


def test_a_gateway_is_a_next_hop_of_a_node_and_not_of_a_pod() -> None:
    evidence = dns_cluster()
    assert server.is_gateway(GATEWAY_IP, evidence) is True
    assert server.is_gateway("10.244.1.1", evidence) is False


def test_an_injected_loss_comes_before_the_longest_injected_delay() -> None:
    def fault(*impairments: tuple[float, float]) -> Finding | None:
        nodes = []
        for number, (loss, delay_s) in enumerate(impairments):
            nodes.append(node(f"node-{number}", dns_port={"loss": loss, "delay_s": delay_s}))
        return server.injected_fault(cluster(*nodes))

    assert fault((0, 0)) is None
    assert server.injected_fault(cluster().with_facts(nodes={})) is None
    assert fault((0, 2), (100, 0)) == finding(
        "dns-down",
        SERVICE,
        "Cluster DNS does not answer: its pods are ready, but drop every query on port 53",
        "Restore it: podwire heal dns",
        Depth.DAEMON,
    )
    assert fault((0, 0.1), (0, 2), (0, 0)) == finding(
        "dns-slow",
        SERVICE,
        "Cluster DNS is slow: it delays each response by 2.0 s",
        "End the delay: podwire heal",
        Depth.DAEMON,
    )


def test_cluster_dns_is_up_while_one_endpoint_listens() -> None:
    dns = installed_dns()
    dns["Service"]["spec"]["selector"] = {"changed": "yes"}
    assert why_down(dns, dns_pods=[dns_pod(2), dns_pod(1)]) is None


def test_pods_that_do_not_listen_are_blamed_only_on_a_changed_selector() -> None:
    assert why_down(dns_pods=[dns_pod(2)]) is None
    dns = installed_dns()
    dns["Service"]["spec"]["selector"] = {"app": "web"}
    assert why_down(dns, dns_pods=[web_pod()]) == finding(
        "selector-mismatch",
        SERVICE,
        "No pod that cluster DNS selects listens for queries; Service kube-system/kube-dns has "
        'spec.selector: {"app":"web"}',
        restore("service kube-dns", op="add", value={"k8s-app": "kube-dns"}, path="/spec/selector"),
    )


def test_a_service_without_udp_port_53_gets_its_ports_back() -> None:
    dns, original = installed_dns(), installed_dns()["Service"]["spec"]["ports"]
    dns["Service"]["spec"]["ports"][0]["port"] = 54
    cause, remedy = cause_and_remedy(why_down(dns))
    symptom = "The queries of pods find no UDP port 53 in Service kube-system/kube-dns"
    assert cause.startswith(f"{symptom}; Service kube-system/kube-dns has spec.ports: [")
    assert remedy == restore("service kube-dns", op="add", value=original, path="/spec/ports")
    # The objects of another DNS server are not compared with those of CoreDNS.
    dns["Service"]["metadata"]["labels"] = {}
    assert why_down(dns) == finding("service-port", SERVICE, symptom, "Add the port")


def test_without_a_ready_pod_the_pods_problem_is_the_cause() -> None:
    problem = (
        "Pod kube-system/coredns-1 keeps crashing: its container main ends with exit code 1 (Error)"
    )
    assert why_down(dns_pods=[crashing()]) == finding(
        "pod-crash",
        POD,
        f"Cluster DNS has no ready pod: {problem}",
        "Read its log: kubectl -n kube-system logs coredns-1 -c main",
        Depth.WORKLOAD,
        problem=problem,
        effects=("Names do not resolve in pods",),
        node="node-1",
    )


def test_a_deleted_deployment_is_created_again() -> None:
    dns = installed_dns()
    deployment = dns.pop("Deployment")
    result = why_down(dns, dns_pods=[])
    assert result is not None
    assert result.cause.endswith("no pod matches; Deployment kube-system/coredns does not exist")
    assert (result.problem, result.depth) == (result.cause, Depth.WORKLOAD)
    assert piped(result.remedy) == ([deployment], "kubectl create -f -")


def test_only_a_changed_field_that_can_cause_the_failure_is_named() -> None:
    dns = installed_dns()
    original = pod_spec(dns)["containers"][0]["image"]
    pod_spec(dns)["containers"][0]["image"] = "coredns:typo"
    pod_spec(dns)["nodeSelector"] = {"custom": "yes"}
    not_pulled = failing({"waiting": {"reason": "ErrImagePull"}})
    cause, remedy = cause_and_remedy(why_down(dns, dns_pods=[not_pulled]))
    assert cause.endswith(
        'Deployment kube-system/coredns has spec.template.spec.containers.0.image: "coredns:typo"'
    )
    assert remedy == restore(
        "deployment coredns", op="add", value=original, path=f"{CONTAINER}/image"
    )
    assert "Restore it" not in cause_and_remedy(why_down(dns, dns_pods=[dns_pod(ready=False)]))[1]


def test_an_added_field_is_removed() -> None:
    dns = installed_dns()
    pod_spec(dns)["containers"][0]["command"] = ["false"]
    _, remedy = cause_and_remedy(why_down(dns, dns_pods=[crashing()]))
    assert remedy == restore("deployment coredns", op="remove", path=f"{CONTAINER}/command")


def test_lists_of_objects_may_have_defaults_and_further_items_but_no_other_changes() -> None:
    def changed_field(dns: dict[str, Fields]) -> str:
        cause, _ = cause_and_remedy(why_down(dns, dns_pods=[crashing()]))
        return cause.partition("has spec.template.spec.")[2].partition(":")[0]

    dns = installed_dns()
    container, volumes = pod_spec(dns)["containers"][0], pod_spec(dns)["volumes"]
    config_map = volumes[0]["configMap"]
    config_map["defaultMode"] = 420
    config_map["items"][0]["mode"] = 420
    volumes.insert(0, {"name": "tmp", "emptyDir": {}})
    assert changed_field(dns) == ""
    del container["livenessProbe"]
    assert changed_field(dns) == "containers.0.livenessProbe.httpGet"
    container["readinessProbe"]["httpGet"]["host"] = "elsewhere"
    assert changed_field(dns) == "containers.0.readinessProbe.httpGet"
    config_map["items"][0]["key"] = "Other"
    assert changed_field(dns) == "volumes"
    del container["volumeMounts"]
    assert changed_field(dns) == "containers.0.volumeMounts"
    container["args"].append("-quiet")
    assert changed_field(dns) == "containers.0.args"


def test_a_review_explains_a_failing_pod_but_not_a_starting_one_or_the_service() -> None:
    reviews = {"coredns-1": review(COREFILE, is_in_effect=False)}
    assert kind_of(why_down(dns_pods=[crashing()], dns_reviews=reviews)) == "dns-answer"
    assert kind_of(why_down(dns_pods=[dns_pod(ready=False)], dns_reviews=reviews)) == "pod-starting"
    dns = installed_dns()
    dns["Service"]["spec"]["ports"] = []
    assert kind_of(why_down(dns, dns_reviews=reviews)) == "service-port"


def wrong(reviews: Fields, *, is_latent: bool = False, **fields: Any) -> Finding | None:
    fields = {"dns_pods": [dns_pod(1), dns_pod(2), dns_pod(3, ready=False)], **fields}
    return server.why_wrong(reviews, dns_cluster(**fields), is_latent=is_latent)


def wrong_answer(subject: str, depth: Depth = Depth.CONFIGURATION, **fields: Any) -> Finding:
    return finding("dns-answer", subject, "It answers wrongly", "Correct it", depth, **fields)


def test_a_mistake_that_is_not_in_effect_counts_only_on_request_and_last() -> None:
    latent = {
        "gone": review(COREFILE),
        "coredns-3": review(),
        "coredns-1": review(COREFILE, is_in_effect=False),
    }
    assert wrong(latent) is None
    assert server.why_wrong(latent, dns_cluster()) is None
    assert wrong(latent, is_latent=True) == wrong_answer(COREFILE)
    assert wrong({**latent, "coredns-2": review(POD)}, is_latent=True) == wrong_answer(POD)


def test_an_outdated_answer_counts_only_for_a_ready_pod() -> None:
    assert wrong({"coredns-3": review("Service/web")}) is None
    assert wrong(
        {"coredns-3": review("Service/web"), "coredns-2": review("Service/web")}
    ) == wrong_answer(
        "Service/web", Depth.WORKLOAD, effects=("Pod kube-system/coredns-2 is affected",)
    )


def test_a_wrong_answer_names_changed_arguments_unless_the_corefile_explains_it() -> None:
    dns = installed_dns()
    pod_spec(dns)["containers"][0]["args"] = []
    assert wrong({"coredns-1": review(COREFILE)}, dns=dns) == wrong_answer(COREFILE)
    cause, _ = cause_and_remedy(wrong({"coredns-1": review(POD)}, dns=dns))
    assert cause.endswith("has spec.template.spec.containers.0.args: []")


@pytest.mark.parametrize(
    ("line", "kind"),
    [
        ("Corefile:3 - Error during parsing: Unknown directive", "dns-corefile"),
        ("plugin/forward: not an IP address", "dns-corefile"),
        ("[FATAL] plugin/loop: Loop detected", "dns-loop"),
    ],
)
def test_the_last_corefile_error_in_the_log_of_a_real_coredns_is_the_cause(
    line: str, kind: str
) -> None:
    logs = {"coredns-2": f"plugin/cache: earlier\n{line}\n[INFO] plugin/ready: waiting"}
    assert why_down(dns_pods=[crashing(1), crashing(2)], dns_logs=logs) == finding(
        kind,
        COREFILE,
        f"CoreDNS rejects its Corefile ({line})",
        "Correct it: kubectl -n kube-system get configmap coredns -o yaml",
        Depth.CONFIGURATION,
        so="cluster DNS has no ready pod",
    )


def test_denied_requests_in_the_log_restore_the_role_and_its_binding() -> None:
    log = (
        'User "system:serviceaccount:kube-system:old" cannot list resource "services"\n'
        r"User \"system:serviceaccount:kube-system:new\" cannot watch resource \"namespaces\""
    )
    logs = {"coredns-1": "plugin/loop: of a pod that has recovered", "coredns-2": log}
    (result,) = server.check_server(dns_cluster(dns_pods=[dns_pod(1), crashing(2)], dns_logs=logs))
    assert (result.kind, result.subject) == ("dns-forbidden", about("Pod/kube-system/coredns-2"))
    assert result.cause == (
        "CoreDNS is not ready: RBAC forbids its service account kube-system:new to list namespaces "
        "and services, which the ClusterRole and ClusterRoleBinding system:coredns should allow"
    )
    dns = installed_dns()
    assert piped(result.remedy) == (
        [dns["ClusterRole"], dns["ClusterRoleBinding"]],
        "kubectl apply -f - && kubectl -n kube-system rollout restart deployment coredns",
    )


def kinds(*objects: Fields, **fields: Any) -> list[str]:
    return [result.kind for result in server.check_server(dns_cluster(*objects, **fields))]


def without(*missing: str) -> dict[str, Fields]:
    return {kind: obj for kind, obj in installed_dns().items() if kind not in missing}


@pytest.mark.parametrize(
    ("dns", "kind", "predicate", "verb"),
    [
        (without("Service"), "dns-service-missing", "does not exist", "create"),
        (
            installed_dns("10.96.0.99"),
            "dns-server",
            "has the clusterIP 10.96.0.99",
            "replace --force",
        ),
    ],
)
def test_the_service_belongs_at_the_tenth_address(
    dns: dict[str, Fields], kind: str, predicate: str, verb: str
) -> None:
    (result,) = server.check_server(dns_cluster(service("web"), dns=dns))
    assert (result.kind, result.depth, result.subject) == (
        kind,
        Depth.CONFIGURATION,
        about(SERVICE),
    )
    assert result.cause == (
        f"Service kube-system/kube-dns {predicate}, so nothing answers the queries of pods at "
        f"{DNS_IP}"
    )
    (created,), command = piped(result.remedy)
    assert (created["spec"]["clusterIP"], command) == (DNS_IP, f"kubectl {verb} -f -")


def test_a_missing_service_is_no_fault_if_dns_was_removed_or_replaced() -> None:
    web = service("web")
    assert kinds(web, dns=without("Service", "Deployment")) == []
    assert kinds(web, service("other-dns", ip="10.96.0.53", port=53), dns=without("Service")) == []
    assert kinds(service("at-the-address", ip=DNS_IP), dns=without("Service")) == []
    assert kinds(dns=without("Service")) == []
    assert list(server.check_server(cluster_with(service_cidr=""))) == []


def test_diagnose_reports_an_injected_fault_and_the_first_lasting_problem_of_the_replicas() -> None:
    starting = dns_pod(1, ready=False)
    latent = {"coredns-1": review(COREFILE, is_in_effect=False)}
    assert kinds() == kinds(dns_pods=[starting]) == []
    assert (
        kinds(dns_reviews=latent)
        == kinds(dns_pods=[starting], dns_reviews=latent)
        == ["dns-answer"]
    )
    assert kinds(dns_pods=[]) == []
    assert kinds(dns=without("Deployment"), dns_pods=[]) == ["selector-mismatch"]
    slow = {"dns_port": {"loss": 0, "delay_s": 1}}
    pods = [dns_pod(1), crashing(2), crashing(3)]
    assert kinds(dns_pods=pods, node_state=slow) == ["dns-slow", "pod-crash"]
