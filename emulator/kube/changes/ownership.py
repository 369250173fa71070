"""Decides which objects belong to a test, and whose work a deletion would take with it (pure).

An owner reference alone does not make an object the test's: a ReplicaSet adopts the user's pod, and
the user may name the test's object as an owner.  The garbage collector would delete both.

So a test owns only what it has created, and what controllers have *generated* for that.  No field
records the difference, so it is inferred: a generated object is not older than its controller, and
has the name or label that the controller would give it, or else no trace of kubectl or Helm.
"""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.labels import from_label_selector
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.changes.runs import LAST_APPLIED, marks_of
from podwire.emulator.kube.client.meta import (
    controller_of,
    created_at,
    is_deleting,
    labels_of,
    uid_of,
)

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator

    from podwire.emulator.kube.apimachinery.objects import Object

CLAIM: Final = "PersistentVolumeClaim"
CONTAINERS: Final = ("Namespace", "CustomResourceDefinition")
_WORKLOADS: Final = ("ReplicaSet", "ReplicationController", "StatefulSet", "DaemonSet", "Job")
# The kind that each built-in controller adopts, if an object of it has no controller.
_ADOPTED: Final = {**dict.fromkeys(_WORKLOADS, "Pod"), "Deployment": "ReplicaSet"}
_WORKLOAD_GROUPS: Final = ("", "apps", "batch", "extensions")
# So many characters of a workload's name are also in the longest names of its pods.
_UNABRIDGED: Final = 40
# Controllers create these in each namespace, by kind and name.
_IN_EVERY_NAMESPACE: Final = (("ServiceAccount", "default"), ("ConfigMap", "kube-root-ca.crt"))
# What programs and the pod network keep about running pods.
_OF_PODS: Final = ("Lease", "WorkloadEndpoint")


def owners_of(obj: Object) -> set[str]:
    """Return the UIDs of an object's owners."""
    return {each["uid"] for each in items(obj, "metadata", "ownerReferences")}


def with_derived(
    roots: Iterable[str], objects: Collection[Object], excluded: Collection[str] = ()
) -> set[str]:
    """Return the UIDs ``roots``, and those of what controllers have created for these objects."""
    by_uid = {uid_of(obj): obj for obj in objects}
    derived = defaultdict(list)
    claims = [obj for obj in objects if obj["kind"] == CLAIM]
    for uid, obj in by_uid.items():
        if (controller := controller_of(obj)) and _is_generated(obj):
            owner = by_uid.get(controller["uid"])
            if owner is None or created_at(obj) >= created_at(owner):
                derived[controller["uid"]].append(uid)
        if obj["kind"] == "StatefulSet":
            derived[uid] += (uid_of(claim) for claim in claims if _is_claim_of(obj, claim))
    found: set[str] = set()
    pending = [*roots]
    while pending:
        if (uid := pending.pop()) not in found and uid not in excluded:
            found.add(uid)
            pending += derived[uid]
    return found


def _is_written_by_hand(obj: Object) -> bool:
    """Return whether kubectl or Helm has written an object."""
    return any(key.startswith(("kubectl", "helm/", LAST_APPLIED)) for key in marks_of(obj))


def _is_generated(obj: Object) -> bool:
    """Return whether an object's controller has created it, and not only adopted it."""
    if (controller := controller_of(obj)) is None:
        return False
    if obj["kind"] == "Pod" and controller["kind"] in _WORKLOADS:
        return is_named_after(obj, controller["name"])
    if obj["kind"] == "ReplicaSet" and controller["kind"] == "Deployment":
        return "pod-template-hash" in labels_of(obj)
    # A revision has a copy of its workload's annotations.
    return obj["kind"] == "ControllerRevision" or not _is_written_by_hand(obj)


def is_named_after(obj: Object, workload: str) -> bool:
    """Return whether a pod or ReplicaSet has a name that this workload would have generated."""
    if obj["kind"] == "ReplicaSet":
        return name_of(obj) == f"{workload}-{labels_of(obj).get('pod-template-hash')}"
    return str(obj["metadata"].get("generateName", "")).startswith(f"{workload}-"[:_UNABRIDGED])


def _is_claim_of(workload: Object, claim: Object) -> bool:
    """Return whether a StatefulSet has created a claim, which need not have an owner."""
    stem, _, ordinal = name_of(claim).rpartition("-")
    templates = items(workload, "spec", "volumeClaimTemplates")
    selector = dig(workload, "spec", "selector", "matchLabels") or {}
    return (
        namespace_of(workload) == namespace_of(claim)
        and ordinal.isdigit()
        and stem in (f"{name_of(each)}-{name_of(workload)}" for each in templates)
        and selector.items() <= labels_of(claim).items()
        and created_at(claim) >= created_at(workload)
        and not _is_written_by_hand(claim)
    )


