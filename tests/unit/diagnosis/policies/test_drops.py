"""Why policies dropped a packet, whether that can be intended, and what admits it."""

from __future__ import annotations

import json
import shlex
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.networkpolicy.core.flows import End, Flow
from podwire.diagnosis.core.model.finding import Depth
from podwire.diagnosis.core.policies.drops import dropped_flow, explain_drop, is_intended
from podwire.diagnosis.core.policies.evaluation import end_at, is_allowed, policies_of
from tests.support.diagnosis.dns import DNS_POD_IP, dns_cluster, dns_pod
from tests.support.diagnosis.evidence import (
    API_SERVER_IP,
    Fields,
    api_object,
    endpoint_slice,
    pod,
    service,
)
from tests.support.diagnosis.policies import (
    CALICO,
    WEAVE,
    block,
    calico_policy,
    calico_tier,
    dropped,
    pods,
    policy,
)
from tests.support.diagnosis.services import (
    CLUSTER_IP,
    NODE_0_IP,
    NODE_1_IP,
    OUTSIDE_CLIENT,
    POD_CLIENT,
    about,
    attempt,
    client_pod,
    cluster_with,
    controller_pod,
    finding,
    header,
    ingress,
    patch_command,
    port,
    probe,
    rule,
    slice_of,
    step,
    web_pod,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Client, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding

WEB_IP = "10.244.1.1"
PROXY = POD_CLIENT._replace(ip="10.244.0.7", pod="proxy")
MAYBE_INTENDED = "The policy may be intended; if not,"
ADMIT = f"{MAYBE_INTENDED} admit only this traffic: "
SHOW = "see: kubectl get networkpolicy guard -o yaml"
NO_COMMAND = f"{MAYBE_INTENDED} add a rule for only this client and port; {SHOW}"
TCP_80 = [{"protocol": "TCP", "port": 80}]
BOTH_53 = [{"protocol": "UDP", "port": 53}, {"protocol": "TCP", "port": 53}]
FROM_CLIENT = {"from": [pods(app="client")], "ports": TCP_80}
TO_WEB = {"to": [pods(app="web")], "ports": TCP_80}
TO_DNS = {
    "to": [
        pods(**{"k8s-app": "kube-dns"})
        | {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}}}
    ],
    "ports": BOTH_53,
}
QUERY: Any = {"to": (DNS_POD_IP, 53), "protocol": "udp"}


def cluster(*objects: Fields, client: Fields | None = None, **fields: Any) -> Evidence:
    """Return a cluster with DNS, the pods "client" and "web-1", and these objects."""
    return dns_cluster(client or client_pod(), web_pod(), *objects, **WEAVE | fields)


def why(
    exchange: Exchange, evidence: Evidence, client: Client = POD_CLIENT, host: str = ""
) -> Finding:
    result = explain_drop(attempt(exchange, client=client, host=host), evidence)
    assert result is not None
    return result


def guard_patch(pointer: str, value: Any) -> str:
    return patch_command("networkpolicy/guard", pointer, value)


def created(result: Finding) -> Any:
    """Return the policy that a remedy creates."""
    echo, manifest, *rest = shlex.split(result.remedy.partition("this traffic: ")[2])
    assert [echo, *rest] == ["echo", "|", "kubectl", "create", "-f", "-"]
    return json.loads(manifest)


def test_an_end_is_a_pod_with_its_namespaces_labels_a_machine_or_a_bare_address() -> None:
    web = web_pod(namespace="shop")
    evidence = cluster_with(web, api_object("Namespace", "shop", "", labels={"team": "a"}))
    assert end_at(WEB_IP, 80, evidence) == End("shop/web-1", WEB_IP, 80, web, {"team": "a"})
    assert end_at(NODE_1_IP, 80, evidence) == End("node-1", NODE_1_IP, 80)
    assert end_at("192.0.2.1", 80, evidence) == End("192.0.2.1", "192.0.2.1", 80)


