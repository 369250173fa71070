"""The node authorizer: restricts a kubelet to the objects that its own pods need.

Each decision scans the pods of one node.

Sources: k8s.io/kubernetes plugin/pkg/auth/authorizer/node/node_authorizer.go,
plugin/pkg/admission/noderestriction/admission.go.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.rbac.core.attributes import Attributes, selected
from podwire.agents.apiserver.rbac.core.defaults import node_rules
from podwire.agents.apiserver.rbac.core.policy import Decision
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.agents.apiserver.config import UserInfo
    from podwire.emulator.kube.apimachinery.objects import Object

GROUP: Final = "system:nodes"
PREFIX: Final = "system:node:"
MIRROR: Final = "kubernetes.io/config.mirror"
# Begins the reason of a denial that every kubelet gets at times, when its pod was just deleted.
UNRELATED: Final = "no relationship found"
# Kinds of requests; a kubelet sends about twenty.
_MAX_REMEMBERED: Final = 256
_LEASES: Final = "kube-node-lease"
_CONTAINERS: Final = ("containers", "initContainers", "ephemeralContainers")


def node_of(user: UserInfo) -> str | None:
    """The node whose kubelet a user is, "" for an unknown one, None for other users."""
    if GROUP not in user.groups:
        return None
    return user.name.removeprefix(PREFIX) if user.name.startswith(PREFIX) else ""


class NodePods:
    """What the pods of each node need, changed as the pods change."""

    def __init__(self) -> None:
        # By node, and then by a pod's (namespace, name): the (resource, name) that the pod needs.
        self._needs: dict[str, dict[tuple[str, str], frozenset[tuple[str, str]]]] = {}
        self._nodes: dict[tuple[str, str], str] = {}
        # Only these can change what a pod needs: its UID and its number of ephemeral containers.
        self._versions: dict[tuple[str, str], tuple[object, int]] = {}

    def put(self, pod: Object) -> None:
        """Add or replace a pod."""
        metadata, spec = pod["metadata"], pod.get("spec") or {}
        key = (metadata.get("namespace", ""), metadata.get("name", ""))
        version = (metadata.get("uid"), len(spec.get("ephemeralContainers") or ()))
        if self._versions.get(key) == version:
            return
        self.drop(*key)
        if node := str(spec.get("nodeName") or ""):
            self._versions[key] = version
            self._nodes[key] = node
            self._needs.setdefault(node, {})[key] = frozenset(_needed_by(pod))

    def drop(self, namespace: str, name: str) -> None:
        """Remove a pod; one that is not there is ignored."""
        key = (namespace, name)
        node = self._nodes.pop(key, None)
        if node is not None:
            del self._versions[key]
            self._needs[node].pop(key)
            if not self._needs[node]:
                del self._needs[node]

    def node_of(self, namespace: str, name: str) -> str | None:
        """The node of a pod, None for one that has none or is not there."""
        return self._nodes.get((namespace, name))

    def need(self, node: str, namespace: str, resource: str, name: str) -> bool:
        """Whether a pod of a node needs an object."""
        return any(
            place == namespace and (resource, name) in needs
            for (place, _), needs in self._needs.get(node, {}).copy().items()
        )


def foreign(node: str, attributes: Attributes, pods: NodePods) -> str:
    """Return why a kubelet may not change another node's Node or pod; otherwise return ""."""
    if attributes.group or attributes.verb in ("get", "list", "watch") or not attributes.name:
        return ""
    if attributes.resource == "nodes" and attributes.name != node:
        return f'node "{node}" is not allowed to modify node "{attributes.name}"'
    if attributes.resource != "pods" or pods.node_of(attributes.namespace, attributes.name) in (
        node,
        None,
    ):
        return ""
    match attributes.subresource:
        case "status":
            what = f'"{node}" can only update pod status for'
        case "eviction":
            what = f"{node} can only evict"
        case _:
            what = f'"{node}" can only delete'
    return f"node {what} pods with spec.nodeName set to itself"


def foreign_creation(node: str, obj: Object) -> str:
    """Why a kubelet may not create a Node or a pod, "" if it may."""
    name = name_of(obj)
    if obj["kind"] == "Node":
        return "" if name == node else f'node "{node}" is not allowed to modify node "{name}"'
    if not dig(obj, "metadata", "annotations", MIRROR):
        return f'pod does not have "{MIRROR}" annotation, node "{node}" can only create mirror pods'
    if dig(obj, "spec", "nodeName") != node:
        return f'node "{node}" can only create pods with spec.nodeName set to itself'
    return ""


