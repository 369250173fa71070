"""CSIDriver (pkg/registry/storage/csidriver); only stored."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of
from podwire.emulator.kube.apimachinery.objects import items, name_of, set_default, sub
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def _set_defaults(obj: Object) -> None:
    spec = sub(obj, "spec")
    set_default(spec, "attachRequired", True)
    for key in ("podInfoOnMount", "storageCapacity", "requiresRepublish", "seLinuxMount"):
        set_default(spec, key, False)
    set_default(spec, "fsGroupPolicy", "ReadWriteOnceWithFSType")
    if not spec.get("volumeLifecycleModes"):
        spec["volumeLifecycleModes"] = ["Persistent"]


def _row(obj: Object, now: float) -> list[Any]:
    spec = obj.get("spec") or {}
    modes = items(spec, "volumeLifecycleModes") or ["Persistent"]
    return [
        name_of(obj),
        spec.get("attachRequired") is not False,
        bool(spec.get("podInfoOnMount")),
        ",".join(modes),
        age_of(obj, now),
    ]


KIND: Final = ResourceType(
    group="storage.k8s.io",
    version="v1",
    kind="CSIDriver",
    plural="csidrivers",
    namespaced=False,
    schema="storage.v1.CSIDriver",
    printer=Printer(
        (
            NAME,
            Column("AttachRequired", "Whether volumes are attached.", "boolean"),
            Column(
                "PodInfoOnMount", "Whether the driver receives pod information on mount.", "boolean"
            ),
            Column("Modes", "The supported volume lifecycle modes."),
            AGE,
        ),
        _row,
    ),
    strategy=Strategy(
        return_deleted_object=True,
        allow_unconditional_update=False,
        set_defaults=_set_defaults,
    ),
)
