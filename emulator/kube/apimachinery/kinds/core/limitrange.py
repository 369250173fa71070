"""LimitRange: bounds and defaults of pods' resources (pkg/registry/core/limitrange)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.columns import NAME_AND_CREATION
from podwire.emulator.kube.apimachinery.kinds.core.validation.limits import validate_limits
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.apimachinery.policy.limitranger import complete
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def _set_defaults(obj: Object) -> None:
    for item in items(obj, "spec", "limits"):
        complete(item)


KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="LimitRange",
    plural="limitranges",
    short_names=("limits",),
    schema="core.v1.LimitRange",
    printer=NAME_AND_CREATION,
    strategy=Strategy(
        set_defaults=_set_defaults, validate=validate_limits, allow_create_on_update=True
    ),
)
