"""ConfigMap: settings that pods read (pkg/registry/core/configmap)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of
from podwire.emulator.kube.apimachinery.kinds.core.validation.configdata import (
    validate_config_map_data,
    validate_data_update,
)
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def _set_defaults(obj: Object) -> None:
    for key in ("data", "binaryData"):
        if not obj.get(key):
            obj.pop(key, None)


def _row(obj: Object, now: float) -> list[Any]:
    count = len(obj.get("data") or {}) + len(obj.get("binaryData") or {})
    return [name_of(obj), count, age_of(obj, now)]


def _advise(obj: Object) -> list[str]:
    is_metallbs = namespace_of(obj).startswith("metallb")
    if is_metallbs and "address-pools" in (obj.get("data") or {}).get("config", ""):
        return [
            "the ConfigMap of MetalLB before 0.13 is not emulated, and has no effect; "
            "create an IPAddressPool and an L2Advertisement or a BGPAdvertisement instead"
        ]
    return []


KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="ConfigMap",
    plural="configmaps",
    short_names=("cm",),
    schema="core.v1.ConfigMap",
    printer=Printer((NAME, Column("Data", "Number of keys."), AGE), _row),
    strategy=Strategy(
        set_defaults=_set_defaults,
        validate=validate_config_map_data,
        validate_update=validate_data_update,
        advise=_advise,
    ),
)