def test_a_pod_is_isolated_by_the_policies_of_its_namespace_that_select_it_in_a_direction() -> None:
    not_canary = {
        "matchLabels": {"app": "web"},
        "matchExpressions": [{"key": "canary", "operator": "Exists"}],
    }
    evidence = cluster(
        policy("all", ""),
        policy("own"),
        policy("outgoing", egress=[]),
        policy("other-pod", "db"),
        policy("other-namespace", "", namespace="shop"),
        policy("half-matching", podSelector=not_canary),
    )
    web = end_at(WEB_IP, 80, evidence)
    assert [each.name for each in policies_of(web, "ingress", evidence)] == ["all", "own"]
    assert [each.name for each in policies_of(web, "egress", evidence)] == ["outgoing"]


@pytest.mark.parametrize(
    ("policies", "network", "expected"),
    [
        ([], "", True),
        ([policy()], "", False),
        ([policy("a"), policy("b", ingress=[FROM_CLIENT])], "weave", True),
        (
            [calico_policy("first", {"action": "Deny"}, order=1), policy(ingress=[{}])],
            "calico",
            False,
        ),
        ([calico_policy("last", {"action": "Deny"}), policy(ingress=[{}])], "calico", True),
        ([calico_policy("ignored", {"action": "Deny"})], "weave", True),
    ],
)
def test_a_flow_is_allowed_if_no_policy_selects_its_pod_or_the_first_match_allows_it(
    policies: list[Fields], network: str, expected: bool
) -> None:
    evidence = cluster(*policies, network=network)
    flow = Flow("ingress", "tcp", end_at(POD_CLIENT.ip, 1, evidence), end_at(WEB_IP, 80, evidence))
    assert is_allowed(flow, evidence) is expected


@pytest.mark.parametrize("direction", ["ingress", "egress"])
def test_a_dropped_flow_has_the_direction_of_the_rule_and_the_addresses_after_nat(
    direction: Any,
) -> None:
    evidence = cluster()
    exchange = dropped(direction, step(), sent_to=(CLUSTER_IP, 8000), protocol="udp")
    source, destination = end_at(POD_CLIENT.ip, 40000, evidence), end_at(WEB_IP, 80, evidence)
    assert dropped_flow(exchange, evidence) == Flow(direction, "udp", source, destination)


def test_only_the_drop_of_a_request_by_the_networks_own_rule_is_a_policys() -> None:
    (drop,) = dropped().steps

    def is_by_policy(*steps: Any, network: str = "weave") -> bool:
        return (
            dropped_flow(probe(WEB_IP, 80, "timeout", *steps), cluster(network=network)) is not None
        )

    others: list[Fields] = [
        {"stage": "filter"},
        {"direction": "reply"},
        {"rule": rule("user")},
        {"detail": "no route"},
    ]
    other_drops = [{**drop, **change} for change in others]
    assert not is_by_policy(*other_drops)
    assert is_by_policy(*other_drops, {**drop, "rule": None})
    assert not is_by_policy(drop, network="")
    assert not is_by_policy(drop, network="gossip")


def test_the_first_denied_probe_is_explained_but_not_a_lookup_or_one_that_is_allowed() -> None:
    evidence = cluster(policy(ingress=[{"ports": [{"port": 81}]}]))
    skipped = [
        dropped(purpose="lookup"),
        replace(dropped(), result="ok"),
        probe(),
        dropped(to=(WEB_IP, 81)),
    ]
    assert explain_drop(attempt(*skipped), evidence) is None
    result = explain_drop(attempt(*skipped, dropped(to=(WEB_IP, 82)), dropped()), evidence)
    assert result is not None
    assert result.cause.endswith("the packet is for TCP port 82")


def test_a_policy_without_rules_isolates_its_pod_and_gets_its_first_rule() -> None:
    assert why(dropped(), cluster(policy())) == finding(
        "policy-isolation",
        "NetworkPolicy/guard",
        "NetworkPolicy guard isolates web-1 and allows no ingress",
        ADMIT + guard_patch("/spec/ingress", [FROM_CLIENT]),
        Depth.CONFIGURATION,
        so="TCP port 80 from client to web-1 is dropped",
    )


