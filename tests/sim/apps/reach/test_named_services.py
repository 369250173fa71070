"""Findings about the Services that workloads and routes name."""

from __future__ import annotations

from typing import Any

import podwire
from tests.support.reach.manifests import DNS, Object, apps, deployment, obj, policy, service


def using(name: str, *, shares: bool = False, namespace: str = "shop", **variables: str) -> Object:
    workload = deployment(name, namespace=namespace)
    container = workload["spec"]["template"]["spec"]["containers"][0]
    container["env"] = [{"name": key, "value": value} for key, value in variables.items()]
    container["envFrom"] = [{"configMapRef": {"name": "common"}}] if shares else []
    return workload


def ingress(name: str, backend: str, /, **port: Any) -> Object:
    spec = {"defaultBackend": {"service": {"name": backend, "port": port}}}
    return obj("networking.k8s.io/v1", "Ingress", name, "shop", spec=spec)


def causes(report: podwire.Reachability, kind: str) -> dict[str, str]:
    return {each.summary: each.cause for each in report.findings if each.kind == kind}


SHOP = [
    deployment("api", 8080),
    deployment("db", 5432),
    service("api", {"name": "http", "port": 80, "targetPort": 8080}),
    service("db", 5432),
    policy("db", "db", ingress=[{"from": apps("web"), "ports": [{"port": 5432}]}]),
]


def on_node(node: str, workload: Object) -> Object:
    workload["spec"]["template"]["spec"]["nodeName"] = node
    return workload


def test_named_services_must_be_reachable() -> None:
    urls = "http://agnet https://kubernetes.default.svc https://example.com"
    common = {"DB": "db:5432", "ADMIN_URL": "http://api:81"}
    report = podwire.reach(
        *SHOP,
        service("direct", 80, 8080, clusterIP="None", selector={"app": "api"}),
        service("operated", 9090),
        policy("operated", "operated", ingress=[]),
        obj("v1", "ConfigMap", "common", "shop", data=common),
        using("web", shares=True, API="http://api", POD="direct:8080"),
        using("cron", shares=True, PEER_ADDR="direct:80", METRICS="operated:9090"),
        using("job", DB_URL="postgres://user:hunter2@db:5432/shop", IMAGE="db:16"),
        ingress("good", "api", name="http"),
        ingress("port", "api", name="web"),
        ingress("closed", "db", number=5432),
        ingress("typo", "apii", number=80),
        ingress("absent", "other", number=80),
        on_node("node-0", deployment("agent", 80)),
        service("agent", 80, internalTrafficPolicy="Local"),
        on_node("node-1", using("far", AGENT="agent:80", URLS=urls)),
        strict=True,
    )

    found = causes(report, "dependency")
    blocked = found.pop("shop/deployment/job cannot reach shop/service/db:5432")
    assert "NetworkPolicy shop/db" in blocked
    assert "container main (<object 12>:1) names it in variable DB_URL" in blocked
    assert "headless" in found.pop("shop/deployment/cron cannot reach shop/service/direct:80")
    operated = found.pop("shop/deployment/cron cannot reach shop/service/operated:9090")
    assert "NetworkPolicy shop/operated" in operated
    local = found.pop("shop/deployment/far cannot reach shop/service/agent:80")
    assert "Local, and node-1 has none of its endpoints; they are on node-0;" in local
    shared = found.pop("none of the workloads that share the address shop/service/api:81 reach it")
    assert "has no port 81/TCP; its ports: 80/TCP" in shared
    assert "key ADMIN_URL of ConfigMap common" in shared
    assert not found
    assert "hunter2" not in str(report.to_json())

    found = causes(report, "route")
    assert "http at 80/TCP" in found.pop("Ingress shop/port cannot reach shop/service/api:web")
    closed = found.pop("Ingress shop/closed cannot reach shop/service/db:5432")
    assert "NetworkPolicy shop/db" in closed
    assert "spec.defaultBackend" in closed
    assert "there is api" in found.pop("Ingress shop/typo cannot reach shop/service/apii:80")
    assert not found

    remarks = "\n".join(report.remarks)
    assert "shop/deployment/cron cannot reach shop/service/db:5432" in remarks
    assert "Ingress shop/absent sends to shop/service/other:80" in remarks
    assert "apii" not in remarks
    (unknown,) = (each for each in report.remarks if "matches no Service" in each)
    assert "no Service agnet in namespace shop; there is agent" in unknown
    assert not report.guesses


