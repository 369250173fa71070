"""ServiceAccount: who a pod is to the API server (pkg/registry/core/serviceaccount)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.columns import AGE, NAME, Column, Printer, age_of
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.apimachinery.resources import (
    CREATE_ONLY,
    ResourceType,
    Strategy,
    Subresource,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object


def _row(obj: Object, now: float) -> list[Any]:
    return [name_of(obj), len(obj.get("secrets") or []), age_of(obj, now)]


KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="ServiceAccount",
    plural="serviceaccounts",
    short_names=("sa",),
    subresources=(
        Subresource("token", CREATE_ONLY, "TokenRequest", "authentication.k8s.io", "v1"),
    ),
    schema="core.v1.ServiceAccount",
    printer=Printer((NAME, Column("Secrets", "Number of secrets."), AGE), _row),
    strategy=Strategy(return_deleted_object=True),
)
