"""ResourceQuota: what a namespace may use (pkg/registry/core/resourcequota)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of
from podwire.emulator.kube.apimachinery.kinds.core.validation.quotas import (
    validate_quota,
    validate_quota_update,
)
from podwire.emulator.kube.apimachinery.kinds.statuses import amounts
from podwire.emulator.kube.apimachinery.objects import dig, name_of
from podwire.emulator.kube.apimachinery.resources import STATUS, ResourceType, Strategy

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def _row(obj: Object, now: float) -> list[Any]:
    hard, used = dig(obj, "status", "hard") or {}, dig(obj, "status", "used") or {}
    requests: list[str] = []
    limits: list[str] = []
    for key in sorted(hard):
        text = f"{key}: {used.get(key, 0)}/{hard[key]}"
        (limits if key.startswith("limits") else requests).append(text)
    return [name_of(obj), ", ".join(requests), ", ".join(limits), age_of(obj, now)]


KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="ResourceQuota",
    plural="resourcequotas",
    short_names=("quota",),
    subresources=(STATUS,),
    schema="core.v1.ResourceQuota",
    printer=Printer((NAME, Column("Request", "Requests."), Column("Limit", "Limits."), AGE), _row),
    strategy=Strategy(
        validate=validate_quota,
        validate_update=validate_quota_update,
        return_deleted_object=True,
        validate_status=amounts("hard", "used"),
        zero_values={"spec": {}},
    ),
)
