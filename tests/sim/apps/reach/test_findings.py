"""A finding is a certain fault, and what may be none in the real cluster is a remark."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from tests.support.reach.manifests import DNS, Object, apps, deployment, node, obj, policy, service

if TYPE_CHECKING:
    from pathlib import Path

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
HOSTNAME = "kubernetes.io/hostname"
TO_CONTROL_PLANE = {"to": [{"ipBlock": {"cidr": "192.168.7.1/32"}}], "ports": [{"port": 6443}]}


def client(name: str, *egress: Object, account: str = "", **pod: Any) -> list[Object]:
    """Return a Deployment whose account has a role, and its egress policy."""
    account = account or name
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"}
    fields = {"roleRef": role, "subjects": [{"kind": "ServiceAccount", "name": account}]}
    return [
        obj("rbac.authorization.k8s.io/v1", "RoleBinding", name, "shop", **fields),
        deployment(name, serviceAccountName=account, **pod),
        policy(name, name, egress=list(egress)),
    ]


def converter(name: str, *peers: Object) -> list[Object]:
    """Return a CustomResourceDefinition, and with ``peers`` its webhook, which admits them."""
    webhook = {"clientConfig": {"service": {"namespace": "shop", "name": name}}}
    spec = {"versions": [{}, {}], "conversion": {"strategy": "Webhook", "webhook": webhook}}
    definition = obj("apiextensions.k8s.io/v1", "CustomResourceDefinition", name, spec=spec)
    if not peers:
        return [definition]
    guard = policy(name, name, ingress=[{"from": list(peers)}])
    return [definition, deployment(name, 9443), service(name, 443, 9443), guard]


def spread(name: str, key: str, replicas: int = 3) -> Object:
    constraint = {"maxSkew": 1, "topologyKey": key, "whenUnsatisfiable": "DoNotSchedule"}
    constraint["labelSelector"] = {"matchLabels": {"app": name}}
    return deployment(name, replicas=replicas, topologySpreadConstraints=[constraint])


def subjects(report: podwire.Reachability) -> set[tuple[str, str]]:
    return {(each.kind, each.subject.removeprefix("shop/")) for each in report.findings}


def remark_on(report: podwire.Reachability, name: str) -> str:
    return " ".join(each for each in report.remarks if f"/{name}" in each.partition(". ")[0])


def test_only_certain_faults_of_connections_are_findings() -> None:
    hook = client("hook", DNS)
    hook[1]["metadata"]["annotations"] = {"helm.sh/hook": "pre-install"}
    node_cache = {"to": [{"ipBlock": {"cidr": "169.254.20.10/32"}}]}
    node_cache["ports"] = DNS["ports"]
    cluster_ip = {"to": [{"ipBlock": {"cidr": "10.96.0.1/32"}}], "ports": [{"port": 443}]}

    report = podwire.reach(
        *client("blocked", DNS),
        *client("translated", DNS, cluster_ip),
        *client("tokenless", automountServiceAccountToken=False),
        *client("managed", DNS, {"ports": [{"port": 443}]}),
        *client("addressed", TO_CONTROL_PLANE),
        *client("idle", DNS, replicas=0),
        *hook,
        *client("cached", node_cache, automountServiceAccountToken=False),
        *client("forgetful", {"to": apps("blocked")}, automountServiceAccountToken=False),
        *client("operator", {}, account="shared"),
        *client("cache", DNS, account="shared"),
        *client("one", DNS, account="both"),
        *client("two", DNS, account="both"),
        *converter("closed", *apps("operator")),
        *converter("ranged", {"ipBlock": {"cidr": "172.16.0.0/28"}}),
        *converter("absent"),
        policy("typo", "operatro", ingress=[]),
        policy("misplaced", "operator", "other", ingress=[]),
    )

    assert subjects(report) == {
        ("api-server", "deployment/blocked"),
        ("api-server", "deployment/translated"),
        ("api-server", "serviceaccount/both"),
        ("dns", "deployment/forgetful"),
        ("webhook", "service/closed"),
    }
    assert "no connections at all" in remark_on(report, "tokenless")
    assert "API server" not in remark_on(report, "tokenless")
    assert "port is only assumed" in remark_on(report, "managed")
    assert "address is only assumed" in remark_on(report, "addressed")
    assert "no replicas" in remark_on(report, "idle")
    assert "Helm" in remark_on(report, "hook")
    assert "cluster DNS is only assumed" in remark_on(report, "cached")
    assert "meant for shop/deployment/operator" in remark_on(report, "cache ")
    assert "address is only assumed" in remark_on(report, "ranged")
    assert "not in the input" in remark_on(report, "absent")
    assert "shop/deployment/operator has app=operator" in remark_on(report, "typo")
    assert "operator has such labels in namespace shop" in remark_on(report, "misplaced")


def test_a_known_api_server_leaves_no_doubt(tmp_path: Path) -> None:
    file = tmp_path / "cluster.json"
    file.write_text(json.dumps({"controlPlane": {"ip": "192.168.9.1", "port": 6443}}))

    report = podwire.reach(
        *client("managed", DNS, {"ports": [{"port": 443}]}),
        *client("addressed", DNS, TO_CONTROL_PLANE),
        cluster_file=file,
    )

    assert subjects(report) == {("api-server", f"deployment/{n}") for n in ("managed", "addressed")}
    assert report.remarks == ()


def test_assumed_nodes_cause_no_finding() -> None:
    term = {"labelSelector": {"matchLabels": {"tier": "db"}}, "topologyKey": HOSTNAME}
    apart = {"podAntiAffinity": {REQUIRED: [term]}}
    port = {"containerPort": 80, "hostPort": 80}
    nowhere = {"key": HOSTNAME, "operator": "DoesNotExist"}
    affinity = {
        "nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [{"matchExpressions": [nowhere]}]}}
    }

    report = podwire.reach(
        spread("racked", "example.com/rack"),
        *(deployment(n, labels={"tier": "db"}, replicas=3, affinity=apart) for n in ("a", "b")),
        *(deployment(name, port, replicas=2) for name in ("c", "d")),
        deployment("unplaced", 80, affinity=affinity),
        service("unplaced", 80),
    )

    assert report.findings == ()
    assert all("/unplaced" in each and "nodes are only assumed" in each for each in report.remarks)
    assert "0/4 nodes are available" in remark_on(report, "unplaced")
    assert "podwire.dev" not in str(report)
    with pytest.raises(podwire.UsageError, match="was not probed"):
        report.verdict("shop/deployment/a", "shop/deployment/unplaced", 80)


def test_the_nodes_of_the_input_can_cause_a_finding_but_the_added_one_cannot() -> None:
    report = podwire.reach(
        node("one", "10.9.0.1"),
        node("two", "10.9.0.2"),
        spread("spread", HOSTNAME),
        deployment("gpu", nodeSelector={"gpu": "yes"}),
        deployment("idle", replicas=0, nodeSelector={"gpu": "yes"}),
    )

    assert subjects(report) == {("no-pod", "deployment/gpu")}
    assert report.findings[0].cause == (
        "0/2 nodes are available: 2 node(s) didn't match Pod's node affinity/selector"
    )
