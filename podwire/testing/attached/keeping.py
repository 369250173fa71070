"""Decides which of a run's objects have become somebody else's work, and must stay (pure).

A cleanup is *late* if the run did not do it while detaching.  The user may then have worked with
the run's objects for days, so any doubt keeps them.  Otherwise it takes clear evidence, because the
test's own pods and controllers also write to objects and volumes.

After a killed run, these objects stay.

An object that anybody but the run and Kubernetes has written to, even by applying the same
manifest.  An object that the run created with ``kubectl apply``, because repeating that command
leaves no trace.  ``cluster.apply`` avoids this.  A PersistentVolumeClaim, unless its volume is
known to be empty.  Files in a container or an ``emptyDir`` do not keep a pod.  Whatever a remaining
object needs, such as its owner, namespace, ConfigMaps, Secrets and claims, or the workload behind a
newer Service.
"""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.changes.records import key_of, object_of
from podwire.emulator.kube.client.meta import created_at, is_deleting, uid_of
from podwire.testing.attached import writers

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.changes.records import ObjectChange

CLAIM: Final = "PersistentVolumeClaim"
# The kind that a field refers to, either with a name or with an object that has a ``name``.
_REFERENCES: Final = {
    **dict.fromkeys(("configMap", "configMapRef", "configMapKeyRef"), "ConfigMap"),
    **dict.fromkeys(("secret", "secretName", "secretRef", "secretKeyRef"), "Secret"),
    **dict.fromkeys(("service", "serviceName"), "Service"),
    "imagePullSecrets": "Secret",
    "claimName": CLAIM,
    "volumeName": "PersistentVolume",
    "serviceAccountName": "ServiceAccount",
    "storageClassName": "StorageClass",
    "priorityClassName": "PriorityClass",
    "ingressClassName": "IngressClass",
    "gatewayClassName": "GatewayClass",
}
# These fields have references with a ``kind``.
_TYPED_REFERENCES: Final = (
    *("roleRef", "subjects", "scaleTargetRef"),
    *("parentRefs", "backendRefs", "certificateRefs"),
)


class Candidate(NamedTuple):
    """An object that a cleanup is about to delete; ``may_have_files`` applies to claims."""

    obj: Object
    writes: writers.Writes
    is_late: bool
    may_have_files: bool = False
    is_changed_only_by_pods: bool = False


def reasons_to_keep(candidates: Sequence[Candidate], others: Iterable[Object]) -> dict[str, str]:
    """Return why candidates must stay, by UID; ``others`` are objects that may depend on them."""
    doomed = {uid_of(each.obj): each for each in candidates if not is_deleting(each.obj)}
    objects = {uid_of(obj): obj for obj in others if not is_deleting(obj)}
    objects |= {uid: each.obj for uid, each in doomed.items()}
    claims = {uid: obj for uid, obj in objects.items() if obj["kind"] == CLAIM}
    by_name = defaultdict(list)
    for uid, obj in objects.items():
        by_name[obj["kind"], namespace_of(obj), name_of(obj)].append(uid)

    reasons = {uid: reason for uid, each in doomed.items() if (reason := _own_reason(each))}
    pending = [uid for uid in objects if uid not in doomed and _is_work(objects[uid])] + [*reasons]
    staying = {*pending}
    while pending:
        user = objects[pending.pop()]
        needed = [uid for key in _references(user, namespace_of(user)) for uid in by_name[key]]
        needed += [uid for uid, each in claims.items() if is_claim_of(user, each)]
        needed += [uid for uid, each in doomed.items() if _selects(user, each.obj)]
        for uid in (*needed, *owners_of(user)):
            if uid in staying or uid not in objects:
                continue
            if uid in doomed:
                if uid_of(user) not in reasons and not _protects(user, doomed[uid]):
                    continue
                reasons[uid] = f"{user['kind'].lower()}/{name_of(user)} depends on it"
            staying.add(uid)
            pending.append(uid)
    return reasons


def doubts_about(candidates: Sequence[Candidate], others: Iterable[Object]) -> dict[str, str]:
    """Return, by UID, the signs of use that can be the test's as well as the user's."""
    services = [obj for obj in others if obj["kind"] == "Service" and not owners_of(obj)]
    doubts = {}
    for each in candidates:
        if writers.is_changed_by_others(each.obj, each.writes):
            doubts[uid_of(each.obj)] = "another client has changed it"
        for service in services:
            if _selects(service, each.obj) and created_at(service) >= created_at(each.obj):
                doubts[uid_of(each.obj)] = f"service/{name_of(service)} selects it"
    return doubts


