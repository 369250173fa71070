"""The faults of a dump are faults of its copy, and what was healthy stays healthy."""

from __future__ import annotations

from typing import TYPE_CHECKING

import podwire
from tests.sim.apps.reach.test_blueprint import HTTP, check
from tests.support.dumps import (
    Object,
    api_server,
    blueprint_of,
    endpoint_slice,
    exported,
    ingress,
    node,
    obj,
    pod,
    pod_spec,
    service,
    with_address,
)

if TYPE_CHECKING:
    from pathlib import Path

COREFILE = """\
.:53 {
    rewrite name moved.default.svc.cluster.local gone.default.svc.cluster.local
    k8s_external example.test
    kubernetes cluster.local in-addr.arpa
    forward . 192.0.2.53
    loop
}
"""
# For each broken Service: its verdict, and a part of its cause.
FAULTS = {
    "wrong-port": ("blocked", "9090"),
    "unready": ("blocked", "in the dump, it is not ready"),
    "moved": ("blocked", "rewrite"),
    "extra": ("partial", "extra-restored"),
}


def dump() -> list[Object]:
    web, server = {"app": "web"}, pod_spec({"containerPort": 8080})
    unready = pod("unready", "a", "10.244.0.3", {"app": "unready"}, **server)
    unready["status"]["conditions"] = [{"type": "Ready", "status": "False"}]
    probed = [server["containers"][0] | {"readinessProbe": {"tcpSocket": {"port": 8080}}}]
    idle = [{"name": "main", "image": "busybox"}]
    arguments = ["/nginx-ingress-controller", "--publish-service=$(POD_NAMESPACE)/edge"]
    nginx = [{"name": "main", "image": "x", "args": arguments, "ports": [{"containerPort": 80}]}]
    edge = service("edge", {"app": "edge"}, {"port": 80}, type="LoadBalancer")
    secure = [{"hosts": ["secure.test"], "secretName": "certificate"}]
    return [
        node("a", "10.0.0.5"),
        *api_server("10.96.0.1", "10.0.0.5", 6443),
        pod("kube-system/dns", "a", "10.244.0.9", {"k8s-app": "kube-dns"}),
        obj("ConfigMap", "kube-system/coredns", data={"Corefile": COREFILE}),
        pod("web", "a", "10.244.0.2", web | {"tier": "front"}, **server),
        pod("stranger", "a", "10.244.0.4", {"tier": "front"}, containers=idle),
        pod("edge", "a", "10.244.0.5", {"app": "edge"}, containers=nginx),
        pod("probed", "a", "10.244.0.6", {"app": "probed"}, containers=probed),
        unready,
        service("wrong-port", {"app": "probed"}, {"port": 80, "targetPort": 9090}),
        service("unready", {"app": "unready"}, HTTP),
        service("moved", web, HTTP),
        service("extra", web, HTTP),
        endpoint_slice("extra-restored", "extra", "10.244.0.77"),
        ingress("broken", "broken.test", "web", 81, ingressClassName="nginx"),
        # These may work, because a program need not declare its ports.
        service("shared", {"tier": "front"}, HTTP),
        service("metrics", web, {"port": 80, "targetPort": 9100}),
        # These work in the original.
        with_address(edge, "10.0.7.129"),
        with_address(service("web", web, HTTP, type="LoadBalancer"), "203.0.113.7"),
        service("database", None, HTTP),
        endpoint_slice("database", "database", "192.0.2.8"),
        exported(obj("IngressClass", "nginx", spec={"controller": "k8s.io/ingress-nginx"})),
        exported(obj("IngressClass", "alb", spec={"controller": "ingress.k8s.aws/alb"})),
        ingress("web", "web.test", "web", ingressClassName="nginx"),
        ingress("secure", "secure.test", "web", ingressClassName="nginx", tls=secure),
        with_address(ingress("cloud", "cloud.test", "web", ingressClassName="alb"), "203.0.113.8"),
    ]


def test_reach_does_not_call_the_broken_services_of_a_dump_open() -> None:
    wanted = FAULTS | dict.fromkeys(("web", "database", "shared", "metrics"), ("open", ""))
    flows = [{"from": "pod/edge", "to": f"{name}:80", "expect": "open"} for name in wanted]
    report = podwire.reach(*dump(), expect=flows)
    print(report)
    for flow, (verdict, cause) in zip(report.flows, wanted.values(), strict=True):
        assert (flow.verdict, cause in flow.cause) == (verdict, True), flow
    assert any("Corefile:3 (k8s_external)" in warning for warning in report.warnings)
    found = {(each.kind, each.subject.rpartition("/")[2]) for each in report.findings}
    assert found == {
        ("service", "extra"),
        ("service", "unready"),
        ("service", "wrong-port"),
        ("route", "web"),
        ("dns", "kube-dns"),
    }
    assert not any("nodePort" in each.cause for each in report.findings)
    guessed = [remark.split()[0] for remark in report.remarks]
    assert guessed == ["default/service/metrics", "default/service/shared"]
    [assumed] = [warning for warning in report.warnings if "assumed to be open" in warning]
    assert "9100/TCP" in assumed
    assert "stranger" in assumed


def test_the_copy_of_a_dump_has_its_faults_and_no_others(tmp_path: Path) -> None:
    async def test(cluster: podwire.Cluster) -> None:
        causes = [finding.cause for finding in await cluster.diagnose()]
        print(*causes, sep="\n")
        wanted = ["Ingress broken", *(cause for _, cause in FAULTS.values())]
        assert [part for part in wanted if not any(part in cause for cause in causes)] == []
        assert [cause for cause in causes if not any(part in cause for part in wanted)] == []
        done = await cluster.exec("client-0", "curl", "-sH", "Host: web.test", "10.0.7.129")
        assert done.stdout == "stand-in for web\n"

    check(blueprint_of(*dump(), is_interactive=True), tmp_path, test)
