"""PersistentVolume (pkg/registry/core/persistentvolume)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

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
from podwire.emulator.kube.apimachinery.kinds.core.validation.volumes import (
    validate_volume,
    validate_volume_update,
)
from podwire.emulator.kube.apimachinery.kinds.statuses import default_phase
from podwire.emulator.kube.apimachinery.objects import add_finalizer, dig, name_of, set_default, sub
from podwire.emulator.kube.apimachinery.resources import STATUS, Immutable, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

# Keeps a volume as long as it is bound.
PROTECTION: Final = "kubernetes.io/pv-protection"


def _set_defaults(obj: Object) -> None:
    spec = sub(obj, "spec")
    set_default(spec, "persistentVolumeReclaimPolicy", "Retain")
    set_default(spec, "volumeMode", "Filesystem")
    set_default(sub(obj, "status"), "phase", "Pending")


def _prepare_for_create(obj: Object) -> None:
    """What the admission plug-in StorageObjectInUseProtection adds."""
    add_finalizer(obj, PROTECTION)


def _row(obj: Object, now: float) -> list[Any]:
    spec = obj.get("spec") or {}
    claim = spec.get("claimRef") or {}
    return [
        name_of(obj),
        str(dig(spec, "capacity", "storage") or ""),
        access_modes(spec.get("accessModes")),
        spec.get("persistentVolumeReclaimPolicy", ""),
        "Terminating"
        if dig(obj, "metadata", "deletionTimestamp")
        else str(dig(obj, "status", "phase") or ""),
        f"{claim.get('namespace', '')}/{claim.get('name', '')}" if claim else "",
        spec.get("storageClassName") or "",
        unset_if_empty(spec.get("volumeAttributesClassName")),
        str(dig(obj, "status", "reason") or ""),
        age_of(obj, now),
        unset_if_empty(spec.get("volumeMode")),
    ]


def _advise(obj: Object) -> list[str]:
    if dig(obj, "spec", "persistentVolumeReclaimPolicy") != "Recycle":
        return []
    text = (
        "The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use "
        "dynamic provisioning."
    )
    return [f"spec.persistentVolumeReclaimPolicy: {text}"]


KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="PersistentVolume",
    plural="persistentvolumes",
    namespaced=False,
    short_names=("pv",),
    subresources=(STATUS,),
    schema="core.v1.PersistentVolume",
    printer=Printer(
        (
            NAME,
            Column("Capacity", "capacity of the volume."),
            Column("Access Modes", "accessModes of the volume."),
            Column(
                "Reclaim Policy", "The reclaim policy that applies when the volume is released."
            ),
            Column("Status", "phase of the volume."),
            Column("Claim", "The claim bound to the volume."),
            Column("StorageClass", "Name of the StorageClass."),
            Column("VolumeAttributesClass", "Name of the VolumeAttributesClass."),
            Column("Reason", "The reason for the current phase."),
            AGE,
            wide("VolumeMode", "Filesystem or Block."),
        ),
        _row,
    ),
    strategy=Strategy(
        set_defaults=_set_defaults,
        prepare_for_create=_prepare_for_create,
        validate=validate_volume,
        advise=_advise,
        validate_update=validate_volume_update,
        immutable=(Immutable("spec.volumeMode"),),
        return_deleted_object=True,
        prepare_status=default_phase,
    ),
)
