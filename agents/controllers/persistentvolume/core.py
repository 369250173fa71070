"""PersistentVolumeClaims and the volumes they are bound to; a reconciler.

It also does what Rancher's local path provisioner does: each volume is a directory of the node that
the scheduler chose for the claim's first pod.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.agents.controllers.shared.core.actions import Action, Create, Delete, Emit, Patch, Plan
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.client.local_path import (
    FOLDER,
    REMOVE_FILES,
    is_provisioned,
    points_into,
)
from podwire.emulator.kube.client.meta import (
    annotations_of,
    created_at,
    is_deleting,
    labels_of,
    object_reference,
    uid_of,
)
from podwire.emulator.kube.client.placement import SELECTED_NODE, volume_fits_node
from podwire.emulator.kube.client.resource import (
    NODES,
    PERSISTENTVOLUMECLAIMS,
    PERSISTENTVOLUMES,
    STORAGECLASSES,
)
from podwire.emulator.kube.client.volume_matching import (
    NO_PROVISIONER,
    capacity_of,
    claim_ref,
    fits,
    is_reserved_for,
    mismatch,
    request_of,
)

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object

IS_DEFAULT: Final = "storageclass.kubernetes.io/is-default-class"
PROVISIONED_BY: Final = "pv.kubernetes.io/provisioned-by"
BIND_COMPLETED: Final = "pv.kubernetes.io/bind-completed"
BOUND_MARKS: Final = {
    BIND_COMPLETED: "yes",
    "pv.kubernetes.io/bound-by-controller": "yes",
}
LOCAL_PATH: Final = "rancher.io/local-path"
EVENTS: Final = (
    *("FailedBinding", "WaitForFirstConsumer", "ProvisioningFailed", "ProvisioningSucceeded"),
    *("Provisioning", "ExternalProvisioning", "ClaimLost", "VolumeMismatch"),
)
# The node with a volume's files.  Volumes stored before 0.6.0 lack it, and keep their files.
PROVISIONED_ON: Final = "local.path.provisioner/selected-node"


def default_class(name: str = "local-path") -> Object:
    """The class that a new cluster has."""
    return {
        "apiVersion": STORAGECLASSES.api_version,
        "kind": STORAGECLASSES.kind,
        "metadata": {"name": name, "annotations": {IS_DEFAULT: "true"}},
        "provisioner": LOCAL_PATH,
        "reclaimPolicy": "Delete",
        "volumeBindingMode": "WaitForFirstConsumer",
    }


def plan_claim(
    claim: Object,
    volumes: Sequence[Object],
    classes: Sequence[Object],
    node: Mapping[str, Any] | None,
) -> Plan:
    """Bind a claim, or make its volume; ``node`` is the one that its first pod will run on."""
    if is_deleting(claim):
        return Plan()
    wanted = claim["spec"].get("volumeName")
    phase = (claim.get("status") or {}).get("phase") or "Pending"
    why = ""
    if wanted:
        volume = next((each for each in volumes if name_of(each) == wanted), None)
        if volume is None or not _is_free_for(volume, claim):
            return _lost(claim) if phase == "Bound" else Plan()
        was_bound = phase != "Pending" or BIND_COMPLETED in annotations_of(claim)
        if was_bound or is_reserved_for(volume, claim) or not (why := mismatch(volume, claim)):
            return _bound(claim, volume)
    class_name = claim["spec"].get("storageClassName")
    if class_name is None:
        defaults = [each for each in classes if annotations_of(each).get(IS_DEFAULT) == "true"]
        if defaults:
            newest = max(defaults, key=created_at)
            return Plan((_patch(claim, {"spec": {"storageClassName": name_of(newest)}}),))
    if why:
        text = f'Cannot bind to requested volume "{wanted}": {why}'
        return Plan((_event(claim, "Warning", "VolumeMismatch", text),))
    found = next((each for each in classes if name_of(each) == class_name), None)
    waits = found is not None and found.get("volumeBindingMode") == "WaitForFirstConsumer"
    reserved = [each for each in volumes if is_reserved_for(each, claim)]
    if not reserved and waits and node is None:
        text = "waiting for first consumer to be created before binding"
        return Plan((_event(claim, "Normal", "WaitForFirstConsumer", text),))
    fitting = reserved or [
        each
        for each in volumes
        if fits(each, claim) and (node is None or volume_fits_node(each, node))
    ]
    if fitting:
        return _bound(claim, min(fitting, key=lambda each: (capacity_of(each), name_of(each))))
    return _provide(claim, found, node)


def _provide(claim: Object, class_: Object | None, node: Mapping[str, Any] | None) -> Plan:
    """Provision a volume, or report why that is not possible."""
    name = claim["spec"].get("storageClassName")
    if class_ is None:
        if name:
            text = f'storageclass.storage.k8s.io "{name}" not found'
            return Plan((_event(claim, "Warning", "ProvisioningFailed", text),))
        text = "no persistent volumes available for this claim and no storage class is set"
        return Plan((_event(claim, "Normal", "FailedBinding", text),))
    provisioner = class_.get("provisioner")
    if provisioner == NO_PROVISIONER:
        return Plan()
    if provisioner != LOCAL_PATH:
        text = (
            "Waiting for a volume to be created either by the external provisioner "
            f"'{provisioner}' or manually by the system administrator. If volume creation is "
            "delayed, please verify that the provisioner is running and correctly registered."
        )
        return Plan((_event(claim, "Normal", "ExternalProvisioning", text),))
    if node is None:
        text = (
            f'failed to provision volume with StorageClass "{name}": configuration error, '
            "no node was specified"
        )
        return Plan((_event(claim, "Warning", "ProvisioningFailed", text),))
    volume = _new_volume(claim, class_, node)
    key = f"{namespace_of(claim)}/{name_of(claim)}"
    begun = f'External provisioner is provisioning volume for claim "{key}"'
    done = f"Successfully provisioned volume {name_of(volume)}"
    return Plan(
        (
            _event(claim, "Normal", "Provisioning", begun),
            Create(PERSISTENTVOLUMES, volume, unless_exists=True),
            _event(claim, "Normal", "ProvisioningSucceeded", done),
        )
    )


def _new_volume(claim: Object, class_: Object, node: Mapping[str, Any]) -> Object:
    spec = claim["spec"]
    name = f"pvc-{uid_of(claim)}"
    hostname = labels_of(node).get("kubernetes.io/hostname") or name_of(node)
    here = {"key": "kubernetes.io/hostname", "operator": "In", "values": [hostname]}
    path = f"{FOLDER}/{name}_{namespace_of(claim)}_{name_of(claim)}"
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {
            "name": name,
            "annotations": {PROVISIONED_BY: LOCAL_PATH, PROVISIONED_ON: name_of(node)},
        },
        "spec": {
            "capacity": {"storage": request_of(claim)},
            "accessModes": list(spec.get("accessModes") or ()),
            "claimRef": claim_ref(claim),
            "hostPath": {"path": path, "type": "DirectoryOrCreate"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
            "persistentVolumeReclaimPolicy": class_.get("reclaimPolicy") or "Delete",
            "storageClassName": name_of(class_),
            "volumeMode": spec.get("volumeMode") or "Filesystem",
        },
    }


def plan_volume(
    volume: Object, claim: Object | None, node: Object | None = None, volumes: Sequence[Object] = ()
) -> Plan:
    """The phase of one of the ``volumes``, and its deletion.

    ``claim`` is the one that its claimRef names, and ``node`` the one that it was provisioned on.
    """
    phase = (volume.get("status") or {}).get("phase")
    if is_deleting(volume) and phase != "Bound":
        return Plan()
    reference = volume["spec"].get("claimRef") or {}
    if not reference.get("uid"):
        return Plan() if phase == "Available" else Plan((_phase(volume, "Available"),))
    if claim is not None and uid_of(claim) == reference["uid"]:
        return Plan()
    is_reclaimed = volume["spec"].get("persistentVolumeReclaimPolicy") == "Delete"
    removal = _remove_files(volume, node, volumes) if is_reclaimed else ()
    if is_deleting(volume):
        # It disappears once it is released.  The version proves that its policy is still the same.
        metadata = {"resourceVersion": volume["metadata"].get("resourceVersion")}
        body = {"metadata": metadata, "status": {"phase": "Released"}}
        return Plan((Patch.of(PERSISTENTVOLUMES, volume, body, "status"), *removal))
    if phase != "Released":
        return Plan((_phase(volume, "Released"),))
    return Plan((*removal, Delete.of(PERSISTENTVOLUMES, volume))) if is_reclaimed else Plan()


def _remove_files(
    volume: Object, node: Object | None, volumes: Sequence[Object]
) -> tuple[Patch, ...]:
    """Ask the node to remove a provisioned volume's directory, unless another volume uses it."""
    name, directory = name_of(volume), dig(volume, "spec", "hostPath", "path") or ""
    if node is None or not is_provisioned(directory, name):
        return ()
    if any(points_into(each["spec"], directory) for each in volumes if name_of(each) != name):
        return ()
    return (Patch.of(NODES, node, {"metadata": {"annotations": {REMOVE_FILES + name: directory}}}),)


