"""The policies and workloads of products that Podwire does not emulate.

Their policies are not enforced.  This module finds the pods that they may select, and
``effects.py`` what they may do to those.  When in doubt, a policy selects a pod.
"""

from __future__ import annotations

import functools
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.pod_network.manifests import ManifestKind, Reading
from podwire.apps.reach.inputs.model import group_of
from podwire.emulator.kube.apimachinery.labels import Selector, SelectorError, from_label_selector
from podwire.emulator.kube.apimachinery.objects import dig, items, namespace_of

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object


class _Policy(NamedTuple):
    """How a kind of policy selects its pods."""

    namespaced: bool = True
    # The fields of its spec with label selectors for pods and for namespaces, if it has any.
    pods: str = ""
    namespaces: str = ""
    # The namespace in which a policy applies to the whole cluster.
    root: str = ""


_POLICIES: Final = {
    "CiliumNetworkPolicy.cilium.io": _Policy(pods="endpointSelector"),
    "CiliumClusterwideNetworkPolicy.cilium.io": _Policy(namespaced=False, pods="endpointSelector"),
    "NetworkPolicy.crd.antrea.io": _Policy(pods="podSelector"),
    "ClusterNetworkPolicy.crd.antrea.io": _Policy(
        namespaced=False, pods="podSelector", namespaces="namespaceSelector"
    ),
    "AuthorizationPolicy.security.istio.io": _Policy(pods="selector", root="istio-system"),
    "PeerAuthentication.security.istio.io": _Policy(pods="selector", root="istio-system"),
    "Sidecar.networking.istio.io": _Policy(pods="workloadSelector", root="istio-system"),
    "Server.policy.linkerd.io": _Policy(pods="podSelector"),
    "ServerAuthorization.policy.linkerd.io": _Policy(),
    "AuthorizationPolicy.policy.linkerd.io": _Policy(),
    "EgressNetwork.policy.linkerd.io": _Policy(root="linkerd-egress"),
    "EgressFirewall.k8s.ovn.org": _Policy(),
    "UserDefinedNetwork.k8s.ovn.org": _Policy(),
    "ClusterUserDefinedNetwork.k8s.ovn.org": _Policy(
        namespaced=False, namespaces="namespaceSelector"
    ),
    "EgressNetworkPolicy.network.openshift.io": _Policy(),
    "MultiNetworkPolicy.k8s.cni.cncf.io": _Policy(pods="podSelector"),
    "FQDNNetworkPolicy.networking.gke.io": _Policy(pods="podSelector"),
    "ApplicationNetworkPolicy.networking.k8s.aws": _Policy(pods="podSelector"),
    "SecurityGroupPolicy.vpcresources.k8s.aws": _Policy(pods="podSelector"),
    "MeshTrafficPermission.kuma.io": _Policy(namespaced=False),
    "ServiceIntentions.consul.hashicorp.com": _Policy(namespaced=False),
    # Policies refer to these, so a diff must report their changes too.
    "CiliumCIDRGroup.cilium.io": _Policy(namespaced=False),
    "Group.crd.antrea.io": _Policy(pods="podSelector"),
    "ClusterGroup.crd.antrea.io": _Policy(
        namespaced=False, pods="podSelector", namespaces="namespaceSelector"
    ),
    "MeshTLSAuthentication.policy.linkerd.io": _Policy(),
    "NetworkAuthentication.policy.linkerd.io": _Policy(),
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
        policy = _Policy(namespaced=not is_global)
    if policy is None:
        return None
    read = functools.partial(_read_policy, policy)
    return ManifestKind(obj["apiVersion"], kind, policy.namespaced, read)


def _read_policy(policy: _Policy, obj: Object) -> Reading:
    """Return the reading of a policy that is not enforced, with a test for the pods it selects."""
    tests = []
    for subject in _subjects(obj):
        tests.append(selection(dig(subject, policy.pods), dig(subject, policy.namespaces)))
    is_cluster_wide = namespace_of(obj) in ("", policy.root)

    def selects(pod: Object, namespace_labels: Mapping[str, str]) -> bool:
        is_in_scope = is_cluster_wide or namespace_of(pod) == namespace_of(obj)
        return is_in_scope and any(test(pod, namespace_labels) for test in tests)

    reason = f"Podwire does not enforce the policies of {group_of(obj)}"
    return Reading(unenforced=[reason], selects=selects)


def _subjects(obj: Object) -> list[Any]:
    """Return the parts of a policy with its selectors; Cilium and Antrea can have several."""
    specs = list(items(obj, "specs"))
    if "spec" in obj or "specs" not in obj:
        specs.append(obj.get("spec"))
    subjects = []
    for spec in specs:
        subjects += items(spec, "appliedTo") or [spec]
    return subjects


def selection(pods: Any, namespaces: Any) -> Callable[[Object, Mapping[str, str]], bool]:
    """Return a test for two label selectors; what is missing or not understood matches all."""
    by_pod, by_namespace = _selector(pods), _selector(namespaces)

    def selects(pod: Object, namespace_labels: Mapping[str, str]) -> bool:
        labels = {**(dig(pod, "metadata", "labels") or {}), _NAMESPACE_KEY: namespace_of(pod)}
        named = {"kubernetes.io/metadata.name": namespace_of(pod), **namespace_labels}
        return by_pod.matches(labels) and by_namespace.matches(named)

    return selects


def _selector(written: Any) -> Selector:
    """Parse a selector without the terms that are not about labels; it then matches more pods."""
    # Istio's Sidecar has this form.
    if labels := dig(written, "labels"):
        written = {"matchLabels": labels}
    try:
        parsed = from_label_selector(written)
    except SelectorError, AttributeError, TypeError:
        parsed = None
    if not parsed:
        return Selector(())
    terms = []
    for term in parsed.requirements:
        key = _SOURCE.sub("", term.key)
        if not _NO_POD_LABEL.match(key):
            terms.append(term._replace(key=key))
    return Selector(tuple(terms))


def as_deployment(obj: Object) -> Object | None:
    """Return the equivalent of an Argo Rollout or an OpenShift DeploymentConfig, else None."""
    name, template = f"{obj['kind']}.{group_of(obj)}", dig(obj, "spec", "template")
    if name not in (_ROLLOUT, _DEPLOYMENT_CONFIG) or not isinstance(template, dict):
        return None
    spec = {key: obj["spec"].get(key) for key in ("replicas", "selector", "template")}
    labels = dig(template, "metadata", "labels")
    if name == _DEPLOYMENT_CONFIG and isinstance(labels, dict):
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