def decide_for_node(node: str, attributes: Attributes, pods: NodePods) -> Decision:
    """Whether the kubelet of ``node`` may do this."""
    verb, name, subresource = attributes.verb, attributes.name, attributes.subresource
    reason = ""
    match attributes.group, attributes.resource:
        case "", "secrets" | "configmaps" if verb in ("get", "list", "watch"):
            reason = _unrelated(node, attributes, pods)
        case "", "secrets" | "configmaps":
            reason = "can only read resources of this type"
        case "", "persistentvolumeclaims" if subresource == "status":
            reason = _unrelated(node, attributes, pods)
        case "", "persistentvolumeclaims" if verb != "get":
            reason = "can only get individual resources of this type"
        case "", "persistentvolumeclaims":
            reason = _unrelated(node, attributes, pods)
        case "", "serviceaccounts" if verb == "get" and not subresource:
            reason = _unrelated(node, attributes, pods)
        case "", "serviceaccounts" if verb != "create" or not name:
            reason = "can only create tokens for individual service accounts"
        case "", "serviceaccounts":
            reason = _unrelated(node, attributes, pods)
        case "coordination.k8s.io", "leases" if attributes.namespace != _LEASES:
            reason = f'can only access leases in the "{_LEASES}" system namespace'
        case "coordination.k8s.io", "leases" if verb != "create" and name != node:
            reason = "can only access node lease with the same name as the requesting node"
        case "storage.k8s.io", "csinodes" if verb != "create" and name != node:
            reason = "can only access CSINode with the same name as the requesting node"
        case ("storage.k8s.io", "volumeattachments") | ("resource.k8s.io", _):
            reason = _unrelated(node, attributes, pods)
        case "", "nodes" if verb in ("get", "list", "watch") and name != node:
            what = f"'{name}'" if name else "all nodes"
            reason = f"node '{node}' cannot read {what}, only its own Node object"
        case "", "pods" if verb in ("list", "watch") and not name:
            if selected(attributes.fields, "spec.nodeName") != node:
                reason = "can only list/watch pods with spec.nodeName field selector"
        case "", "pods" if verb in ("get", "list", "watch"):
            reason = _unrelated(node, attributes, pods)
    if reason:
        return Decision(False, reason)
    return _by_node_rules(verb, attributes.group, attributes.resource, subresource)


@functools.lru_cache(_MAX_REMEMBERED)
def _by_node_rules(verb: str, group: str, resource: str, subresource: str) -> Decision:
    attributes = Attributes(verb, group, resource, subresource)
    return Decision(any(rule.allows(attributes) for rule in node_rules()))


def _unrelated(node: str, attributes: Attributes, pods: NodePods) -> str:
    """Why an object is not the node's business, "" if a pod there needs it."""
    if not attributes.name:
        return "No Object name found"
    if pods.need(node, attributes.namespace, attributes.resource, attributes.name):
        return ""
    return f"{UNRELATED} between node '{node}' and this object"


def _needed_by(pod: Object) -> Iterator[tuple[str, str]]:
    """What a kubelet reads to run a pod: (resource, name), the pod included."""
    spec = pod.get("spec") or {}
    yield "pods", name_of(pod)
    yield "serviceaccounts", str(spec.get("serviceAccountName") or "default")
    for secret in items(spec, "imagePullSecrets"):
        yield "secrets", str(secret.get("name"))
    for volume in items(spec, "volumes"):
        yield "secrets", str(dig(volume, "secret", "secretName"))
        yield "configmaps", str(dig(volume, "configMap", "name"))
        yield "persistentvolumeclaims", str(dig(volume, "persistentVolumeClaim", "claimName"))
        if "ephemeral" in volume:
            yield "persistentvolumeclaims", f"{name_of(pod)}-{volume['name']}"
        for source in items(volume, "projected", "sources"):
            yield "secrets", str(dig(source, "secret", "name"))
            yield "configmaps", str(dig(source, "configMap", "name"))
    for kind in _CONTAINERS:
        for container in items(spec, kind):
            for source in items(container, "envFrom"):
                yield "secrets", str(dig(source, "secretRef", "name"))
                yield "configmaps", str(dig(source, "configMapRef", "name"))
            for variable in items(container, "env"):
                yield "secrets", str(dig(variable, "valueFrom", "secretKeyRef", "name"))
                yield "configmaps", str(dig(variable, "valueFrom", "configMapKeyRef", "name"))