def test_a_policy_whose_rules_do_not_match_gets_one_more_rule() -> None:
    assert why(dropped(), cluster(policy(ingress=[{"from": [pods(app="other")]}]))) == finding(
        "policy-mismatch",
        "NetworkPolicy/guard",
        "NetworkPolicy guard allows ingress to web-1 only from pods with app=other in namespace "
        "default; client has app=client",
        ADMIT + guard_patch("/spec/ingress/-", FROM_CLIENT),
        Depth.CONFIGURATION,
    )


def test_a_deny_rule_is_named_and_gets_no_command() -> None:
    policies = (
        calico_policy("a", namespace="default", order=1),
        calico_policy("b", {"action": "Deny"}, namespace="default", order=2),
    )
    evidence = cluster(*policies, **CALICO)
    assert why(dropped(network="calico"), evidence) == finding(
        "policy-deny",
        "NetworkPolicy/b",
        "Calico NetworkPolicy b (order 2) denies TCP port 80 from client to web-1 in ingress "
        "rule 1",
        "If that is not intended, allow it in an earlier rule; see: kubectl get "
        "networkpolicy.crd.projectcalico.org b -o yaml",
        Depth.CONFIGURATION,
    )
    assert (
        "denies DNS queries from client"
        in why(dropped(network="calico", to=(WEB_IP, 53)), evidence).cause
    )


def test_a_network_policy_can_admit_what_calicos_default_tier_drops_but_no_other_tier() -> None:
    exchange = dropped(network="calico")
    assert created(why(exchange, cluster(calico_policy("guard"), **CALICO)))["spec"]["ingress"] == [
        FROM_CLIENT
    ]
    result = why(
        exchange,
        cluster(calico_tier("early", 1), calico_policy("early.guard", tier="early"), **CALICO),
    )
    assert result.subject == about("GlobalNetworkPolicy/early.guard")
    assert result.remedy.startswith(f"{MAYBE_INTENDED} add a rule for only this client and port")


def test_a_policy_that_is_also_for_other_pods_is_left_alone() -> None:
    expected = {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": "allow-client-to-web-1-80-tcp-ingress", "namespace": "default"},
        "spec": {**pods(app="web"), "policyTypes": ["Ingress"], "ingress": [FROM_CLIENT]},
    }
    with_app = {"matchExpressions": [{"key": "app", "operator": "Exists"}]}
    assert created(why(dropped(), cluster(policy(podSelector=with_app)))) == expected
    # An empty selector is also for the pods that do not exist yet.
    alone = cluster_with(client_pod(namespace="shop"), web_pod(), policy(app=""), **WEAVE)
    metadata = created(why(dropped(), alone))["metadata"]
    assert metadata["name"] == "allow-shop-client-to-web-1-80-tcp-ingress"


def test_the_name_of_a_new_policy_is_shortened() -> None:
    evidence = cluster(policy(app=""), client=pod("c" * 250, ip=POD_CLIENT.ip))
    assert (
        created(why(dropped(), evidence))["metadata"]["name"] == f"allow-{'c' * 194}-80-tcp-ingress"
    )


def test_replicas_are_selected_by_their_stable_labels() -> None:
    client = client_pod(labels={"app": "client", "pod-template-hash": "1"})
    replica = pod("replica", labels={"app": "client", "pod-template-hash": "2"})
    result = why(dropped(), cluster(policy(), replica, client=client))
    assert result.remedy == ADMIT + guard_patch("/spec/ingress", [FROM_CLIENT])


def test_no_command_admits_more_than_the_client_and_its_port() -> None:
    lookalike = pod("lookalike", labels={"app": "client", "role": "admin"})
    unlabelled = client_pod(labels={})
    assert why(dropped(), cluster(policy(), lookalike)).remedy == NO_COMMAND
    assert why(dropped(), cluster(policy(), client=unlabelled)).remedy == NO_COMMAND
    assert (
        why(dropped("egress"), cluster(policy(app="", egress=[]), client=unlabelled)).remedy
        == NO_COMMAND
    )
    assert why(dropped(to=(WEB_IP, 0), protocol="icmp"), cluster(policy())).remedy == NO_COMMAND
    node = POD_CLIENT._replace(ip=NODE_0_IP, pod="")
    assert why(dropped(source=NODE_0_IP), cluster(policy()), node).remedy == NO_COMMAND


