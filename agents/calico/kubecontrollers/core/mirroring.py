"""Compares the datastore with Kubernetes' namespaces, accounts, policies, pods, nodes; pure."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.calico.kubecontrollers.core.cluster_policies import origin_of
from podwire.agents.calico.kubecontrollers.core.conversion import (
    ACCOUNT_PREFIX,
    NAMESPACE_PREFIX,
    POLICY_PREFIX,
    account_profile,
    endpoint_labels,
    namespace_profile,
    network_policy,
)
from podwire.agents.calico.resources.annotations import BGP_FIELDS, KUBE_BGP, requested_bgp
from podwire.agents.calico.resources.kinds import (
    KUBE_LABELS,
    kube_labels_value,
    labels_of,
    name_of,
    namespace_of,
    parse_key,
    resource_key,
    resource_prefix,
    spec_of,
)

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.agents.calico.resources.kinds import Resource
    from podwire.agents.calico.store.datastore import KVPair
    from podwire.emulator.kube.apimachinery.objects import Object

PREFIXES = tuple(
    resource_prefix(kind)
    for kind in ("Profile", "NetworkPolicy", "GlobalNetworkPolicy", "WorkloadEndpoint", "Node")
)


class Source(NamedTuple):
    """Identifies an object of Kubernetes that resources in the datastore depend on."""

    kind: str
    namespace: str
    name: str


class Cluster(NamedTuple):
    """The objects in Kubernetes' API server."""

    namespaces: tuple[Object, ...] = ()
    accounts: tuple[Object, ...] = ()
    policies: tuple[Object, ...] = ()
    pods: tuple[Object, ...] = ()
    nodes: tuple[Object, ...] = ()
    # The cluster-wide policies, as GlobalNetworkPolicies.
    converted: tuple[Resource, ...] = ()


class Writes(NamedTuple):
    """Resources to create, to update and to delete, the latter two with their version."""

    create: tuple[Resource, ...]
    update: tuple[Resource, ...]
    delete: tuple[Resource, ...]

    def __bool__(self) -> bool:
        return bool(self.create or self.update or self.delete)


def wanted(cluster: Cluster) -> dict[str, Resource]:
    """The Calico resources for a cluster's objects, by key."""
    made: list[Resource] = [namespace_profile(each) for each in cluster.namespaces]
    made += [account_profile(each) for each in cluster.accounts]
    made += [network_policy(each) for each in cluster.policies]
    made += cluster.converted
    return {resource_key(each["kind"], name_of(each), namespace_of(each)): each for each in made}


def plan(cluster: Cluster, items: Mapping[str, KVPair]) -> Writes:
    """The writes that bring the datastore's ``items`` under PREFIXES in sync with Kubernetes."""
    desired = wanted(cluster)
    create: list[Resource] = []
    update: list[Resource] = []
    for key, resource in desired.items():
        present = items.get(key)
        if present is None:
            create.append(resource)
        elif not _is_current(present.value, resource):
            update.append(_replacement(present, resource))
    delete = [
        _named(kvp) for key, kvp in sorted(items.items()) if key not in desired and source_of(key)
    ]
    update += _endpoints_to_relabel(cluster.pods, items)
    update += _nodes_to_relabel(cluster.nodes, items)
    return Writes(tuple(create), tuple(update), tuple(delete))


def source_of(key: str) -> Source | None:
    """Return the object that a profile or policy is a copy of; None if a user has created it."""
    identity = parse_key(key)
    if identity is None:
        return None
    kind, name = identity.kind, identity.name
    if kind == "Profile" and name.startswith(NAMESPACE_PREFIX):
        return Source("Namespace", "", name.removeprefix(NAMESPACE_PREFIX))
    if kind == "Profile" and name.startswith(ACCOUNT_PREFIX):
        namespace, _, account = name.removeprefix(ACCOUNT_PREFIX).partition(".")
        return Source("ServiceAccount", namespace, account)
    if kind == "NetworkPolicy" and name.startswith(POLICY_PREFIX):
        return Source(kind, identity.namespace, name.removeprefix(POLICY_PREFIX))
    if kind == "GlobalNetworkPolicy" and (origin := origin_of(name)):
        return Source(origin[0], "", origin[1])
    return None


def _is_current(stored: object, resource: Resource) -> bool:
    """True if a stored resource equals the desired one, apart from defaults."""
    if not isinstance(stored, dict):
        return False
    spec = spec_of(stored)
    return all(spec.get(field) == value for field, value in resource["spec"].items()) and all(
        field in resource["spec"] or field in ("tier", "types") for field in spec
    )


