"""``podwire.reach`` on small inputs: connections, findings, diffs, outages and expectations."""

from __future__ import annotations

from typing import Any

import pytest

import podwire
from tests.support.reach.manifests import DNS, apps, deployment, node, obj, policy, service

WEB, API, DB = (f"shop/deployment/{each}" for each in ("web", "api", "db"))
SHOP = [
    deployment("web"),
    deployment("api", {"name": "http", "containerPort": 8080}),
    deployment("db", 5432, replicas=2),
    service("api", 80, "http"),
    service("db", 5432),
    policy("deny", "", ingress=[], egress=[DNS, {"to": [{"podSelector": {}}]}]),
    policy("api", "api", ingress=[{"from": apps("web"), "ports": [{"port": "http"}]}]),
    policy("db", "db", ingress=[{"from": apps("api", "db"), "ports": [{"port": 5432}]}]),
]


def lines(connections: tuple[podwire.Connection, ...]) -> list[str]:
    return [str(e) for e in connections if "kube-dns" not in e.target and not e.has_stand_in]


def flow(source: str, target: str, expect: str, **fields: str) -> dict[str, str]:
    return {"namespace": "shop", "from": source, "to": target, "expect": expect, **fields}


def test_a_report_has_each_open_connection_and_answers_for_single_ports() -> None:
    report = podwire.reach(*SHOP)

    assert lines(report.connections) == [
        f"{API} -> {DB}: TCP 5432",
        f"{API} -> shop/service/db: TCP 5432",
        f"{DB} -> {DB}: TCP 5432",
        f"{WEB} -> {API}: TCP 8080",
        f"{WEB} -> shop/service/api: TCP 80",
    ]
    assert {(e.verdict, e.depends_on_plugin) for e in report.connections} == {("open", False)}
    assert (report.findings, report.exit_code) == ((), 0)
    assert report.verdict(WEB, API, 8080) == "open"
    assert report.verdict(WEB, API, 8080, "udp") == "blocked"
    assert report.verdict("198.51.100.7", API, 8080) == "blocked"
    with pytest.raises(podwire.UsageError, match=f"did you mean '{WEB}'"):
        report.verdict("shop/deployment/wep", API, 8080)


def test_a_diff_names_the_cause_of_each_closed_connection() -> None:
    changes = [
        policy("api", "api", ingress=[{"from": apps("web"), "ports": [{"port": 80}]}]),
        policy("mail", "web", egress=[{"to": [{"ipBlock": {"cidr": "198.51.100.0/24"}}]}]),
    ]

    report = podwire.reach(*SHOP, *changes, base=SHOP)

    assert lines(report.opened) == [
        f"{WEB} -> outside 198.51.100.0/24: all ports",
        f"{WEB} -> {API}: TCP 80",
    ]
    assert lines(report.closed) == [
        f"{WEB} -> {API}: TCP 8080",
        f"{WEB} -> shop/service/api: TCP 80",
    ]
    assert f"allows ingress to {API} only" in report.closed[0].cause
    assert "policies see the pod's port" in report.closed[1].cause
    assert [each.summary for each in report.findings] == [
        "nobody can reach shop/service/api on TCP 80"
    ]
    assert report.exit_code == 1