def test_an_address_that_is_not_a_pods_is_admitted_by_an_ip_block() -> None:
    result = why(dropped(source=OUTSIDE_CLIENT.ip), cluster(policy()), OUTSIDE_CLIENT)
    from_laptop = {"from": [block(f"{OUTSIDE_CLIENT.ip}/32")], "ports": TCP_80}
    assert result.remedy == ADMIT + guard_patch("/spec/ingress", [from_laptop])
    # Even if a Service with a selector leads there, as for a pod on the host network.
    exchange = dropped("egress", to=(NODE_1_IP, 80), sent_to=(CLUSTER_IP, 80))
    result = why(exchange, cluster(policy(app="client", egress=[]), service("web")))
    to_node = {"to": [block(f"{NODE_1_IP}/32")], "ports": TCP_80}
    assert result.remedy == ADMIT + guard_patch("/spec/egress", [to_node])


def test_all_pods_of_a_service_are_admitted_unless_that_could_isolate_different_ones() -> None:
    stable, canary = ({"app": "web", "track": track} for track in ("stable", "canary"))

    def spec(direction: str, other_labels: dict[str, str], **isolated: Any) -> Any:
        objects = (
            client_pod(),
            web_pod(1, labels=stable),
            web_pod(2, labels=other_labels),
            service("web"),
        )
        guard = policy(app="", **{direction: []}, **isolated)
        evidence = cluster_with(*objects, guard, **WEAVE)
        return created(why(dropped(direction, sent_to=(CLUSTER_IP, 80)), evidence))["spec"]

    assert spec("ingress", stable)["podSelector"] == {"matchLabels": {"app": "web"}}
    assert spec("ingress", canary)["podSelector"] == {"matchLabels": {"app": "web"}}
    not_canary = {"matchExpressions": [{"key": "track", "operator": "NotIn", "values": ["canary"]}]}
    assert spec("ingress", canary, podSelector=not_canary)["podSelector"] == {"matchLabels": stable}
    assert spec("egress", canary) == {
        **pods(app="client"),
        "policyTypes": ["Egress"],
        "egress": [TO_WEB],
    }


def test_a_client_that_uses_a_name_is_also_admitted_to_dns_if_its_policies_deny_that() -> None:
    def remedy(*rules: Fields, host: str = "web", **fields: Any) -> str:
        evidence = cluster(policy(app="client", egress=[*rules]), **fields)
        return why(dropped("egress"), evidence, host=host).remedy.removeprefix(ADMIT)

    add_web, add_dns = (guard_patch("/spec/egress/-", new) for new in (TO_WEB, TO_DNS))
    other_port = {"ports": [{"port": 1}]}
    assert remedy() == guard_patch("/spec/egress", [TO_WEB, TO_DNS])
    assert remedy(other_port) == f"{add_web} && {add_dns}"
    assert remedy({"ports": [{"port": 53, "protocol": "UDP"}]}) == add_web
    assert (
        remedy(other_port, host=WEB_IP)
        == remedy(other_port, dns={})
        == remedy(other_port, dns_pods=[])
        == add_web
    )
    closed_dns = policy("closed", "", namespace="kube-system")
    result = why(dropped(), cluster(policy(), closed_dns), host="web")
    assert result.remedy == ADMIT + guard_patch("/spec/ingress", [FROM_CLIENT])


def test_a_dropped_query_is_a_separate_kind_of_finding() -> None:
    assert why(dropped("egress", **QUERY), cluster(policy(app="client", egress=[]))) == finding(
        "policy-dns",
        "NetworkPolicy/guard",
        "NetworkPolicy guard drops the DNS queries of client to UDP port 53: it isolates client "
        "and allows no egress",
        ADMIT + guard_patch("/spec/egress", [TO_DNS]),
        Depth.CONFIGURATION,
    )


