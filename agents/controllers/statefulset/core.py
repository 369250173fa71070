"""The pods and claims of a StatefulSet; a reconciler.

Source: k8s.io/kubernetes/pkg/controller/statefulset.  Pods are created in order and deleted in
reverse, each when those before it are available; with the policy Parallel concurrently.
"""

from __future__ import annotations

import copy
import re
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.controllers.shared.core.actions import Patch, soonest
from podwire.agents.controllers.shared.core.pods import available_in_s, is_finished, is_ready
from podwire.agents.controllers.shared.core.revisions import REVISION_HASH
from podwire.agents.controllers.shared.core.template import template_hash
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import is_deleting, labels_of, owner_reference, uid_of
from podwire.emulator.kube.client.resource import PODS, STATEFULSETS

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

POD_NAME = "statefulset.kubernetes.io/pod-name"
POD_INDEX = "apps.kubernetes.io/pod-index"


class SetPlan(NamedTuple):
    """Ordinals that lack their pod, and pods to delete; then look again after ``again_s``."""

    create: tuple[int, ...] = ()
    delete: tuple[Object, ...] = ()
    again_s: float | None = None


def ordinal_of(owner: Mapping[str, Any], pod: Mapping[str, Any]) -> int | None:
    """The number at the end of a pod's name; None if that is not one of the set's names."""
    found = re.fullmatch(rf"{re.escape(name_of(owner))}-(0|[1-9]\d*)", name_of(pod), re.ASCII)
    return int(found[1]) if found else None


def wanted_ordinals(owner: Mapping[str, Any]) -> range:
    """The ordinals that should have a pod."""
    spec = owner["spec"]
    start = int((spec.get("ordinals") or {}).get("start") or 0)
    replicas = spec.get("replicas")
    return range(start, start + (1 if replicas is None else int(replicas)))


def update_hash(owner: Mapping[str, Any]) -> str:
    """The hash of today's template."""
    return template_hash(owner["spec"].get("template") or {})


def revision_name(owner: Mapping[str, Any], hash_: str) -> str:
    """The name of the ControllerRevision, which pods carry as a label."""
    return f"{name_of(owner)}-{hash_}"


def partition_of(owner: Mapping[str, Any]) -> int | None:
    """Pods below this ordinal keep the old template; None if nothing is updated by itself."""
    strategy = owner["spec"].get("updateStrategy") or {}
    if strategy.get("type", "RollingUpdate") != "RollingUpdate":
        return None
    above = int((strategy.get("rollingUpdate") or {}).get("partition") or 0)
    return wanted_ordinals(owner).start + above


def plan_pods(owner: Object, pods: Sequence[Object], revision: str, now: float) -> SetPlan:
    """What to do next; ``revision`` is the name of today's."""
    in_order = owner["spec"].get("podManagementPolicy") != "Parallel"
    min_ready_s = int(owner["spec"].get("minReadySeconds") or 0)
    by_ordinal = {number: p for p in pods if (number := ordinal_of(owner, p)) is not None}
    wanted = wanted_ordinals(owner)
    create: list[int] = []
    delete: list[Object] = []
    waits: list[float | None] = []

    def plan() -> SetPlan:
        return SetPlan(tuple(create), tuple(delete), soonest(*waits))

    def is_healthy(pod: Object) -> bool:
        wait_s = available_in_s(pod, min_ready_s, now)
        waits.append(wait_s or None)
        return wait_s == 0.0 and not is_deleting(pod)

    for number in wanted:
        pod = by_ordinal.get(number)
        if pod is None:
            create.append(number)
        elif is_finished(pod) and not is_deleting(pod):
            delete.append(pod)
        elif is_healthy(pod):
            continue
        if in_order:
            return plan()
    surplus = sorted(by_ordinal.keys() - set(wanted), reverse=True)
    sick = [number for number in surplus if not is_healthy(by_ordinal[number])]
    for number in surplus:
        pod = by_ordinal[number]
        if in_order and number in sick[:-1]:
            return plan()  # until it is healthy again: of those that are not, only the first goes
        if not is_deleting(pod):
            delete.append(pod)
        if in_order:
            return plan()
    lowest = partition_of(owner)
    if lowest is None or create or delete:
        return plan()
    for number in reversed(wanted):
        pod = by_ordinal[number]
        if number < lowest:
            break
        if labels_of(pod).get(REVISION_HASH) != revision and not is_deleting(pod):
            delete.append(pod)
            break
        if not is_healthy(pod):
            break
    return plan()


