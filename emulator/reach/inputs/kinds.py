"""The kinds that can affect connections, and the detection of misspelled ones."""

from __future__ import annotations

import functools
from difflib import SequenceMatcher
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.agents.pod_network.manifests import ManifestKind, Reading, unknown_field
from podwire.emulator.kube.apimachinery.fielderrors import dotted
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.apimachinery.schema.structural import unknown_fields
from podwire.emulator.kube.cluster_policy import kinds as cluster_policies
from podwire.emulator.kube.cluster_policy.definitions import SCHEMAS
from podwire.emulator.kube.cluster_policy.validation import errors, omissions, unenforced
from podwire.emulator.reach.inputs import foreign
from podwire.emulator.reach.inputs.model import group_of
from podwire.emulator.reach.inputs.validation import is_exported, read_builtin, read_custom

if TYPE_CHECKING:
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
    found = []
    for each in load_kinds():
        other = _read_corefile if each.kind == "ConfigMap" else None
        read = functools.partial(read_builtin, each) if each.kind in _BUILTIN else other
        found.append(ManifestKind(each.group_version, each.kind, each.namespaced, read))
    for policy in cluster_policies.RESOURCES:
        version = f"{policy.group}/{policy.version}"
        found.append(_custom(ManifestKind(version, policy.kind, False, _read_cluster_policy)))
    for name in networks.NAMES:
        found += map(_custom, networks.find(name).manifest_kinds())
    return {(each.api_version, each.kind): each for each in found}


def kind_of(obj: Object) -> ManifestKind | str | None:
    """Return an object's kind, the problem of a misspelled one, or None for an irrelevant one."""
    version, kind = obj["apiVersion"], obj["kind"]
    if known := known_kinds().get((version, kind)):
        return known
    meant = _meant(version, kind)
    if meant is None:
        policy = foreign.policy_kind(obj)
        return _custom(policy) if policy else None
    if meant.kind != kind:
        return f"kind: {version} has no kind {kind}; did you mean {meant.kind}?"
    is_same_group = group_of(obj) == meant.api_version.rpartition("/")[0]
    if is_exported(obj) and is_same_group and not kind.endswith("Policy"):
        return meant  # The dump of an older cluster; its fields are checked as usual.
    return f"apiVersion: {version} has no kind {kind}; use {meant.api_version}"


@functools.lru_cache(MAX_CACHED_KINDS)
def _meant(version: str, kind: str) -> ManifestKind | None:
    """Return the relevant kind that an unknown one is a mistake for."""
    group = version.rpartition("/")[0]
    groups = {each: each.api_version.rpartition("/")[0] for each in known_kinds().values()}
    # The group of a custom resource has a dot.
    is_foreign = "." in group and group not in groups.values()
    near = [each for each in groups if not is_foreign or _likeness(group, groups[each]) >= _NEAR]

    def rank(each: ManifestKind) -> tuple[float, float]:
        return _likeness(kind, each.kind), _likeness(version, each.api_version)

    best = max(near, key=rank, default=None)
    if best is None or (best.kind == kind and best.read is None):
        return None
    is_mistake = group in _COMPLETE or (best.read is not None and rank(best)[0] >= _NEAR)
    return best if is_mistake else None


def _custom(kind: ManifestKind) -> ManifestKind:
    return kind._replace(read=functools.partial(read_custom, kind.read)) if kind.read else kind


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
    found = []
    for path in unknown_fields(obj, SCHEMAS[obj["kind"]]):
        schema = SCHEMAS[obj["kind"]]
        for step in path[:-1]:
            schema = dig(schema, *(("items",) if isinstance(step, int) else ("properties", step)))
        found.append(unknown_field(dotted(path), str(path[-1]), dig(schema, "properties") or ()))
    # An error without a field next to others only notes that further rules were not checked.
    invalid = errors(obj)
    found += [str(each) for each in invalid if each.field != "<nil>"] or [e.detail for e in invalid]
    if found:
        return Reading(problems=found)
    subject = dig(obj, "spec", "subject")
    namespaces = dig(subject, "namespaces") or dig(subject, "pods", "namespaceSelector")
    selects = foreign.selection(dig(subject, "pods", "podSelector"), namespaces)
    return Reading(obj, (), unenforced(obj), selects, omissions(obj))
