"""Event: what happened to an object (pkg/registry/core/event)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import NAME, Column, Printer, wide
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.apimachinery.resources import ResourceType, Strategy
from podwire.emulator.kube.apimachinery.times import age

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

# How long events are kept (--event-ttl).
EVENT_TTL_S: Final = 3600
_REFERENCE: Final = (
    "kind", "namespace", "name", "uid", "apiVersion", "resourceVersion", "fieldPath",
)  # fmt: skip


def _selectable_fields(obj: Object) -> dict[str, Any]:
    about = obj.get("involvedObject") or obj.get("regarding") or {}
    source = obj.get("source") or obj.get("deprecatedSource") or {}
    controller = obj.get("reportingComponent") or obj.get("reportingController")
    return {
        **{f"involvedObject.{name}": about.get(name) for name in _REFERENCE},
        "reason": obj.get("reason"),
        "reportingComponent": controller,
        "source": source.get("component") or controller,
        "type": obj.get("type"),
    }


def _validate(obj: Object) -> list[FieldError]:
    """An event is in the namespace of its object, or in ``default``."""
    key = "regarding" if "regarding" in obj else "involvedObject"
    namespace = (obj.get(key) or {}).get("namespace") or ""
    if (namespace or "default") == namespace_of(obj):
        return []
    text = "does not match event.namespace"
    return [fe.invalid("involvedObject.namespace", namespace, text)]


def _row(obj: Object, now: float) -> list[Any]:
    first, last = obj.get("firstTimestamp"), obj.get("lastTimestamp")
    count = obj.get("count") or obj.get("deprecatedCount") or 0
    first = first or obj.get("deprecatedFirstTimestamp") or obj.get("eventTime")
    last = last or obj.get("deprecatedLastTimestamp") or first
    series = obj.get("series")
    if isinstance(series, dict):
        last, count = series.get("lastObservedTime"), series.get("count") or 0
    elif not count:
        count = 1
    about = obj.get("involvedObject") or obj.get("regarding") or {}
    source = obj.get("source") or obj.get("deprecatedSource") or {}
    component = source.get("component") or obj.get("reportingComponent") or ""
    host = source.get("host") or obj.get("reportingInstance") or ""
    kind = str(about.get("kind", "")).lower()
    return [
        age(last, now),
        obj.get("type", ""),
        obj.get("reason", ""),
        f"{kind}/{about['name']}" if about.get("name") else kind,
        about.get("fieldPath", ""),
        f"{component}, {host}" if host else component,
        str(obj.get("message") or obj.get("note") or "").strip(),
        age(first, now),
        count,
        name_of(obj),
    ]


KIND: Final = ResourceType(
    group="",
    version="v1",
    kind="Event",
    plural="events",
    short_names=("ev",),
    schema="core.v1.Event",
    printer=Printer(
        (
            Column("Last Seen", "The time at which the most recent occurrence was recorded."),
            Column("Type", "Type of this event (Normal, Warning)."),
            Column("Reason", "A short, machine understandable reason."),
            Column("Object", "The object that this event is about."),
            wide("Subobject", "The field of the object."),
            wide("Source", "The component reporting this event."),
            Column("Message", "A human-readable description of the status of this operation."),
            wide("First Seen", "The time at which the event was first recorded."),
            wide("Count", "The number of times this event has occurred."),
            NAME._replace(priority=1),
        ),
        _row,
    ),
    strategy=Strategy(
        validate=_validate,
        selectable_fields=_selectable_fields,
        allow_create_on_update=True,
        outlives_namespace=True,
        ttl_s=EVENT_TTL_S,
        allows_any_finalizer=True,
    ),
)
