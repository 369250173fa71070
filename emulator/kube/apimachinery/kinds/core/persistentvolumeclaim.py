"""PersistentVolumeClaim (pkg/registry/core/persistentvolumeclaim)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery import status as errors
from podwire.emulator.kube.apimachinery.columns import (
    AGE,
    NAME,
    Column,
    Printer,
    age_of,
    unset_if_empty,
    wide,
)
from podwire.emulator.kube.apimachinery.kinds.core.accessmodes import access_modes
from podwire.emulator.kube.apimachinery.kinds.core.validation.claims import validate_claim_spec
from podwire.emulator.kube.apimachinery.kinds.statuses import amounts, default_phase
from podwire.emulator.kube.apimachinery.kinds.storage.storageclass import KIND as STORAGE_CLASS
from podwire.emulator.kube.apimachinery.objects import (
    add_finalizer,
    copy_json,
    dig,
    name_of,
    set_default,
    sub,
)
from podwire.emulator.kube.apimachinery.quantity import parse
from podwire.emulator.kube.apimachinery.resources import STATUS, ResourceType, Strategy

if TYPE_CHECKING:
    from fractions import Fraction

    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import Lister

# Keeps a claim as long as pods use it.
PROTECTION: Final = "kubernetes.io/pvc-protection"
_CLASS_ANNOTATION: Final = "volume.beta.kubernetes.io/storage-class"


def _set_defaults(obj: Object) -> None:
    set_default(sub(obj, "spec"), "volumeMode", "Filesystem")
    set_default(sub(obj, "status"), "phase", "Pending")


def _prepare_for_create(obj: Object) -> None:
    """What the admission plug-in StorageObjectInUseProtection adds."""
    add_finalizer(obj, PROTECTION)


def _validate(obj: Object) -> list[FieldError]:
    return validate_claim_spec(obj.get("spec") or {}, "spec")


def _size(amounts: Object | None) -> Fraction:
    return parse((amounts or {}).get("storage") or 0)


def _requested_size(claim: Object) -> Fraction:
    return _size(dig(claim, "spec", "resources", "requests"))


def _validate_update(new: Object, old: Object) -> list[FieldError]:
    """A class and a volume can be added once; a bound claim can grow."""
    out: list[FieldError] = []
    if _immutable_part(new, old) != _immutable_part(old, old):
        text = (
            "spec is immutable after creation except resources.requests and "
            "volumeAttributesClassName for bound claims"
        )
        out.append(fe.forbidden("spec", text))
    # A request that has not been fulfilled yet can be reduced again.
    size, capacity = _requested_size(new), _size(dig(old, "status", "capacity"))
    if size < _requested_size(old) and size <= capacity:
        text = "field can not be less than status.capacity"
        out.append(fe.forbidden("spec.resources.requests.storage", text))
    return out


def _immutable_part(claim: Object, old: Object) -> Object:
    """Return a claim's spec without the fields that an update of ``old`` may change."""
    spec: Object = copy_json(claim.get("spec") or {})
    for field in ("volumeName", "storageClassName"):
        if not dig(old, "spec", field):
            spec.pop(field, None)
    if dig(old, "status", "phase") == "Bound":
        spec.pop("volumeAttributesClassName", None)
        sub(sub(spec, "resources"), "requests").pop("storage", None)
    return spec


def _admit_resize(new: Object, old: Object, lister: Lister) -> None:
    """Raise StatusError 403 if a claim grows although its class does not allow expansion."""
    if _requested_size(new) <= _requested_size(old):
        return
    name = dig(old, "metadata", "annotations", _CLASS_ANNOTATION)
    name = name or dig(old, "spec", "storageClassName")
    storage_class = lister(STORAGE_CLASS, "", name) if name else None
    if not dig(storage_class, "allowVolumeExpansion"):
        text = (
            "only dynamically provisioned pvc can be resized and the storageclass that provisions "
            "the pvc must support resize"
        )
        raise errors.forbidden("persistentvolumeclaims", "", name_of(old), text)


def _row(obj: Object, now: float) -> list[Any]:
    spec, status = obj.get("spec") or {}, obj.get("status") or {}
    phase = "Terminating" if dig(obj, "metadata", "deletionTimestamp") else status.get("phase", "")
    bound = bool(spec.get("volumeName"))
    return [
        name_of(obj),
        phase,
        spec.get("volumeName", ""),
        str(dig(status, "capacity", "storage") or "") if bound else "",
        access_modes(status.get("accessModes")) if bound else "",
        spec.get("storageClassName") or "",
        unset_if_empty(spec.get("volumeAttributesClassName")),
        age_of(obj, now),
        unset_if_empty(spec.get("volumeMode")),
    ]


KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="PersistentVolumeClaim",
    plural="persistentvolumeclaims",
    short_names=("pvc",),
    subresources=(STATUS,),
    schema="core.v1.PersistentVolumeClaim",
    printer=Printer(
        (
            NAME,
            Column("Status", "phase represents the current phase."),
            Column("Volume", "volumeName is the binding reference."),
            Column("Capacity", "capacity of the underlying volume."),
            Column("Access Modes", "accessModes of the volume."),
            Column("StorageClass", "Name of the StorageClass."),
            Column("VolumeAttributesClass", "Name of the VolumeAttributesClass."),
            AGE,
            wide("VolumeMode", "Filesystem or Block."),
        ),
        _row,
    ),
    strategy=Strategy(
        set_defaults=_set_defaults,
        prepare_for_create=_prepare_for_create,
        validate=_validate,
        validate_update=_validate_update,
        admit_update=_admit_resize,
        return_deleted_object=True,
        prepare_status=default_phase,
        validate_status=amounts("capacity"),
    ),
)
