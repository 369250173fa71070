"""Rollout progress, and the revisions of a Deployment."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object

REVISION: Final = "deployment.kubernetes.io/revision"
HASH: Final = "pod-template-hash"


def progress(kind: str, obj: Object) -> tuple[str, bool]:
    """The ``rollout status`` message for an object, and whether it is complete.

    Raises UsageError if it cannot be, or for a kind without rollouts.
    """
    if kind not in ("Deployment", "DaemonSet", "StatefulSet"):
        raise UsageError(f"no status viewer has been implemented for {kind}")
    metadata, spec, status = obj["metadata"], obj["spec"], obj.get("status") or {}
    name = metadata["name"]
    if metadata.get("generation", 0) > (status.get("observedGeneration") or 0):
        what = {"Deployment": "deployment", "DaemonSet": "daemon set"}.get(kind, "statefulset")
        return f"Waiting for {what} spec update to be observed...", False
    if kind == "Deployment":
        return _of_deployment(name, spec, status)
    if kind == "DaemonSet":
        wanted = status.get("desiredNumberScheduled") or 0
        updated = status.get("updatedNumberScheduled") or 0
        available = status.get("numberAvailable") or 0
        what = f'Waiting for daemon set "{name}" rollout to finish'
        if updated < wanted:
            text = f"{what}: {updated} out of {wanted} new pods have been updated..."
            return text, False
        if available < wanted:
            return f"{what}: {available} of {wanted} updated pods are available...", False
        return f'daemon set "{name}" successfully rolled out', True
    ready, wanted = status.get("readyReplicas") or 0, spec.get("replicas", 1)
    if ready < wanted:
        return f"Waiting for {wanted - ready} pods to be ready...", False
    return (
        f"statefulset rolling update complete {wanted} pods at revision "
        f"{status.get('updateRevision')}...",
        True,
    )


def _of_deployment(name: str, spec: Object, status: Object) -> tuple[str, bool]:
    for condition in status.get("conditions") or ():
        if condition.get("reason") == "ProgressDeadlineExceeded":
            raise UsageError(f'deployment "{name}" exceeded its progress deadline')
    wanted = spec.get("replicas", 1)
    updated, total = status.get("updatedReplicas") or 0, status.get("replicas") or 0
    available = status.get("availableReplicas") or 0
    what = f'Waiting for deployment "{name}" rollout to finish'
    if updated < wanted:
        return f"{what}: {updated} out of {wanted} new replicas have been updated...", False
    if total > updated:
        left = total - updated
        return f"{what}: {left} old replicas are pending termination...", False
    if available < updated:
        return f"{what}: {available} of {updated} updated replicas are available...", False
    return f'deployment "{name}" successfully rolled out', True


def revision(replica_set: Object) -> int:
    """The revision of a ReplicaSet, 0 if it has none."""
    text = (replica_set["metadata"].get("annotations") or {}).get(REVISION, "0")
    return int(text) if str(text).isdecimal() else 0


def revisions(deployment: Object, replica_sets: Iterable[Object]) -> list[Object]:
    """The ReplicaSets of a Deployment with a revision, the newest last."""
    uid = deployment["metadata"]["uid"]
    owned = [
        each
        for each in replica_sets
        if any(owner["uid"] == uid for owner in each["metadata"].get("ownerReferences") or ())
    ]
    return sorted((each for each in owned if revision(each)), key=revision)


def template(replica_set: Object) -> Object:
    """The pod template of a ReplicaSet as its Deployment had it."""
    found = replica_set["spec"]["template"]
    labels = {k: v for k, v in found["metadata"].get("labels", {}).items() if k != HASH}
    return {**found, "metadata": {**found["metadata"], "labels": labels}}
