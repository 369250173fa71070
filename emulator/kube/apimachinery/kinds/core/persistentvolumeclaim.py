"""PersistentVolumeClaim (pkg/registry/core/persistentvolumeclaim)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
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
from podwire.emulator.kube.apimachinery.objects import add_finalizer, dig, name_of, set_default, sub
from podwire.emulator.kube.apimachinery.resources import STATUS, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

# Keeps a claim as long as pods use it.
PROTECTION: Final = "kubernetes.io/pvc-protection"
_CHANGING: Final = ("resources", "volumeAttributesClassName")


def _set_defaults(obj: Object) -> None:
    set_default(sub(obj, "spec"), "volumeMode", "Filesystem")
    set_default(sub(obj, "status"), "phase", "Pending")


def _prepare_for_create(obj: Object) -> None:
    """What the admission plug-in StorageObjectInUseProtection adds."""
    add_finalizer(obj, PROTECTION)


def _validate(obj: Object) -> list[FieldError]:
    return validate_claim_spec(obj.get("spec") or {}, "spec")


def _validate_update(new: Object, old: Object) -> list[FieldError]:
    """A class and a volume can be added once; a bound claim can grow."""
    now, before = dict(new.get("spec") or {}), dict(old.get("spec") or {})
    for field in ("volumeName", "storageClassName"):
        if not before.get(field):
            now.pop(field, None)
            before.pop(field, None)
    if before.get("volumeName"):
        for field in _CHANGING:
            now.pop(field, None)
            before.pop(field, None)
    if now == before:
        return []
    text = (
        "spec is immutable after creation except resources.requests and "
        "volumeAttributesClassName for bound claims"
    )
    return [fe.forbidden("spec", text)]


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
        return_deleted_object=True,
    ),
)