def test_a_diff_marks_only_the_new_faults_and_uses_the_controller_of_the_input() -> None:
    label = {"gateway.networking.k8s.io/gateway-name": "edge"}
    spec = {
        "parentRefs": [{"name": "edge"}],
        "rules": [{"backendRefs": [{"name": "api", "namespace": "shop", "port": 80}]}],
    }
    base = [
        *SHOP,
        using("job", DB="db:5432", API="http://api"),
        deployment("edge", namespace="edge", labels=label),
        obj("gateway.networking.k8s.io/v1", "HTTPRoute", "api", "edge", spec=spec),
    ]
    others = {"namespaceSelector": {"matchLabels": {"team": "other"}}}

    report = podwire.reach(*base, policy("api", "api", ingress=[{"from": [others]}]), base=base)

    named = [each for each in report.findings if each.kind in ("dependency", "route")]
    assert {each.summary: each.is_new for each in named} == {
        "shop/deployment/job cannot reach shop/service/db:5432": False,
        "shop/deployment/job cannot reach shop/service/api:80": True,
        "HTTPRoute edge/api cannot reach shop/service/api:80": True,
    }
    assert "its controller is edge/deployment/edge" in named[-1].cause


def test_a_block_that_rests_on_an_assumption_is_a_remark() -> None:
    by_label = {"namespaceSelector": {"matchLabels": {"name": "shop"}}}
    by_range = {"ipBlock": {"cidr": "10.42.0.0/16"}}
    idle = using("idle", DB="db:5432")
    idle["spec"]["replicas"] = 0

    report = podwire.reach(
        *SHOP,
        idle,
        using("portless", DB_URL="http://db/"),
        using("either", URLS="http://api:80 https://api:8443"),
        using("relay", DB="db:5432"),
        policy("relay", "relay", egress=[{"to": apps("api")}, DNS]),
        # It may be the controller of the Ingress.
        *(deployment("web", 80), service("web", 80, type="LoadBalancer")),
        ingress("db", "db", number=5432),
        *(deployment("ring", 70), service("ring", 70)),
        policy("ring", "ring", ingress=[{"from": apps("ring")}]),
        *(deployment("unused", 70, namespace="ops"), service("unused", 70, namespace="ops")),
        policy("deny", "", "ops", ingress=[]),
        using("labeled", API="api:80"),
        policy("labeled", "labeled", egress=[{"to": [by_label]}, DNS]),
        using("ranged", namespace="ops", API="api.shop:80"),
        policy("ranged", "ranged", "ops", egress=[{"to": [by_range]}, DNS]),
    )

    assert not report.findings
    remarks = {each.partition(" cannot reach")[0]: each for each in report.remarks}
    assert "has no replicas" in remarks["shop/deployment/idle"]
    assert "labels of the namespace shop" in remarks["shop/deployment/labeled"]
    assert "an ipBlock may have the real ones" in remarks["ops/deployment/ranged"]
    assert "the URL has no port" in remarks["shop/deployment/portless"]
    assert "with another scheme" in remarks["shop/deployment/either"]
    assert "both ends list other peers" in remarks["shop/deployment/relay"]
    assert "admit shop/deployment/web, which is exposed" in str(report)
    assert "ring on TCP 70: the policies admit only the Service's own pods" in str(report)
    assert "closes the ports of unused features" in str(report)
    assert [(each["kind"], each["subject"]) for each in report.to_json()["guesses"]] == [
        ("service", "ops/service/unused"),
        ("dependency", "shop/deployment/either"),
        ("dependency", "shop/deployment/portless"),
        ("dependency", "shop/deployment/relay"),
        ("route", "shop/service/db"),
    ]