def test_the_faults_of_charts_are_found_without_expectations() -> None:
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"}
    accounts = [{"kind": "ServiceAccount", "name": each} for each in ("operator", "healthy")]
    hooks = [
        {
            "name": f"{name}.shop.example",
            "clientConfig": {"service": {"namespace": "shop", "name": name}},
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        }
        for name in ("hook", "healthy")
    ]
    report = podwire.reach(
        obj(
            "rbac.authorization.k8s.io/v1",
            "RoleBinding",
            "a",
            "shop",
            roleRef=role,
            subjects=accounts,
        ),
        obj(
            "admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", "a", webhooks=hooks
        ),
        deployment("operator", serviceAccountName="operator"),
        policy("operator", "operator", egress=[DNS, {"ports": [{"port": 80}]}]),
        deployment("hook", 9443),
        service("hook", 443, 9443),
        policy("hook", "hook", ingress=[{"from": [{"namespaceSelector": {}}]}]),
        deployment("panel", {"name": "https", "containerPort": 8443}),
        service("panel", 443, 8443),
        policy("panel", "panel", ingress=[{"ports": [{"port": "http"}]}]),
        deployment("silent"),
        policy("silent", "silent", egress=[{"to": apps("healthy")}]),
        deployment("healthy", 9443, serviceAccountName="healthy"),
        service("healthy", 443, 9443),
        policy("healthy", "healthy", egress=[DNS, {"ports": [{"port": 6443}]}]),
    )

    causes = {(each.kind, each.subject): each.cause for each in report.findings}
    assert "6443" in causes.pop(("api-server", "shop/deployment/operator"))
    assert "shop/hook" in causes.pop(("webhook", "shop/service/hook"))
    assert "http" in causes.pop(("service", "shop/service/panel"))
    assert "drops the DNS queries" in causes.pop(("dns", "shop/deployment/silent"))
    assert causes == {}
    assert report.verdict("shop/deployment/silent", "shop/service/healthy", 443) == "by-address"


def test_expectations_are_traced_from_pods_and_from_the_outside() -> None:
    office = {"ipBlock": {"cidr": "198.51.100.0/24"}}
    flows = [
        flow("deployment/web", "api:80", "open"),
        flow(WEB, "shop/service/db:5432", "blocked"),
        flow("deployment/web", "api:80", "open", protocol="udp"),
        flow("198.51.100.9", "10.9.0.1:30080", "open"),
        flow("198.51.101.9", "10.9.0.1:30080", "blocked"),
        flow("198.51.100.9", "10.9.0.2:30080", "open"),
        # Nothing listens there, but the policies allow it.
        flow("198.51.100.9", "deployment/edge:22", "blocked"),
        flow("deployment/edge", "203.0.113.5:443", "open"),
    ]
    edge = [
        deployment("edge", 8080, nodeName="one"),
        service("edge", {"port": 80, "targetPort": 8080, "nodePort": 30080}, type="NodePort"),
        policy("edge", "edge", ingress=[{"from": [office]}], egress=[{}]),
    ]

    report = podwire.reach(
        *SHOP, *edge, node("one", "10.9.0.1"), node("two", "10.9.0.2"), expect=flows
    )

    assert [each.ok for each in report.flows] == [True, True, False, True, True, False, False, True]
    assert "externalTrafficPolicy" in report.flows[5].cause
    assert report.flows[5].depends_on_plugin
    assert report.verdict("198.51.100.9", "shop/service/edge", 30080) == "partial"
    assert report.exit_code == 1


def test_a_name_that_matches_nothing_cannot_pass_as_blocked() -> None:
    with pytest.raises(podwire.UsageError, match=r"flow 1: to: 'bd' is not"):
        podwire.reach(deployment("web"), expect=[flow("deployment/web", "bd:5432", "blocked")])


def test_names_that_lead_out_of_the_cluster_are_unknown_and_load_balancers_are_entered() -> None:
    alias = obj(
        "v1", "Service", "pay", "shop", spec={"type": "ExternalName", "externalName": "pay.example"}
    )
    flows = [
        flow("deployment/web", "pay:443", "blocked"),
        flow("deployment/web", "api.pay.example:443", "blocked"),
        flow("203.0.113.5", "api:80", "blocked"),
    ]
    exposed = service("api", 80, 8080, type="LoadBalancer")
    misspelled = service("web", 80, "htp")

    report = podwire.reach(
        deployment("web"), deployment("api"), alias, exposed, misspelled, expect=flows
    )

    assert [each.verdict for each in report.flows] == ["unknown", "unknown", "open"]
    assert ["htp" in each.cause for each in report.findings] == [True]


