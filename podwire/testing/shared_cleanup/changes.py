"""Decides what a test has changed in a shared cluster, and what the original objects look like."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.changes.runs import COUNTERS, METADATA
from podwire.emulator.kube.client.meta import controller_of, is_deleting
from podwire.emulator.kube.metallb import roster
from podwire.testing.cleanup import Changes

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.testing.cleanup import Stored

# Prefixes of the annotations that the cluster maintains on nodes and on objects with a controller.
MAINTAINED: Final = (
    "podwire.dev/",
    "flannel.alpha.coreos.com/",
    "projectcalico.org/IPv",
    "cni.projectcalico.org/",
    "volumes.kubernetes.io/",
    "node.alpha.kubernetes.io/",
    "deployment.kubernetes.io/",
)
# The namespaces of the leases that kubelets and the control plane renew.
SYSTEM_LEASES: Final = ("kube-node-lease", "kube-system")
# Taints that reflect a node's health, which a fault of an earlier test may have left.
NODE_STATES: Final = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")
# Controllers replace these at any time; those of existing owners do not belong to the test.
REPLACEABLE: Final = ("pods", "endpointslices")


def compare(before: Mapping[str, Stored], now: Mapping[str, Stored]) -> Changes:
    """Return what must be undone."""
    names = {(each.resource.kind, *each.address[1:]) for each in before.values()}
    found = Changes(before, now, restored, [], [], [])
    for key, each in now.items():
        if key in before or _is_system_state(each):
            continue
        owner, namespace = controller_of(each.obj), each.address[1]
        is_replacement = (
            owner is not None
            and each.resource.plural in REPLACEABLE
            and any((owner["kind"], where, owner["name"]) in names for where in (namespace, ""))
        )
        if not is_replacement:
            found.added.append(key)
    for key, old in before.items():
        new = now.get(key)
        if new is old or _is_system_state(old) or is_deleting(old.obj):
            continue
        if new is None or is_deleting(new.obj):
            if not _is_derived(old, names):
                found.deleted.append(key)
        elif not _is_maintained(old, names) and restored(old, new) != new.obj:
            found.modified.append(key)
    return found


def _is_system_state(stored: Stored) -> bool:
    """Whether the cluster creates, updates and deletes the object by itself."""
    if stored.resource.plural == "configmaps":
        return tuple(stored.address[1:]) == (roster.NAMESPACE, roster.NAME)
    if stored.resource.plural == "ipaddresses":
        labels = stored.metadata.get("labels") or {}
        return labels.get("ipaddress.kubernetes.io/managed-by") == "ipallocator.k8s.io"
    return stored.resource.plural == "leases" and stored.address[1] in SYSTEM_LEASES


def _is_maintained(stored: Stored, names: set[tuple[str, str, str]]) -> bool:
    """Whether the cluster keeps the object up to date."""
    plural = stored.resource.plural
    return plural == "endpointslices" or (
        plural == "endpoints" and ("Service", *stored.address[1:]) in names
    )


def _is_derived(stored: Stored, names: set[tuple[str, str, str]]) -> bool:
    """Whether the cluster recreates the object when it is needed."""
    return controller_of(stored.obj) is not None or _is_maintained(stored, names)


def restored(old: Stored, new: Stored) -> Object:
    """Return the current object with the test's changes undone."""
    if old.resource.plural == "nodes":  # the rest belongs to the kubelet and the pod network
        wanted = old.obj.get("spec") or {}
        taints = [each for each in wanted.get("taints") or () if each["key"] not in NODE_STATES]
        spec = _with(new.obj.get("spec") or {}, wanted, ("unschedulable",))
        spec = _with(spec, {"taints": taints} if taints else {}, ("taints",))
        return {**new.obj, "metadata": _restored_metadata(old, new), "spec": spec}
    if controller_of(old.obj) is not None:
        return {**new.obj, "metadata": _restored_metadata(old, new)}
    metadata = _with(new.metadata, old.metadata, METADATA)
    annotations = _with(
        metadata.get("annotations") or {}, new.metadata.get("annotations") or {}, COUNTERS
    )
    if annotations:
        metadata["annotations"] = annotations
    return _with({**old.obj, "metadata": metadata}, new.obj, ("status",))


def _restored_metadata(old: Stored, new: Stored) -> Object:
    """Undo the test's changes to the metadata of an object that the cluster also writes."""
    before, now = (each.metadata.get("annotations") or {} for each in (old, new))
    # An annotation that overwrites a maintained value is the user's.
    of_users = tuple(
        key for key in before | now if not key.startswith(MAINTAINED) or key.endswith("-overwrite")
    )
    metadata = _with(new.metadata, old.metadata, ("labels", "finalizers"))
    if (annotations := _with(now, before, of_users)) != now:
        metadata["annotations"] = annotations
    return metadata


def _with(target: Object, source: Object, fields: tuple[str, ...]) -> Object:
    """Return a copy of ``target`` in which ``fields`` are as in ``source``, or absent."""
    kept = {name: value for name, value in target.items() if name not in fields}
    return kept | {name: source[name] for name in fields if name in source}
