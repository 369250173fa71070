"""StorageClass (pkg/registry/storage/storageclass)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of
from podwire.emulator.kube.apimachinery.names import qualified_name
from podwire.emulator.kube.apimachinery.objects import dig, name_of, set_default
from podwire.emulator.kube.apimachinery.resources import Immutable, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_POLICIES: Final = ("Delete", "Retain")
_MODES: Final = ("Immediate", "WaitForFirstConsumer")


def _set_defaults(obj: Object) -> None:
    set_default(obj, "reclaimPolicy", "Delete")
    set_default(obj, "volumeBindingMode", "Immediate")


def _validate(obj: Object) -> list[FieldError]:
    maker, policy = str(obj.get("provisioner") or ""), obj.get("reclaimPolicy")
    out = fe.checked("provisioner", maker.lower(), qualified_name) if maker else []
    if not maker:
        out.append(fe.required("provisioner"))
    out += fe.one_of("reclaimPolicy", policy, _POLICIES)
    out += fe.one_of("volumeBindingMode", obj.get("volumeBindingMode"), _MODES)
    return out


def _validate_update(new: Object, old: Object) -> list[FieldError]:
    return [
        fe.forbidden(key, f"updates to {key} are forbidden.")
        for key in ("parameters", "provisioner", "reclaimPolicy")
        if (new.get(key) or None) != (old.get(key) or None)
    ]


def _row(obj: Object, now: float) -> list[Any]:
    annotations = dig(obj, "metadata", "annotations") or {}
    name = name_of(obj)
    if annotations.get("storageclass.kubernetes.io/is-default-class") == "true":
        name += " (default)"
    return [
        name,
        obj.get("provisioner", ""),
        obj.get("reclaimPolicy") or "Delete",
        obj.get("volumeBindingMode") or "<unset>",
        bool(obj.get("allowVolumeExpansion")),
        age_of(obj, now),
    ]


KIND: Final = ResourceType(
    group="storage.k8s.io",
    version="v1",
    kind="StorageClass",
    plural="storageclasses",
    namespaced=False,
    short_names=("sc",),
    schema="storage.v1.StorageClass",
    printer=Printer(
        (
            NAME,
            Column("Provisioner", "provisioner indicates the type of the provisioner."),
            Column("ReclaimPolicy", "reclaimPolicy of volumes."),
            Column("VolumeBindingMode", "volumeBindingMode of claims."),
            Column("AllowVolumeExpansion", "Whether volumes can be expanded."),
            AGE,
        ),
        _row,
    ),
    strategy=Strategy(
        set_defaults=_set_defaults,
        validate=_validate,
        validate_update=_validate_update,
        immutable=(Immutable("volumeBindingMode"),),
        return_deleted_object=True,
    ),
)