def test_an_external_name_that_is_an_address_is_blocked() -> None:
    spec = {"type": "ExternalName", "externalName": "192.0.2.7"}
    alias = obj("v1", "Service", "db", "shop", spec=spec)

    report = podwire.reach(
        deployment("web"), alias, expect=[flow("deployment/web", "db:80", "open")]
    )

    (found,) = report.flows
    assert found.verdict == "blocked"
    assert "not an IP address" in found.cause


def test_results_that_kubernetes_leaves_open_are_marked() -> None:
    everywhere = [{"to": [{"ipBlock": {"cidr": "0.0.0.0/0"}}]}]
    report = podwire.reach(
        *(node(name, f"10.9.0.{n}") for n, name in enumerate(("one", "two"), 1)),
        *(deployment(name, 80, nodeName="one") for name in ("web", "api", "db")),
        deployment("near", 9100, nodeName="one", hostNetwork=True),
        deployment("far", 9100, nodeName="two", hostNetwork=True),
        policy("web", "web", egress=everywhere),
        policy("db", "db", ingress=[{"from": apps("near", "far")}]),
    )

    marks = {(each.source, each.target): each.depends_on_plugin for each in report.connections}
    assert (marks[WEB, API], marks[WEB, "outside"], marks[API, WEB]) == (True, False, False)
    assert marks["shop/deployment/near", DB]
    assert report.verdict("shop/deployment/far", DB, 80) == "blocked"
    assert f"{API} -> shop/deployment/far: TCP 9100" in lines(report.connections)


def test_an_outage_closes_only_what_cannot_move() -> None:
    zone: Any = {"topology.kubernetes.io/zone": "b"}
    preferred = {
        "weight": 100,
        "preference": {
            "matchExpressions": [
                {"key": key, "operator": "In", "values": [value]} for key, value in zone.items()
            ]
        },
    }
    affinity = {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [preferred]}}
    report = podwire.reach(
        *SHOP,
        node("one", "10.9.0.1", "a"),
        node("two", "10.9.0.2", "b"),
        deployment("web", affinity=affinity),
        deployment("db", 5432, nodeSelector=zone),
        without="zone=b",
    )

    assert lines(report.closed) == [
        f"{API} -> {DB}: TCP 5432",
        f"{API} -> shop/service/db: TCP 5432",
    ]
    assert f"{DB} has no running pod" in report.closed[0].cause
    assert report.opened == ()
    assert report.verdict(WEB, "shop/service/api", 80) == "open"


def test_an_outage_of_the_only_control_plane_replaces_nothing() -> None:
    master = node("one", "10.9.0.1", "a")
    master["metadata"]["labels"]["node-role.kubernetes.io/control-plane"] = ""
    flows = [flow("deployment/web", "10.96.0.1:443", "open")]

    report = podwire.reach(
        *(master, node("two", "10.9.0.2", "b"), service("api", 80)),
        deployment("web", nodeName="two"),
        deployment("api", 80, replicas=2),
        without="zone=a",
        expect=flows,
    )

    closed = {each.target: each for each in report.closed if each.source == WEB}
    assert closed["default/service/kubernetes"].cause == "the API server's node one is down"
    assert closed["shop/service/api"].verdict == "partial"
    assert f"not all pods of {API} can run" in [each.summary for each in report.findings]
    assert [each.verdict for each in report.flows] == ["blocked"]


def test_the_scheduler_does_not_decide_who_reaches_a_local_service() -> None:
    clients = [deployment(f"client-{each}") for each in range(3)]
    local = service("api", 80, internalTrafficPolicy="Local")

    report = podwire.reach(*clients, deployment("api", 80), local)

    verdicts = [each.verdict for each in report.connections if each.target == "shop/service/api"]
    # The three clients, and the stand-in for any other pod.
    assert verdicts == ["partial"] * 4


async def test_it_can_be_called_from_an_async_test() -> None:
    assert podwire.reach(deployment("web"), deployment("api")).verdict(WEB, API, 1) == "open"
