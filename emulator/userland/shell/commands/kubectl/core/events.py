"""The order and the table of ``kubectl events``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.apimachinery.times import age, parse_rfc3339

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

HEADINGS: Final = ("NAMESPACE", "LAST SEEN", "TYPE", "REASON", "OBJECT", "MESSAGE")


def last_seen(event: Object) -> float:
    """Return the Unix time of an event's last occurrence, or 0."""
    times = (dig(event, "series", "lastObservedTime"), event.get("lastTimestamp"))
    return parse_rfc3339(next(filter(None, times), event.get("eventTime"))) or 0.0


def row(event: Object, now: float) -> list[str]:
    """Return the cells below ``HEADINGS``."""
    interval = age(event.get("eventTime") or event.get("firstTimestamp"), now)
    if series := event.get("series"):
        last = age(series.get("lastObservedTime"), now)
        interval = f"{last} (x{series.get('count', 0)} over {interval})"
    elif event.get("count", 0) > 1:
        interval = f"{age(event.get('lastTimestamp'), now)} (x{event['count']} over {interval})"
    involved = event.get("involvedObject") or {}
    return [
        event["metadata"]["namespace"],
        interval,
        event.get("type", ""),
        event.get("reason", ""),
        f"{involved.get('kind', '')}/{involved.get('name', '')}",
        event.get("message", "").strip(),
    ]