def _replacement(present: KVPair, resource: Resource) -> Resource:
    """The desired resource with the identity of the stored one."""
    meta = present.value.get("metadata") if isinstance(present.value, dict) else None
    kept = {
        field: meta[field] for field in ("uid", "creationTimestamp") if meta and meta.get(field)
    }
    version = {"resourceVersion": str(present.revision)}
    return {**resource, "metadata": {**resource["metadata"], **kept, **version}}


def _named(kvp: KVPair) -> Resource:
    identity = parse_key(kvp.key)
    assert identity is not None
    meta = {"name": identity.name, "resourceVersion": str(kvp.revision)}
    if identity.namespace:
        meta["namespace"] = identity.namespace
    return {"kind": identity.kind, "metadata": meta}


def _endpoints_to_relabel(pods: Iterable[Object], items: Mapping[str, KVPair]) -> list[Resource]:
    """WorkloadEndpoints whose pods' labels have changed."""
    endpoints: dict[tuple[str, str], KVPair] = {}
    for kvp in items.values():
        if isinstance(kvp.value, dict) and kvp.value.get("kind") == "WorkloadEndpoint":
            name = str(spec_of(kvp.value).get("pod") or "")
            endpoints[namespace_of(kvp.value), name] = kvp
    changed = []
    for pod in pods:
        meta = pod["metadata"]
        found = endpoints.get((meta["namespace"], meta["name"]))
        if found is None:
            continue
        labels = endpoint_labels(pod)
        if labels_of(found.value) != labels:
            metadata = {**found.value["metadata"], "labels": labels}
            metadata["resourceVersion"] = str(found.revision)
            changed.append({**found.value, "metadata": metadata})
    return changed


def _nodes_to_relabel(nodes: Iterable[Object], items: Mapping[str, KVPair]) -> list[Resource]:
    """Calico's Nodes whose Kubernetes Nodes' labels or BGP annotations have changed.

    Source: kube-controllers/pkg/controllers/node/labels_etcdv3.go.
    """
    kubernetes = {str(node["metadata"]["name"]): node for node in nodes}
    changed = []
    for kvp in items.values():
        if not isinstance(kvp.value, dict) or kvp.value.get("kind") != "Node":
            continue
        node = kubernetes.get(kubernetes_node(kvp.value))
        if node is None:
            continue
        metadata = kvp.value["metadata"]
        annotations = metadata.get("annotations") or {}
        given = {str(k): str(v) for k, v in (node["metadata"].get("labels") or {}).items()}
        earlier = _labels_in(annotations.get(KUBE_LABELS))
        labels = {k: v for k, v in labels_of(kvp.value).items() if k in given or k not in earlier}
        labels |= given
        text = kube_labels_value(given)
        requested, copied = requested_bgp(node), _labels_in(annotations.get(KUBE_BGP))
        has_labels = labels == labels_of(kvp.value) and annotations.get(KUBE_LABELS) == text
        if has_labels and requested == copied:
            continue
        annotations = {key: value for key, value in annotations.items() if key != KUBE_BGP}
        if requested:
            annotations[KUBE_BGP] = json.dumps(requested, separators=(",", ":"))
        metadata = {
            **metadata,
            "labels": dict(sorted(labels.items())),
            "annotations": {**annotations, KUBE_LABELS: text},
            "resourceVersion": str(kvp.revision),
        }
        spec = _with_bgp(spec_of(kvp.value), requested, copied)
        changed.append({**kvp.value, "metadata": metadata, "spec": spec})
    return changed


def _with_bgp(
    spec: dict[str, Any], requested: Mapping[str, Any], copied: Mapping[str, Any]
) -> dict[str, Any]:
    """Apply only the annotations that changed, so that a later change by calicoctl stays."""
    if requested == copied:
        return spec
    bgp = dict(spec["bgp"]) if isinstance(spec.get("bgp"), dict) else {}
    for field in BGP_FIELDS.values():
        if field not in requested and field in copied:
            bgp.pop(field, None)
        elif requested.get(field) != copied.get(field):
            bgp[field] = requested[field]
    return {**spec, "bgp": bgp or None}


def kubernetes_node(node: Resource) -> str:
    """The name of a Calico Node's Kubernetes Node, "" if it never had one."""
    for reference in spec_of(node).get("orchRefs") or ():
        if reference.get("orchestrator") == "k8s":
            return str(reference.get("nodeName") or "")
    return ""


def _labels_in(text: object) -> dict[str, Any]:
    """The labels in an annotation; empty if its value is invalid."""
    try:
        labels = json.loads(text) if isinstance(text, str) else None
    except ValueError, RecursionError:
        labels = None
    return labels if isinstance(labels, dict) else {}
