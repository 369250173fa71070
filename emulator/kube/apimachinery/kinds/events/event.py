"""Event in its newer version; both are one object, stored as the core group's."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.kinds.core import event

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

# core/v1 name → events.k8s.io/v1 name
_FIELDS: Final = {
    "involvedObject": "regarding",
    "message": "note",
    "source": "deprecatedSource",
    "firstTimestamp": "deprecatedFirstTimestamp",
    "lastTimestamp": "deprecatedLastTimestamp",
    "count": "deprecatedCount",
    "reportingComponent": "reportingController",
}
_BACK: Final = {new: old for old, new in _FIELDS.items()}


def _to_core(obj: Object) -> Object:
    out = {_BACK.get(k, k): v for k, v in obj.items()}
    out["apiVersion"] = "v1"
    return out


def _from_core(obj: Object) -> Object:
    out = {_FIELDS.get(k, k): v for k, v in obj.items()}
    out["apiVersion"] = "events.k8s.io/v1"
    return out


def _selectable_fields(obj: Object) -> dict[str, Any]:
    fields = event.KIND.strategy.selectable_fields(obj)
    del fields["source"]
    renamed = (key.partition(".") for key in fields)
    return {
        _FIELDS.get(top, top) + dot + rest: fields[top + dot + rest] for top, dot, rest in renamed
    }


KIND: Final = event.KIND._replace(
    group="events.k8s.io",
    schema="events.v1.Event",
    to_storage=_to_core,
    from_storage=_from_core,
    strategy=event.KIND.strategy._replace(
        selectable_fields=_selectable_fields, allows_any_finalizer=False
    ),
)