def need(exchange: Exchange, evidence: Evidence, client: Client = POD_CLIENT) -> str:
    """Return what the remedy says that a flow is needed for; only other flows may be intended."""
    remedy = why(exchange, evidence, client).remedy
    may_be_intended = remedy.startswith(MAYBE_INTENDED)
    assert is_intended(attempt(exchange, client=client), evidence) is may_be_intended
    return "" if may_be_intended else remedy.partition(", so")[0]


def test_a_pod_needs_dns_if_it_uses_it_and_may_connect_by_name() -> None:
    def needed(*peers: Fields, dns_policy: str = "ClusterFirst", **packet: Any) -> str:
        guard = policy(app="client", egress=[{"to": [*peers], "ports": TCP_80}])
        client = client_pod(spec={"dnsPolicy": dns_policy})
        impostor = dns_pod(2, namespace="default")
        other = dns_pod(3, labels={"k8s-app": "other"})
        return need(
            dropped("egress", **QUERY | packet), cluster(guard, impostor, other, client=client)
        )

    web = pods(app="web")
    needs_dns = "Pod client needs DNS to find the servers to which it may connect"
    assert (
        needed(block("192.0.2.0/24"), web)
        == needed(web, dns_policy="ClusterFirstWithHostNet")
        == needs_dns
    )
    assert needed() == needed({"namespaceSelector": {}}) == needed(block("0.0.0.0/0")) == needs_dns
    assert needed(block("192.0.2.0/24")) == ""
    assert needed(web, dns_policy="None") == needed(web, protocol="tcp") == ""
    for destination in [(DNS_POD_IP, 9153), ("10.244.1.52", 53), ("10.244.1.53", 53)]:
        assert needed(web, to=destination) == ""


def test_all_pods_need_cluster_dns_and_are_all_admitted_if_its_policies_treat_them_alike() -> None:
    def admitted(*rules: Fields, **packet: Any) -> Any:
        evidence = cluster(policy(app="", namespace="kube-system", ingress=[*rules]))
        (new_rule,) = created(why(dropped(**QUERY | packet), evidence))["spec"]["ingress"]
        return new_rule

    closed = cluster(policy(app="", namespace="kube-system"))
    assert need(dropped(**QUERY), closed) == "All pods need cluster DNS"
    assert need(dropped(source=OUTSIDE_CLIENT.ip, **QUERY), closed, OUTSIDE_CLIENT) == ""
    assert admitted() == admitted({"ports": BOTH_53[1:]}) == {"ports": BOTH_53}
    only_web = [{"namespaceSelector": {}, **pods(app="web")}]
    for ports in (BOTH_53[:1], BOTH_53[1:]):
        assert "from" in admitted({"from": only_web, "ports": ports})
    assert "from" in admitted(to=(DNS_POD_IP, 9153))


def test_a_proxy_needs_its_backends_and_with_cluster_dns_the_api_server() -> None:
    api_endpoints = [{"addresses": ["172.18.0.200"]}, {"addresses": [API_SERVER_IP]}]
    api = (
        service("kubernetes", ip="10.96.0.1", selector=None),
        endpoint_slice("kubernetes", api_endpoints, port=6443),
    )
    objects = [controller_pod(), ingress(), service("web"), slice_of(web_pod())]
    objects += [policy(app="", namespace=name, egress=[]) for name in ("default", "kube-system")]

    def needed(client: Client, to: tuple[str, int], *more: Fields) -> str:
        return need(dropped("egress", source=client.ip, to=to), cluster(*objects, *more), client)

    api_server, dns = (API_SERVER_IP, 6443), POD_CLIENT._replace(ip=DNS_POD_IP)
    assert needed(PROXY, (WEB_IP, 80)) == "An Ingress sends its requests to Service web"
    assert needed(PROXY, api_server, *api) == "Pod proxy needs the API server"
    assert needed(dns, api_server, *api) == "Pod kube-system/coredns-1 needs the API server"
    assert needed(PROXY, (WEB_IP, 81), *api) == needed(PROXY, (API_SERVER_IP, 22), *api) == ""
    assert needed(PROXY, api_server) == needed(POD_CLIENT, api_server, *api) == ""
    assert needed(POD_CLIENT, (WEB_IP, 80)) == ""