def _is_free_for(volume: Object, claim: Object) -> bool:
    return not volume["spec"].get("claimRef") or is_reserved_for(volume, claim)


def _bound(claim: Object, volume: Object) -> Plan:
    """What is missing until both know of each other: the volume first, as upstream does."""
    actions: list[Action] = []
    if (volume["spec"].get("claimRef") or {}).get("uid") != uid_of(claim):
        meta = {"resourceVersion": volume["metadata"].get("resourceVersion")}
        body = {"metadata": meta, "spec": {"claimRef": claim_ref(claim)}}
        actions.append(Patch.of(PERSISTENTVOLUMES, volume, body))
    if (volume.get("status") or {}).get("phase") != "Bound":
        actions.append(_phase(volume, "Bound"))
    if claim["spec"].get("volumeName") != name_of(volume):
        spec = {"volumeName": name_of(volume)}
        actions.append(_patch(claim, {"metadata": {"annotations": BOUND_MARKS}, "spec": spec}))
    elif BIND_COMPLETED not in annotations_of(claim):
        # The user has named the volume.  Without this, the real scheduler sees an unbound claim.
        actions.append(_patch(claim, {"metadata": {"annotations": {BIND_COMPLETED: "yes"}}}))
    status = {
        "phase": "Bound",
        "accessModes": list(volume["spec"].get("accessModes") or ()),
        "capacity": dict(volume["spec"].get("capacity") or {}),
    }
    known = claim.get("status") or {}
    if {**known, **status} != known:
        actions.append(_patch(claim, {"status": status}, "status"))
    return Plan(tuple(actions))


def _lost(claim: Object) -> Plan:
    text = "Bound claim has lost its PersistentVolume. Data on the volume is lost!"
    return Plan(
        (
            _patch(claim, {"status": {"phase": "Lost"}}, "status"),
            _event(claim, "Warning", "ClaimLost", text),
        )
    )


def selected_node(claim: Mapping[str, Any]) -> str:
    """The node that the scheduler chose for a claim's first pod, "" before."""
    return annotations_of(claim).get(SELECTED_NODE, "")


def unselect_node(claim: Object) -> Patch:
    """Have the scheduler choose a node again."""
    return _patch(claim, {"metadata": {"annotations": {SELECTED_NODE: None}}})


def _phase(volume: Object, phase: str) -> Patch:
    return Patch.status(PERSISTENTVOLUMES, volume, {"phase": phase})


def _patch(claim: Object, body: Object, subresource: str = "") -> Patch:
    return Patch.of(PERSISTENTVOLUMECLAIMS, claim, body, subresource)


def _event(claim: Object, type_: str, reason: str, text: str) -> Emit:
    return Emit(object_reference(claim, PERSISTENTVOLUMECLAIMS), type_, reason, text)
