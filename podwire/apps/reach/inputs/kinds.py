"""The kinds that can affect connections, and the detection of misspelled ones."""

from __future__ import annotations

import functools
from difflib import SequenceMatcher
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.agents.pod_network.manifests import ManifestKind, Reading, unknown_field
from podwire.apps.reach.inputs import foreign
from podwire.apps.reach.inputs.excerpts import EXCERPTED
from podwire.apps.reach.inputs.model import group_of, is_exported
from podwire.apps.reach.inputs.validation import read_builtin, read_custom
from podwire.emulator.kube.apimachinery.fielderrors import dotted
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.apimachinery.schema.structural import unknown_fields
from podwire.emulator.kube.cluster_policy import kinds as cluster_policies
from podwire.emulator.kube.cluster_policy.definitions import SCHEMAS
from podwire.emulator.kube.cluster_policy.validation import errors, omissions, unenforced

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

_BUILTIN: Final = (
    "Namespace", "Node", "Pod", "Deployment", "ReplicaSet", "ReplicationController", "StatefulSet",
    "DaemonSet", "Job", "CronJob", "Service", "Endpoints", "EndpointSlice", "ServiceCIDR",
    "ServiceAccount", "Role", "ClusterRole", "RoleBinding", "ClusterRoleBinding", "APIService",
    "MutatingWebhookConfiguration", "ValidatingWebhookConfiguration", "NetworkPolicy",
)  # fmt: skip
# The groups of which all kinds are known.
_COMPLETE: Final = ("", "apps", "batch", "networking.k8s.io", cluster_policies.GROUP)
# The similarity, from 0 to 1, from which a name counts as a misspelling of another.
_NEAR: Final = 0.8
# Pairs of apiVersion and kind whose nearest known kind is cached; a cluster has a few hundred.
MAX_CACHED_KINDS: Final = 1024


@functools.cache
def known_kinds() -> dict[tuple[str, str], ManifestKind]:
    """Return the kinds of Kubernetes and of the pod networks, by apiVersion and kind."""
    kinds = []
    for resource in load_kinds():
        read: Callable[[Object], Reading] | None = None
        if resource.kind in _BUILTIN:
            read = functools.partial(read_builtin, resource)
        elif resource.kind == "ConfigMap":
            read = _read_corefile
        kinds.append(ManifestKind(resource.group_version, resource.kind, resource.namespaced, read))
    for policy in cluster_policies.RESOURCES:
        version = f"{policy.group}/{policy.version}"
        kind = ManifestKind(version, policy.kind, namespaced=False, read=_read_cluster_policy)
        kinds.append(_custom(kind))
    for name in networks.NAMES:
        kinds += map(_custom, networks.find(name).manifest_kinds())
    return {(kind.api_version, kind.kind): kind for kind in kinds}


def kind_of(obj: Object) -> ManifestKind | str | None:
    """Return an object's kind, the problem of a misspelled one, or None for an irrelevant one."""
    version, kind = obj["apiVersion"], obj["kind"]
    if known := EXCERPTED.get((version, kind)) or known_kinds().get((version, kind)):
        return known
    meant = _meant(version, kind)
    if meant is None:
        policy = foreign.policy_kind(obj)
        return _custom(policy) if policy else None
    if meant.kind != kind:
        return f"kind: {version} has no kind {kind}; did you mean {meant.kind}?"
    is_same_group = group_of(obj) == _group(meant.api_version)
    if is_exported(obj) and is_same_group and not kind.endswith("Policy"):
        return meant  # The dump of an older cluster; its fields are checked as usual.
    return f"apiVersion: {version} has no kind {kind}; use {meant.api_version}"


@functools.lru_cache(MAX_CACHED_KINDS)
def _meant(version: str, kind: str) -> ManifestKind | None:
    """Return the known kind that an unknown one is a mistake for, unless that cannot matter."""
    group = _group(version)
    candidates = list(known_kinds().values())
    # The group of a custom resource has a dot.  It is a mistake only for a similar group.
    if "." in group and all(_group(known.api_version) != group for known in candidates):
        candidates = [
            known for known in candidates if _likeness(group, _group(known.api_version)) >= _NEAR
        ]
    if not candidates:
        return None

    def resemblance(known: ManifestKind) -> tuple[float, float]:
        return _likeness(kind, known.kind), _likeness(version, known.api_version)

    nearest = max(candidates, key=resemblance)
    is_relevant = nearest.read is not None
    if nearest.kind == kind and not is_relevant:
        return None
    if group in _COMPLETE or (is_relevant and _likeness(kind, nearest.kind) >= _NEAR):
        return nearest
    return None


def _group(api_version: str) -> str:
    return api_version.rpartition("/")[0]


def _custom(kind: ManifestKind) -> ManifestKind:
    """Return a custom resource's kind, extended to validate an object's metadata first."""
    if kind.read is None:
        return kind
    return kind._replace(read=functools.partial(read_custom, kind.read))


def _likeness(one: str, other: str) -> float:
    return SequenceMatcher(None, one.lower(), other.lower()).ratio()


def _read_corefile(obj: Object) -> Reading:
    """Keep the configuration of the cluster's DNS, and nothing of other ConfigMaps."""
    corefile = dig(obj, "data", "Corefile")
    if namespace_of(obj) not in ("kube-system", "openshift-dns") or not isinstance(corefile, str):
        return Reading()
    metadata = {"name": name_of(obj), "namespace": namespace_of(obj)}
    header = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}
    return Reading({**header, "data": {"Corefile": corefile}})


def _read_cluster_policy(obj: Object) -> Reading:
    """Validate a cluster-wide policy, and note which of its peers are not enforced."""
    schema = SCHEMAS[obj["kind"]]
    problems = []
    for path in unknown_fields(obj, schema):
        problems.append(unknown_field(dotted(path), str(path[-1]), _fields_at(schema, path[:-1])))
    # An error without a field next to others only notes that further rules were not checked.
    invalid = errors(obj)
    with_field = [str(error) for error in invalid if error.field != "<nil>"]
    problems += with_field or [error.detail for error in invalid]
    if problems:
        return Reading(problems=problems)
    subject = dig(obj, "spec", "subject")
    namespaces = dig(subject, "namespaces") or dig(subject, "pods", "namespaceSelector")
    selects = foreign.selection(dig(subject, "pods", "podSelector"), namespaces)
    return Reading(obj, unenforced=unenforced(obj), selects=selects, warnings=omissions(obj))


def _fields_at(schema: Object, path: Sequence[str | int]) -> list[str]:
    """Return the names of the fields that a schema allows in the mapping at a path."""
    for step in path:
        if isinstance(step, int):
            schema = dig(schema, "items")
        else:
            schema = dig(schema, "properties", step)
    return list(dig(schema, "properties") or ())