def test_a_proxy_is_admitted_to_all_pods_of_its_backend() -> None:
    server = web_pod(labels={"app": "web", "track": "stable"})
    objects = controller_pod(), server, ingress(), service("web"), slice_of(server)
    evidence = cluster_with(*objects, policy(app="", egress=[]), **WEAVE)
    result = why(dropped("egress", source=PROXY.ip), evidence, PROXY)
    assert created(result)["spec"]["egress"] == [TO_WEB]


def test_an_attempt_is_intended_only_if_policies_deny_each_of_its_failures() -> None:
    evidence, success = cluster(policy()), probe(result="ok")
    assert is_intended(attempt(success, dropped()), evidence) is True
    assert is_intended(attempt(success), evidence) is False
    assert is_intended(attempt(dropped(), probe()), evidence) is False
    assert is_intended(attempt(dropped()), cluster()) is False


def test_a_rule_for_the_services_port_misses_the_target_port() -> None:
    web = service("web", target_port=8080)
    exchange = dropped(to=(WEB_IP, 8080), sent_to=(CLUSTER_IP, 80))
    evidence = cluster(web, policy(ingress=[FROM_CLIENT]))
    assert why(exchange, evidence) == finding(
        "policy-service-port",
        "NetworkPolicy/guard",
        "NetworkPolicy guard allows port 80, but policies see the pod's port, not the Service's: "
        "the packet reaches web-1 on port 8080",
        ADMIT
        + guard_patch(
            "/spec/ingress/-", FROM_CLIENT | {"ports": [{"protocol": "TCP", "port": 8080}]}
        ),
        Depth.CONFIGURATION,
    )
    assert is_intended(attempt(exchange), evidence) is False
    assert why(exchange, cluster(web, policy())).kind == "policy-isolation"


def test_an_explicit_deny_is_not_blamed_on_nat() -> None:
    def on_port(action: str, number: int) -> Fields:
        return {"action": action, "protocol": "TCP", "destination": {"ports": [number]}}

    def kind(*rules: Fields) -> str:
        exchange = dropped(to=(WEB_IP, 8080), sent_to=(CLUSTER_IP, 80), network="calico")
        return why(exchange, cluster(calico_policy("guard", *rules), **CALICO)).kind

    assert kind(on_port("Allow", 80)) == "policy-service-port"
    assert kind(on_port("Allow", 80), on_port("Deny", 8080)) == "policy-deny"
    assert kind(on_port("Deny", 80)) == "policy-isolation"


def test_an_egress_rule_for_the_services_address_misses_its_pods() -> None:
    guard = policy(app="client", egress=[{"to": [block("10.96.0.0/16")]}])
    assert why(dropped("egress", sent_to=(CLUSTER_IP, 80)), cluster(guard)) == finding(
        "policy-service-address",
        "NetworkPolicy/guard",
        f"NetworkPolicy guard allows the Service address {CLUSTER_IP}, but it is rewritten to "
        f"{WEB_IP} (web-1) before policies see the packet",
        ADMIT + guard_patch("/spec/egress/-", TO_WEB),
        Depth.CONFIGURATION,
    )
    assert (
        why(dropped("egress", sent_to=("192.0.2.1", 80)), cluster(guard)).kind == "policy-mismatch"
    )


def test_only_an_egress_rule_can_mean_the_services_address() -> None:
    guard = policy(ingress=[{"from": [block("10.96.0.0/16")]}])
    assert why(dropped(sent_to=(CLUSTER_IP, 80)), cluster(guard)).kind == "policy-mismatch"


def test_a_namespace_that_denies_all_egress_does_not_open_dns_for_all_destinations() -> None:
    evidence = cluster(
        policy(app="", egress=[]), policy(app="", namespace="kube-system", egress=[])
    )
    assert created(why(dropped("egress", **QUERY), evidence))["spec"]["egress"] == [TO_DNS]


