"""Which annotations draw the warning that they have no effect."""

from __future__ import annotations

import pytest

from podwire.agents.controllers.notemulated.core import findings
from podwire.agents.pod_network import ControlPlaneNetwork


@pytest.mark.parametrize(
    "key", ["metallb.io/loadBalancerIPs", "metallb.universe.tf/address-pool", "example.com/owner"]
)
def test_annotations_that_work_or_are_the_users_draw_no_warning(key: str) -> None:
    service = {"metadata": {"annotations": {key: "x"}}, "spec": {"type": "LoadBalancer"}}
    assert findings(ControlPlaneNetwork(), "Service", service) == ()


def test_the_pod_template_of_a_workload_is_checked() -> None:
    template = {"metadata": {"annotations": {"k8s.v1.cni.cncf.io/networks": "second"}}}
    job = {"spec": {"template": template}}
    for kind, obj in (("Deployment", job), ("CronJob", {"spec": {"jobTemplate": job}})):
        (text,) = findings(ControlPlaneNetwork(), kind, obj)
        assert "k8s.v1.cni.cncf.io/networks has no effect: it is not emulated" in text


@pytest.mark.parametrize(
    ("kind", "key", "warns"),
    [
        ("Ingress", "nginx.ingress.kubernetes.io/rewrite-target", False),
        ("Ingress", "kubernetes.io/ingress.class", False),
        ("Ingress", "nginx.ingress.kubernetes.io/whitelist-source-range", True),
        ("Service", "service.kubernetes.io/topology-mode", False),
        ("Service", "service.beta.kubernetes.io/load-balancer-source-ranges", False),
        ("Pod", "sidecar.istio.io/inject", True),
        ("Node", "kube-router.io/peer.ips", True),
    ],
)
def test_annotations_of_other_controllers(kind: str, key: str, *, warns: bool) -> None:
    found = findings(
        ControlPlaneNetwork(),
        kind,
        {"metadata": {"annotations": {key: "x"}}, "spec": {"type": "LoadBalancer"}},
    )
    assert [key in text for text in found] == [True] * warns


@pytest.mark.parametrize(
    ("name", "data", "warns"),
    [
        ("ingress-nginx-controller", None, False),
        ("ingress-nginx-controller", {"allow-snippet-annotations": "true"}, False),
        ("ingress-nginx-controller", {"proxy-read-timeout": "60s"}, True),
        ("release-ingress-nginx-controller", {"use-gzip": "true"}, True),
        ("settings", {"use-gzip": "true"}, False),
    ],
)
def test_the_config_map_of_ingress_nginx(name: str, data: object, *, warns: bool) -> None:
    obj = {"apiVersion": "v1", "metadata": {"name": name}, "data": data}
    assert len(findings(ControlPlaneNetwork(), "ConfigMap", obj)) == warns


def test_an_invalid_value_of_a_supported_annotation_draws_a_warning() -> None:
    obj = {"metadata": {"annotations": {"nginx.ingress.kubernetes.io/proxy-body-size": "8 MB"}}}
    (text,) = findings(ControlPlaneNetwork(), "Ingress", obj)
    assert "proxy-body-size has no effect: its value must be a size" in text