def application(*, is_broken: bool) -> list[Object]:
    """Return Services with a client, before or after one breaking edit for each."""

    def edited(before: Any, after: Any) -> Any:
        return after if is_broken else before

    database = deployment("db", 80) | {"kind": "StatefulSet"}
    database["spec"]["serviceName"] = edited("db", "other")
    hosts = ("selector", "label", "target", "container", "renamed", "joined", "db-0.db")
    alias = {"type": "ExternalName", "externalName": "renamed.shop.svc.cluster.local"}
    return [
        using("client", **{f"URL{index}": f"http://{host}" for index, host in enumerate(hosts)}),
        using("full", USER="renamed", PEER="renamed.shop.svc", OTHER="target.shop.svc"),
        using("short", PEER="renamed"),
        deployment("selector", 80),
        service("selector", 80, selector={"app": edited("selector", "other")}),
        deployment("label", 80, labels={edited("tier", "layer"): "a"}),
        service("label", 80, selector={"tier": "a"}),
        *(deployment("target", 80), service("target", 80, edited(80, 90))),
        *(deployment("container", edited(80, 90)), service("container", 80)),
        *(database, service("db", 80, clusterIP="None")),
        deployment("renamed", 80),
        service(edited("renamed", "new"), 80, selector={"app": "renamed"}),
        ingress("renamed", "renamed", number=80),
        obj("v1", "Service", "alias", "shop", spec=alias),
        deployment("joined", 80, labels={"tier": "b"}),
        deployment("worker", labels={"tier": edited("c", "b")}),
        service("joined", 80, selector={"tier": "b"}),
    ]


def test_ordinary_breaking_edits_are_findings() -> None:
    flow = {"namespace": "shop", "from": "deployment/client", "expect": "open"}
    flows = [flow | {"to": f"{name}:80"} for name in ("target", "joined")]

    report = podwire.reach(
        *application(is_broken=True), base=application(is_broken=False), expect=flows
    )

    expected = {
        "nobody can reach service/selector on TCP 80": "no pod matches",
        "nobody can reach service/label on TCP 80": "no pod matches",
        "service/target sends TCP 80 to port 90, which deployment/target": "80/TCP",
        "service/container sends TCP 80 to port 80, which deployment/container": "90/TCP",
        "service/joined sends TCP 80 to port 80, which deployment/worker": "1 of 2 endpoints",
        "deployment/client cannot reach service/db:80": "serviceName, is other",
        "deployment/client cannot reach service/renamed:80": "no Service renamed",
        "deployment/full cannot reach service/renamed": "no Service renamed",
        "Ingress renamed cannot reach service/renamed:80": "no Service renamed",
        "service/alias does not resolve": "no Service renamed",
    }
    found = {
        each.summary.replace("shop/", "").removesuffix(" does not declare"): each
        for each in report.findings
    }
    assert found.keys() == expected.keys()
    for summary, cause in expected.items():
        assert found[summary].is_new
        assert cause in found[summary].cause
    assert "service/renamed:80; shop/deployment/full cannot reach" in str(report)
    mismatch = found["nobody can reach service/label on TCP 80"]
    assert mismatch.cause.endswith("shop/deployment/label has app=label,layer=a")
    [guess] = [each for each in report.remarks if "may not be a host name" in each]
    assert guess.startswith("shop/deployment/short cannot reach shop/service/renamed.")
    assert [each.verdict for each in report.flows] == ["blocked", "partial"]
    joined = {row.source: row.verdict for row in report.closed if row.target.endswith("/joined")}
    assert joined["shop/deployment/client"] == "partial"
    assert "shop/deployment/worker" not in joined


def test_a_mistake_that_the_manifests_show_is_no_guess() -> None:
    closed = ("by-rule", "by-host", "by-name", "by-user", "unused")
    to_namespace = {"to": [{"podSelector": {}}], "ports": [{"port": 70}]}
    report = podwire.reach(
        deployment("web", 80),
        *(
            service(name, 80, selector={"app": "web"})
            for name in ("web", "web-a", "user", "api-v1")
        ),
        *(ingress(name, name, number=80) for name in ("webb", "web-b", "user", "users")),
        *(ingress(name, name, number=80) for name in ("web-svc", "api-v2")),  # only remarks
        *(deployment(name, 70, namespace="ops") for name in closed),
        *(service(name, 70, namespace="ops") for name in closed),
        policy("deny", "", "ops", ingress=[]),
        using("client", namespace="ops", DB_HOST="by-host", PEER="by-name.ops.svc", USER="by-user"),
        policy("client", "client", "ops", egress=[{"to": apps("by-rule")}, to_namespace, DNS]),
    )

    found, guessed = (
        [each.subject.rpartition("/")[2] for each in faults]
        for faults in (report.findings, report.guesses)
    )
    assert found == ["by-host", "by-name", "by-rule", "webb"]
    assert guessed == ["by-user", "unused", "users", "web-b"]
