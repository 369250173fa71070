"""The kinds of pod networks and of products that Podwire does not emulate."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest
import yaml

from podwire.apps.reach.inputs.reader import read
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from podwire.apps.reach.inputs.model import Inputs

NAMESPACE = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}
TEMPLATE = "{metadata: {labels: {app: web}}, spec: {containers: [{name: c, image: i}]}}"
PODS = ("shop/web", "shop/api", "ops/web", "ops/host")
ALL = " ".join(PODS)
WEB = "{matchLabels: {app: web}}"


def manifest(header: str, spec: str = "{}") -> dict[str, Any]:
    version, kind, *namespace = header.split()
    metadata = {"name": "a", **({"namespace": namespace[0]} if namespace else {})}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": yaml.safe_load(spec)}


def selected(inputs: Inputs) -> str:
    [policy] = inputs.unenforced

    def may_select(namespace: str, app: str) -> bool:
        metadata = {"namespace": namespace, "labels": {"app": app}}
        pod = {"metadata": metadata, "spec": {"hostNetwork": app == "host"}}
        return policy.may_select(pod, {"team": namespace})

    return " ".join(pod for pod in PODS if may_select(*pod.split("/")))


@pytest.mark.parametrize(
    ("header", "spec", "expected"),
    [
        ("cilium.io/v2 CiliumNetworkPolicy shop", f"endpointSelector: {WEB}", "shop/web"),
        ("cilium.io/v2 CiliumNetworkPolicy", "endpointSelector: {}", "shop/web shop/api"),
        ("cilium.io/v2 CiliumNetworkPolicy", "endpointSelector: [1]", "shop/web shop/api"),
        (
            "cilium.io/v2 CiliumClusterwideNetworkPolicy shop",
            "endpointSelector: {matchLabels: {'k8s:app': web, 'k8s:io.kubernetes.pod.namespace':"
            " ops, io.cilium.k8s.policy.serviceaccount: a}}",
            "ops/web",
        ),
        (
            "crd.antrea.io/v1beta1 ClusterNetworkPolicy",
            f"appliedTo: [podSelector: {WEB}, namespaceSelector: {{matchLabels: {{team: ops}}}}]",
            "shop/web ops/web ops/host",
        ),
        ("crd.antrea.io/v1beta1 NetworkPolicy ops", "appliedTo: [group: a]", "ops/web ops/host"),
        ("security.istio.io/v1 AuthorizationPolicy ops", f"selector: {WEB}", "ops/web"),
        ("security.istio.io/v1 PeerAuthentication istio-system", "{}", ALL),
        ("networking.istio.io/v1 Sidecar", "workloadSelector: {labels: {app: api}}", "shop/api"),
        ("policy.linkerd.io/v1beta3 Server", f"podSelector: {WEB}", "shop/web"),
        ("k8s.ovn.org/v1 EgressFirewall ops", "{}", "ops/web ops/host"),
        ("networking.k8s.aws/v1alpha1 ClusterNetworkPolicy ops", "{}", ALL),
        ("acme.example/v1 FancyNetworkPolicy ops", "{}", "ops/web ops/host"),
        ("acme.example/v1 NetworkPolicy", "{}", ALL),
        ("projectcalico.org/v3 HostEndpoint", "{node: n1, interfaceName: eth0}", "ops/host"),
        ("projectcalico.org/v3 GlobalNetworkPolicy", "{selector: has(h), applyOnForward: on}", ALL),
        (
            "projectcalico.org/v3 GlobalNetworkPolicy",
            "{selector: app == 'web', namespaceSelector: team == 'ops',"
            " ingress: [{action: Allow, http: {methods: [GET]}}]}",
            "ops/web",
        ),
        (
            "policy.networking.k8s.io/v1alpha2 ClusterNetworkPolicy",
            "{tier: Admin, priority: 1, subject: {namespaces: {matchLabels: {team: shop}}},"
            " egress: [{action: Deny, to: [nodes: {}]}]}",
            "shop/web shop/api",
        ),
    ],
)
def test_unenforced_policies_select_pods(header: str, spec: str, expected: str) -> None:
    assert selected(read([NAMESPACE, manifest(header, spec)], namespace="shop")) == expected


@pytest.mark.parametrize(
    "header",
    [
        "projectcalico.org/v3 StagedNetworkPolicy",
        "projectcalico.org/v3 Node",
        "crd.projectcalico.org/v1 IPAMBlock",
        "serving.knative.dev/v1 Service",
        "crd.antrea.io/v1beta1 Tier",
        "policy/v1beta1 PodSecurityPolicy",
        "extensions/v1beta1 Ingress",
        "networking.k8s.io/v1beta1 Ingress",
        "gateway.networking.k8s.io/v1 Gateway",
        "networking.istio.io/v1 ServiceEntry",
        "networking.gke.io/v1 ServiceAttachment",
        "v1 Secret",
    ],
)
def test_other_kinds_are_counted(header: str) -> None:
    found = read([NAMESPACE, manifest(header)])
    assert (len(found.documents), found.unenforced) == (1, ())
    assert found.skipped_kinds == {header.split()[1]: 1}


def test_both_forms_of_a_calico_policy_are_one_object() -> None:
    stored = manifest("crd.projectcalico.org/v1 NetworkPolicy")
    stored["metadata"]["name"] = "default.a"
    rules = "egress: [{action: Allow, destination: {services: {name: db}}}]"
    found = read([stored, manifest("projectcalico.org/v3 NetworkPolicy", rules)])
    assert found.of_kind("NetworkPolicy", "networking.k8s.io") == []
    [policy] = found.of_kind("NetworkPolicy", "crd.projectcalico.org")
    assert policy["spec"] == {"tier": "default", "types": ["Egress"], "egress": []}
    assert "services is not emulated" in found.unenforced[0].reason


@pytest.mark.parametrize(
    ("header", "selector"),
    [
        ("argoproj.io/v1alpha1 Rollout", WEB),
        ("apps.openshift.io/v1 DeploymentConfig", "{app: web}"),
    ],
)
def test_other_workloads_become_deployments(header: str, selector: str) -> None:
    spec = f"{{strategy: {{canary: {{}}}}, selector: {selector}, template: {TEMPLATE}}}"
    [found] = read([manifest(header, spec)]).of_kind("Deployment", "apps")
    assert found["spec"]["selector"] == yaml.safe_load(WEB)
    assert found["spec"]["template"]["metadata"]["labels"]["app"] == "web"


def test_a_generated_policy_needs_its_original() -> None:
    copy = manifest("projectcalico.org/v3 NetworkPolicy")
    copy["metadata"]["name"] = "knp.default.a"
    original = manifest("networking.k8s.io/v1 NetworkPolicy")
    assert len(read([copy, original]).documents) == 1
    with pytest.raises(UsageError, match="generated from the NetworkPolicy a; add that one"):
        read([copy, NAMESPACE])


def test_an_omitted_selector_causes_a_warning() -> None:
    spec = "{priority: 1, subject: {pods: {podSelector: {}}}}"
    [warning] = read(
        [manifest("policy.networking.k8s.io/v1alpha1 AdminNetworkPolicy", spec)]
    ).warnings
    assert "AdminNetworkPolicy a: spec.subject.pods.namespaceSelector is missing" in warning


def test_an_unknown_workload_causes_a_warning() -> None:
    found = read([NAMESPACE, manifest("apps.kruise.io/v1 CloneSet", f"template: {TEMPLATE}")])
    assert [each.title for each in found.indirect] == ["CloneSet default/a"]


def test_only_the_corefile_of_a_config_map_is_kept() -> None:
    obj = manifest("v1 ConfigMap kube-system") | {"data": {"Corefile": ".:53 {}", "key": "x"}}
    assert read([obj]).of_kind("ConfigMap")[0]["data"] == {"Corefile": ".:53 {}"}