def work_of_children(objects: Sequence[Object], created: Mapping[str, writers.Writes]) -> set[str]:
    """Return the UIDs of the objects that only a test's child processes have worked on.

    ``created`` has their writes to the objects that they have created, by UID.
    """
    own = [
        obj
        for obj in objects
        if uid_of(obj) in created and not writers.is_changed_by_hand(obj, created[uid_of(obj)])
    ]
    claims = [
        claim
        for claim in objects
        if claim["kind"] == CLAIM and not writers.is_written_by_hand(claim)
        if any(is_claim_of(obj, claim) and created_at(claim) >= created_at(obj) for obj in own)
    ]
    return {*map(uid_of, (*own, *claims))}


def is_changed_only_by_pods(obj: Object, journal: Iterable[ObjectChange]) -> bool:
    """Return whether service accounts have made all updates, as with kubectl in a test's Job."""
    actors: list[str] = []
    for change in journal:
        if key_of(object_of(change)) != key_of(obj):
            continue
        if change["before"] is None:
            actors.clear()  # those of an earlier object with this name
        else:
            actors.append(change["actor"])
    return bool(actors) and all(each.startswith("system:serviceaccount:") for each in actors)


def _selects(service: Object, obj: Object) -> bool:
    """Return whether the first object is a Service for a pod, or for the pods of a workload."""
    if service["kind"] != "Service" or namespace_of(service) != namespace_of(obj):
        return False
    pod = obj if obj["kind"] == "Pod" else dig(obj, "spec", "template")
    labels = dig(pod, "metadata", "labels")
    return isinstance(labels, dict) and service_selects(dig(service, "spec", "selector"), labels)


def uses_claim(obj: Object) -> bool:
    """Return whether an object refers to a claim, which cannot be deleted while it is in use."""
    return any(kind == CLAIM for kind, _, _ in _references(obj, namespace_of(obj)))


def owners_of(obj: Object) -> set[str]:
    """Return the UIDs of an object's owners."""
    return {each["uid"] for each in obj["metadata"].get("ownerReferences") or ()}


def is_claim_of(workload: Object, claim: Object) -> bool:
    """Return whether a claim has a name that a StatefulSet gives to the claims of its pods."""
    if workload["kind"] != "StatefulSet" or namespace_of(workload) != namespace_of(claim):
        return False
    stem, _, ordinal = name_of(claim).rpartition("-")
    templates = dig(workload, "spec", "volumeClaimTemplates") or ()
    return ordinal.isdigit() and stem in (
        f"{name_of(each)}-{name_of(workload)}" for each in templates
    )


def _own_reason(candidate: Candidate) -> str:
    obj, writes = candidate.obj, candidate.writes
    if writers.is_changed_by_hand(obj, writes) and not candidate.is_changed_only_by_pods:
        tools = " with kubectl or Helm" if writers.is_tracked(obj) else ""
        return f"somebody else has changed it{tools}"
    if not candidate.is_late:
        return ""
    if writers.is_changed_by_others(obj, writes):
        return "somebody else has written to it"
    if writers.is_applied_with_kubectl(obj):
        return "it came from 'kubectl apply', which you may have repeated without leaving a trace"
    return "its volume may have your files" if candidate.may_have_files else ""


def _is_work(obj: Object) -> bool:
    """Return whether an object exists for its own sake, and not as a result of another one."""
    is_provisioned = dig(obj, "metadata", "annotations", "pv.kubernetes.io/provisioned-by")
    return not (owners_of(obj) or is_provisioned) or writers.is_written_by_hand(obj)


def _protects(user: Object, candidate: Candidate) -> bool:
    """Return whether somebody else's object keeps a candidate that it depends on."""
    if _selects(user, candidate.obj) and not owners_of(user):
        return _is_made_for(user, candidate)
    if candidate.is_late:
        return True
    if owners_of(user):
        return False
    # A test may supply what an older workload lacks, and then takes it away again.
    return candidate.obj["kind"] == CLAIM or created_at(user) >= created_at(candidate.obj)


def _is_made_for(service: Object, candidate: Candidate) -> bool:
    """Return whether the user has added a Service; a test may also serve behind an older one."""
    if created_at(service) == created_at(candidate.obj):  # timestamps have whole seconds
        return writers.is_from_kubectl_expose(service)
    is_newer = created_at(service) > created_at(candidate.obj)
    return is_newer and (candidate.is_late or writers.is_written_by_hand(service))


def _references(value: Any, namespace: str, field: str = "") -> Iterator[tuple[str, str, str]]:
    """Yield the kind, namespace and name of each object that the value of a field may refer to."""
    if isinstance(value, list):
        for item in value:
            yield from _references(item, namespace, field)
        return
    reference = value if isinstance(value, dict) else {"name": value}
    kind = reference.get("kind") if field in _TYPED_REFERENCES else _REFERENCES.get(field)
    if kind and reference.get("name"):
        for scope in (reference.get("namespace") or namespace, ""):
            yield str(kind), str(scope), str(reference["name"])
    if isinstance(value, dict):
        for key in value:
            if key not in ("metadata", "status", "data", "selector"):
                yield from _references(value[key], namespace, key)
