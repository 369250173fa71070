"""The policies and workloads of products that Podwire does not emulate."""

from __future__ import annotations

import functools
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.pod_network.manifests import ManifestKind, Reading
from podwire.emulator.kube.apimachinery.labels import Selector, SelectorError, from_label_selector
from podwire.emulator.kube.apimachinery.objects import dig, items, namespace_of
from podwire.emulator.reach.inputs.model import group_of

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object


class _Policy(NamedTuple):
    """The fields that select ``pods`` and ``namespaces``.  In ``root``, it is cluster-wide."""

    namespaced: bool
    pods: str = ""
    root: str = ""
    namespaces: str = ""


_POLICIES: Final = {
    "CiliumNetworkPolicy.cilium.io": _Policy(True, "endpointSelector"),
    "CiliumClusterwideNetworkPolicy.cilium.io": _Policy(False, "endpointSelector"),
    "NetworkPolicy.crd.antrea.io": _Policy(True, "podSelector"),
    "ClusterNetworkPolicy.crd.antrea.io": _Policy(False, "podSelector", "", "namespaceSelector"),
    "AuthorizationPolicy.security.istio.io": _Policy(True, "selector", "istio-system"),
    "PeerAuthentication.security.istio.io": _Policy(True, "selector", "istio-system"),
    "Sidecar.networking.istio.io": _Policy(True, "workloadSelector", "istio-system"),
    "Server.policy.linkerd.io": _Policy(True, "podSelector"),
    "ServerAuthorization.policy.linkerd.io": _Policy(True),
    "AuthorizationPolicy.policy.linkerd.io": _Policy(True),
    "EgressNetwork.policy.linkerd.io": _Policy(True, root="linkerd-egress"),
    "EgressFirewall.k8s.ovn.org": _Policy(True),
    "UserDefinedNetwork.k8s.ovn.org": _Policy(True),
    "ClusterUserDefinedNetwork.k8s.ovn.org": _Policy(False, namespaces="namespaceSelector"),
    "EgressNetworkPolicy.network.openshift.io": _Policy(True),
    "MultiNetworkPolicy.k8s.cni.cncf.io": _Policy(True, "podSelector"),
    "FQDNNetworkPolicy.networking.gke.io": _Policy(True, "podSelector"),
    "ApplicationNetworkPolicy.networking.k8s.aws": _Policy(True, "podSelector"),
    "SecurityGroupPolicy.vpcresources.k8s.aws": _Policy(True, "podSelector"),
    "MeshTrafficPermission.kuma.io": _Policy(False),
    "ServiceIntentions.consul.hashicorp.com": _Policy(False),
}
_POLICY_NAME: Final = re.compile("net(work)?.*pol|(ingress|egress)(policy|firewall)", re.IGNORECASE)
# Cilium's selectors may name a label's source, and have keys that are no labels of pods.
_SOURCE: Final = re.compile("^(k8s|any):")
_NO_POD_LABEL: Final = re.compile(r"io\.cilium\.|reserved\.|.*:")
_NAMESPACE_KEY: Final = "io.kubernetes.pod.namespace"
_ROLLOUT: Final = "Rollout.argoproj.io"
_DEPLOYMENT_CONFIG: Final = "DeploymentConfig.apps.openshift.io"


def policy_kind(obj: Object) -> ManifestKind | None:
    """Return the kind of an object that is a network policy, by its product or by its name."""
    kind = obj["kind"]
    policy = _POLICIES.get(f"{kind}.{group_of(obj)}")
    if policy is None and _POLICY_NAME.search(kind):
        is_global = re.search("Cluster|Global|Admin", kind) or not namespace_of(obj)
        policy = _Policy(not is_global)
    if policy is None:
        return None
    read = functools.partial(_read_policy, policy)
    return ManifestKind(obj["apiVersion"], kind, policy.namespaced, read)


def _read_policy(policy: _Policy, obj: Object) -> Reading:
    specs = items(obj, "specs") + ([obj.get("spec")] if "spec" in obj or "specs" not in obj else [])
    subjects = [each for spec in specs for each in items(spec, "appliedTo") or [spec]]
    tests = [selection(dig(each, policy.pods), dig(each, policy.namespaces)) for each in subjects]
    scope = "" if namespace_of(obj) == policy.root else namespace_of(obj)

    def selects(pod: Object, namespace_labels: Mapping[str, str]) -> bool:
        is_in_scope = scope in ("", namespace_of(pod))
        return is_in_scope and any(test(pod, namespace_labels) for test in tests)

    return Reading(None, (), [f"Podwire does not enforce the policies of {group_of(obj)}"], selects)


def selection(pods: Any, namespaces: Any) -> Callable[[Object, Mapping[str, str]], bool]:
    """Return a test for two label selectors; what is missing or not understood matches all."""
    by_pod, by_namespace = _selector(pods), _selector(namespaces)

    def selects(pod: Object, namespace_labels: Mapping[str, str]) -> bool:
        labels = {**(dig(pod, "metadata", "labels") or {}), _NAMESPACE_KEY: namespace_of(pod)}
        named = {"kubernetes.io/metadata.name": namespace_of(pod), **namespace_labels}
        return by_pod.matches(labels) and by_namespace.matches(named)

    return selects


def _selector(written: Any) -> Selector:
    if labels := dig(written, "labels"):
        written = {"matchLabels": labels}
    try:
        parsed = from_label_selector(written)
    except (SelectorError, AttributeError, TypeError):
        parsed = None
    terms = parsed.requirements if parsed else ()
    plain = (term._replace(key=_SOURCE.sub("", term.key)) for term in terms)
    return Selector(tuple(term for term in plain if not _NO_POD_LABEL.match(term.key)))


def as_deployment(obj: Object) -> Object | None:
    """Return the equivalent of an Argo Rollout or an OpenShift DeploymentConfig, else None."""
    name, template = f"{obj['kind']}.{group_of(obj)}", dig(obj, "spec", "template")
    if name not in (_ROLLOUT, _DEPLOYMENT_CONFIG) or not isinstance(template, dict):
        return None
    spec = {key: obj["spec"].get(key) for key in ("replicas", "selector", "template")}
    if name == _DEPLOYMENT_CONFIG and isinstance(
        labels := dig(template, "metadata", "labels"), dict
    ):
        spec["selector"] = {"matchLabels": spec["selector"] or dict(labels)}
        # OpenShift adds this label, and triggers fill in the images.
        labels.setdefault("deploymentconfig", dig(obj, "metadata", "name"))
        for container in items(template, "spec", "containers"):
            if isinstance(container, dict) and not str(container.get("image") or "").strip():
                container["image"] = "image-stream"
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": obj["metadata"],
        "spec": spec,
    }