def foreign_content(
    container: Object, objects: Collection[Object], own: Collection[str]
) -> Object | None:
    """Return somebody else's object in a namespace, or of a definition; ``own`` has UIDs."""
    services = {(namespace_of(obj), name_of(obj)) for obj in objects if obj["kind"] == "Service"}
    for obj in objects:
        if uid_of(obj) in own or is_deleting(obj) or not _contains(container, obj):
            continue
        is_derived = container["kind"] == "Namespace" and _is_generated(obj)
        if not is_derived and not _is_automatic(obj, services):
            return obj
    return None


def _is_automatic(obj: Object, services: Collection[tuple[str, str]]) -> bool:
    """Return whether the cluster has put an object without an owner into its namespace."""
    if _is_written_by_hand(obj):
        return False
    if obj["kind"] == "Endpoints":
        is_managed = "endpoints.kubernetes.io/managed-by" in labels_of(obj)
        return is_managed or (namespace_of(obj), name_of(obj)) in services
    if obj["kind"] == "Secret":  # until 2021, each service account had one
        is_token = obj.get("type") == "kubernetes.io/service-account-token"
        return is_token and "-token-" in name_of(obj)
    return obj["kind"] in _OF_PODS or (obj["kind"], name_of(obj)) in _IN_EVERY_NAMESPACE


def _contains(container: Object, obj: Object) -> bool:
    if container["kind"] == "Namespace":
        return namespace_of(obj) == name_of(container)
    defined = dig(container, "spec", "group"), dig(container, "spec", "names", "kind")
    return defined == (obj["apiVersion"].partition("/")[0], obj["kind"])


def is_replaceable(obj: Object) -> bool:
    """Return whether a controller replaces an object, so that deleting it is only a fault."""
    controller = controller_of(obj)
    if controller is None or controller["kind"] == "CronJob":
        return False
    if obj["kind"] == CLAIM:
        return False  # its replacement would be empty
    if _ADOPTED.get(controller["kind"]) == obj["kind"] and not _is_generated(obj):
        return False  # its replacement would come from another template
    return dig(obj, "status", "phase") not in ("Succeeded", "Failed")


def has_new_owners(old: Object | None, new: Object) -> bool:
    """Return whether an update names other owners, after which the garbage collector deletes it."""
    before, after = (items(each, "metadata", "ownerReferences") for each in (old, new))
    return old is not None and bool(after) and after != before


def may_cause_adoption(old: Object | None, new: Object) -> bool:
    """Return whether a write sets a workload's selector, or changes the labels of an orphan."""
    if _is_workload(new) and dig(old, "spec", "selector") != dig(new, "spec", "selector"):
        return True
    is_orphan = new["kind"] in _ADOPTED.values() and controller_of(new) is None
    return is_orphan and old is not None and labels_of(old) != labels_of(new)


def adoptions(
    old: Object | None, new: Object, objects: Iterable[Object]
) -> Iterator[tuple[Object, Object]]:
    """Yield each workload with the object that it adopts because of a write."""
    for other in objects:
        if _adopts(new, other) and not (old and _adopts(old, other)):
            yield new, other
        if old and _adopts(other, new) and not _adopts(other, old):
            yield other, new


def _is_workload(obj: Object) -> bool:
    return obj["kind"] in _ADOPTED and obj["apiVersion"].rpartition("/")[0] in _WORKLOAD_GROUPS


def _adopts(workload: Object, obj: Object) -> bool:
    if not _is_workload(workload) or _ADOPTED[workload["kind"]] != obj["kind"]:
        return False
    if controller_of(obj) or is_deleting(obj) or is_deleting(workload):
        return False
    stem, _, ordinal = name_of(obj).rpartition("-")
    if workload["kind"] == "StatefulSet" and not (stem == name_of(workload) and ordinal.isdigit()):
        return False
    given = dig(workload, "spec", "selector")
    is_plain = workload["kind"] == "ReplicationController"
    selector = from_label_selector({"matchLabels": given} if is_plain else given)
    is_selected = selector is not None and selector.matches(labels_of(obj))
    return is_selected and namespace_of(workload) == namespace_of(obj)


def foreign_loss(
    obj: Object, objects: Collection[Object], created: Iterable[str], *, orphans: bool
) -> Object | None:
    """Return somebody else's object that would go if a test deleted ``obj``.

    ``created`` has the UIDs of the test's objects.  With ``orphans``, the dependents stay.
    """
    own = with_derived(created, objects)
    if uid_of(obj) not in own:
        return obj
    if obj["kind"] in CONTAINERS and (content := foreign_content(obj, objects, own)):
        return content
    going = set() if orphans else with_derived([uid_of(obj)], objects)
    for other in objects:
        owners = owners_of(other)
        if owners and owners <= going and uid_of(other) not in own and not is_deleting(other):
            return other
    return None


def label_of(obj: Object) -> str:
    """Name an object in a message."""
    return f"{obj['kind'].lower()}/{name_of(obj)}"