def masqueraded(
    *steps: Fields,
    client: Client = POD_CLIENT,
    sent_to: tuple[str, int] = (CLUSTER_IP, 80),
    **spec: str,
) -> Finding:
    """Explain the drop of an allowed client's packet that arrives with node-0's address."""
    web = service(
        "web", ports=[port(80, nodePort=30080)], **{"externalTrafficPolicy": "Cluster"} | spec
    )
    guard = policy(ingress=[{"from": [pods(app="client"), block(f"{OUTSIDE_CLIENT.ip}/32")]}])
    return why(
        dropped("ingress", *steps, source=NODE_0_IP, sent_to=sent_to), cluster(web, guard), client
    )


@pytest.mark.parametrize(
    ("owner", "prefix"), [("kube-proxy", "kube-proxy's "), ("daemon", "weave's "), ("user", "")]
)
def test_masquerading_is_blamed_on_the_last_rule_before_the_source_changed(
    owner: str, prefix: str
) -> None:
    steps = [
        step("rule", rule=rule(text="-j EARLIER")),
        step("rule", rule=rule(owner, "-j MASQUERADE", table="nat", chain="POSTROUTING")),
        step("conntrack"),
        step("snat", header=header(NODE_0_IP, WEB_IP), rule=rule(text="-j LATER")),
        step("rule", rule=rule(text="-j RETRANSMITTED")),
    ]
    assert masqueraded(*steps) == finding(
        "policy-masquerade",
        "NetworkPolicy/guard",
        f"NetworkPolicy guard allows client ({POD_CLIENT.ip}), but node-0 replaced the source with "
        f"its own address {NODE_0_IP} ({prefix}nat POSTROUTING rule 1: -j MASQUERADE)",
        f"Connect from a pod, or to the pod's own address; {SHOW}",
        Depth.CONFIGURATION,
    )


def test_masquerading_at_a_node_port_is_ended_by_the_traffic_policy_local() -> None:
    cause = (
        f"NetworkPolicy guard allows laptop ({OUTSIDE_CLIENT.ip}), but node-0 sends from its "
        f"address {NODE_0_IP} on the route to {WEB_IP}"
    )
    result = masqueraded(client=OUTSIDE_CLIENT, sent_to=(NODE_0_IP, 30080))
    assert result.cause == f"{cause}, as Service web has externalTrafficPolicy Cluster"
    assert result.remedy == (
        "Keep the source with externalTrafficPolicy Local, and connect to a node that has a pod: "
        + patch_command("service/web", "/spec/externalTrafficPolicy", "Local")
    )
    assert (
        masqueraded(
            client=OUTSIDE_CLIENT, sent_to=(NODE_0_IP, 30080), externalTrafficPolicy="Local"
        ).cause
        == cause
    )
    assert masqueraded(client=OUTSIDE_CLIENT, sent_to=(WEB_IP, 80)).cause == cause
    assert masqueraded(client=POD_CLIENT._replace(ip="192.0.2.1")).kind == "policy-mismatch"


def test_a_policy_that_has_forgotten_dns_gets_the_rule_for_all_of_its_pods() -> None:
    result = why(dropped("egress", **QUERY), cluster(policy(app="", egress=[TO_WEB])))
    assert result.remedy.endswith(guard_patch("/spec/egress/-", TO_DNS))


def test_the_remedy_admits_the_lookup_and_the_connection_at_both_of_their_ends() -> None:
    closed_dns = policy("closed", "", namespace="kube-system")
    evidence = cluster(policy(app="", ingress=[], egress=[]), closed_dns)
    result = explain_drop(
        attempt(dropped("egress"), host="web", follows_lost_lookup=True), evidence
    )
    assert result is not None
    assert "and the queries to cluster DNS that policies block too: " in result.remedy
    words = shlex.split(result.remedy)
    specs = [json.loads(word)["spec"] for word in words if word.startswith("{")]
    assert [(spec.get("egress"), spec.get("ingress")) for spec in specs] == [
        ([TO_WEB, TO_DNS], None),
        (None, [FROM_CLIENT]),
        (None, [{"ports": BOTH_53}]),
    ]