def make_pod(owner: Object, ordinal: int, template: Mapping[str, Any], revision: str) -> Object:
    """The pod of an ordinal; its volumes are the claims that ``make_claims`` returns."""
    name = f"{name_of(owner)}-{ordinal}"
    meta = template.get("metadata") or {}
    metadata: Object = {
        "name": name,
        "generateName": f"{name_of(owner)}-",
        "namespace": namespace_of(owner),
        "labels": {
            **(meta.get("labels") or {}),
            POD_INDEX: str(ordinal),
            REVISION_HASH: revision,
            POD_NAME: name,
        },
        "ownerReferences": [owner_reference(owner, STATEFULSETS)],
    }
    for field in ("annotations", "finalizers"):
        if meta.get(field):
            metadata[field] = copy.deepcopy(meta[field])
    spec = copy.deepcopy(dict(template.get("spec") or {}))
    spec["hostname"] = name
    if owner["spec"].get("serviceName"):
        spec["subdomain"] = owner["spec"]["serviceName"]
    claims = {
        name_of(each): {"claimName": f"{name_of(each)}-{name}"}
        for each in owner["spec"].get("volumeClaimTemplates") or ()
    }
    others = [each for each in spec.get("volumes") or () if each["name"] not in claims]
    mounted = [{"name": key, "persistentVolumeClaim": claim} for key, claim in claims.items()]
    if mounted or others:
        spec["volumes"] = [*mounted, *others]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def restore_identity(owner: Object, pod: Object) -> Patch | None:
    """Return the patch that restores the labels by which a Service selects a single pod."""
    if is_deleting(pod) or labels_of(pod).get(POD_NAME) == name_of(pod):
        return None
    labels = {POD_NAME: name_of(pod), POD_INDEX: str(ordinal_of(owner, pod))}
    return Patch.of(PODS, pod, {"metadata": {"uid": uid_of(pod), "labels": labels}})


def make_claims(owner: Object, ordinal: int) -> list[Object]:
    """The claims of an ordinal's pod, which outlive it."""
    chosen = (owner["spec"].get("selector") or {}).get("matchLabels") or {}
    made = []
    for template in owner["spec"].get("volumeClaimTemplates") or ():
        meta = template["metadata"]
        metadata: Object = {
            "name": f"{meta['name']}-{name_of(owner)}-{ordinal}",
            "namespace": namespace_of(owner),
            "labels": {**(meta.get("labels") or {}), **chosen},
        }
        if meta.get("annotations"):
            metadata["annotations"] = dict(meta["annotations"])
        if retention_of(owner, "whenDeleted") == "Delete":
            metadata["ownerReferences"] = [owner_reference(owner, STATEFULSETS)]
        made.append(
            {
                "apiVersion": "v1",
                "kind": "PersistentVolumeClaim",
                "metadata": metadata,
                "spec": copy.deepcopy(template["spec"]),
            }
        )
    return made


def claim_owners(owner: Object, pod: Object, claim: Object) -> list[Object]:
    """Return the ownerReferences that the retention policy wants for a claim of a pod.

    The garbage collector deletes the claim with its owner: with the pod if that is being scaled
    away, else with the set.  A claim that something else controls gets neither as an owner.
    """
    references = claim["metadata"].get("ownerReferences") or ()
    others = [each for each in references if each.get("uid") not in (uid_of(owner), uid_of(pod))]
    if any(each.get("controller") for each in others):
        return others
    is_surplus = ordinal_of(owner, pod) not in wanted_ordinals(owner)
    if is_surplus and retention_of(owner, "whenScaled") == "Delete":
        return [*others, owner_reference(pod, PODS)]
    if retention_of(owner, "whenDeleted") == "Delete":
        return [*others, owner_reference(owner, STATEFULSETS)]
    return others


def retention_of(owner: Mapping[str, Any], when: str) -> str:
    """``Retain`` or ``Delete``: what becomes of claims ``whenDeleted`` or ``whenScaled``."""
    policy = owner["spec"].get("persistentVolumeClaimRetentionPolicy") or {}
    return str(policy.get(when) or "Retain")


def set_status(owner: Object, pods: Sequence[Object], revision: str, now: float) -> Object:
    """The status; a rolling update is over when every pod is ready and from today's template.

    With the strategy OnDelete, ``currentRevision`` never advances, as in Kubernetes 1.34.
    """
    min_ready_s = int(owner["spec"].get("minReadySeconds") or 0)
    known = owner.get("status") or {}
    current = known.get("currentRevision") or revision
    alive = [pod for pod in pods if not is_finished(pod)]
    ready = sum(is_ready(pod) for pod in alive)
    staying = [labels_of(pod).get(REVISION_HASH) for pod in alive if not is_deleting(pod)]
    updated = staying.count(revision)
    wanted = len(wanted_ordinals(owner))
    if updated == ready == len(alive) == wanted and partition_of(owner) is not None:
        current = revision
    status: Object = {
        "observedGeneration": owner["metadata"].get("generation", 0),
        "replicas": len(alive),
        "availableReplicas": sum(available_in_s(pod, min_ready_s, now) == 0.0 for pod in alive),
        "currentRevision": current,
        "updateRevision": revision,
        "collisionCount": 0,
    }
    counts = {
        "readyReplicas": ready,
        "currentReplicas": staying.count(current),
        "updatedReplicas": updated,
    }
    return status | {key: value for key, value in counts.items() if value}
