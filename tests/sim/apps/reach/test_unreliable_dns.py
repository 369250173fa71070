"""A client that reaches one of two DNS pods gets a result that does not depend on chance."""

from __future__ import annotations

import podwire
from tests.support.reach.manifests import apps, deployment, policy, service

# With one random choice each, so many clients would not all get the same DNS pod.
CLIENTS = [f"client-{number}" for number in range(8)]


def test_every_such_client_gets_the_same_finding_and_verdict() -> None:
    dns_port = {"containerPort": 53, "protocol": "UDP"}
    system = {"namespace": "kube-system"}
    is_dns = {"k8s-app": "kube-dns"}
    to_one = {"to": [{"namespaceSelector": {}, **apps("dns-a")[0]}]}
    report = podwire.reach(
        deployment("dns-a", dns_port, labels=is_dns, **system),
        deployment("dns-b", dns_port, labels=is_dns, **system),
        service("kube-dns", {"port": 53, "protocol": "UDP"}, selector=is_dns, **system),
        deployment("web", 80),
        service("web", 80),
        *(deployment(name) for name in CLIENTS),
        *(policy(name, name, egress=[to_one, {"to": apps("web")}]) for name in CLIENTS),
        namespace="shop",
        expect=[
            {"from": f"deployment/{name}", "to": "web:80", "expect": "open"}
            for name in (*CLIENTS, "web")
        ],
    )

    assert [finding.summary for finding in report.findings] == [
        f"shop/deployment/{name} reaches only some of the DNS pods" for name in CLIENTS
    ]
    assert [flow.verdict for flow in report.flows] == ["partial"] * len(CLIENTS) + ["open"]
    for name, finding, flow in zip(CLIENTS, report.findings, report.flows, strict=False):
        assert f"NetworkPolicy shop/{name} drops the DNS queries" in finding.cause
        assert flow.cause == finding.cause
