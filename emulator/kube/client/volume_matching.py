"""Matches PersistentVolumes to claims, for the scheduler and the volume controller; pure.

Source: k8s.io/component-helpers/storage/volume.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import quantity
from podwire.emulator.kube.apimachinery.labels import SelectorError, from_label_selector
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import annotations_of, is_deleting, labels_of, uid_of

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

# The provisioner of a class whose volumes an administrator creates.
NO_PROVISIONER: Final = "kubernetes.io/no-provisioner"


def fits(volume: Object, claim: Object) -> bool:
    """Whether an unclaimed volume satisfies a claim."""
    if volume["spec"].get("claimRef") or mismatch(volume, claim):
        return False
    try:
        selector = from_label_selector(claim["spec"].get("selector") or None)
    except SelectorError:
        return False
    return selector is None or selector.matches(labels_of(volume))


def mismatch(volume: Object, claim: Object) -> str:
    """Return why a volume does not satisfy a claim, whatever its selector; "" if it does."""
    have, want = volume["spec"], claim["spec"]
    if is_deleting(volume):
        return f'the volume is marked for deletion "{name_of(volume)}"'
    if capacity_of(volume) < quantity.parse(request_of(claim)):
        return "requested PV is too small"
    if _class_of(volume) != _class_of(claim):
        return "storageClassName does not match"
    if (have.get("volumeMode") or "Filesystem") != (want.get("volumeMode") or "Filesystem"):
        return "incompatible volumeMode"
    if not set(want.get("accessModes") or ()) <= set(have.get("accessModes") or ()):
        return "incompatible accessMode"
    return ""


def _class_of(obj: Object) -> str:
    name = obj["spec"].get("storageClassName") or ""
    return annotations_of(obj).get("volume.beta.kubernetes.io/storage-class", name)


def is_reserved_for(volume: Object, claim: Object) -> bool:
    """Whether the volume names this claim, by its uid or, if an administrator wrote it, without."""
    reference = volume["spec"].get("claimRef") or {}
    return (reference.get("namespace"), reference.get("name")) == (
        namespace_of(claim),
        name_of(claim),
    ) and reference.get("uid") in (None, "", uid_of(claim))


def claim_ref(claim: Object) -> Object:
    """Return the ``claimRef`` that reserves a volume for a claim."""
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "namespace": namespace_of(claim),
        "name": name_of(claim),
        "uid": uid_of(claim),
    }


def request_of(claim: Object) -> str:
    """Return the storage that a claim requests."""
    requests = (claim["spec"].get("resources") or {}).get("requests") or {}
    return str(requests.get("storage") or "0")


def capacity_of(volume: Object) -> Any:
    """Return the capacity of a volume in bytes."""
    return quantity.parse((volume["spec"].get("capacity") or {}).get("storage") or "0")
