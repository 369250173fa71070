"""Shared parts of descriptions: tab-separated lines, labels, events."""

from __future__ import annotations

import datetime
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.apimachinery.oldcolumns import short_age, short_duration
from podwire.emulator.kube.apimachinery.times import age, human_duration, parse_rfc3339
from podwire.emulator.userland.shell.commands.kubectl.core.tabwriter import escaped

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.release import Release

NONE: Final = "<none>"
LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"
# Longer annotations get separate lines, and are truncated there.
MAX_ANNOTATION: Final = 140


class Related(NamedTuple):
    """The related data in a description: its events, and objects that belong to it.

    ``events`` is None if they are not shown.
    """

    events: Sequence[Object] | None = None
    pods: Sequence[Object] = ()
    endpoints: Sequence[Object] = ()
    replica_sets: Sequence[Object] = ()
    lease: Object | None = None
    now: float = 0.0
    services: Sequence[Object] = ()


class Lines:
    """The lines of a description; two blanks for each level."""

    def __init__(self, release: Release) -> None:
        self.release = release
        self._lines: list[str] = []

    def add(self, text: str, level: int = 0) -> None:
        self._lines.append("  " * level + text)

    def field(self, title: str, value: object, level: int = 0) -> None:
        """``title: value``."""
        self.add(f"{title}:\t{value}", level)

    def many(self, title: str, values: Sequence[str], indent: str = "") -> None:
        """A value in each line."""
        first, *others = values or [NONE]
        self.add(f"{indent}{title}:\t{first}")
        for value in others:
            self.add(f"{indent}\t{value}")

    def labels(self, title: str, labels: Mapping[str, str] | None, indent: str = "") -> None:
        """Sorted labels."""
        self.many(title, [f"{key}={(labels or {})[key]}" for key in sorted(labels or ())], indent)

    def annotations(self, obj: Object, indent: str = "") -> None:
        """The annotations of an object, without what ``apply`` keeps there."""
        found = dict(dig(obj, "metadata", "annotations") or {})
        if not self.release.is_current:
            self.labels("Annotations", found, indent)
            return
        found.pop(LAST_APPLIED, None)
        texts = []
        for key in sorted(found):
            value = found[key].removesuffix("\n")
            if len(key) + len(value) + 2 <= MAX_ANNOTATION and "\n" not in value:
                texts.append(f"{key}: {value}")
                continue
            texts.append(f"{key}:")
            limit = MAX_ANNOTATION - 2
            texts += [
                "  " + (line if len(line) <= limit else line[:limit] + "...")
                for line in value.split("\n")
            ]
        self.many("Annotations", texts, indent)

    def heading(self, obj: Object) -> None:
        """Name, namespace, labels and annotations."""
        metadata = obj["metadata"]
        self.field("Name", metadata["name"])
        self.field("Namespace", metadata.get("namespace", ""))
        self.labels("Labels", metadata.get("labels"))
        self.annotations(obj)

    def columns(self, *names: str) -> None:
        """The two lines above a table within a description."""
        self.add("\t".join(names), 1)
        # A line of at least four dashes is below each name.
        self.add("\t".join("-" * max(4, len(name)) if name else "" for name in names), 1)

    def text(self) -> str:
        """All lines, with their cells as columns."""
        return self.release.describe_columns.align(escaped("\n".join(self._lines))) + "\n"


def date(timestamp: Any) -> str:
    """``Tue, 21 Aug 2018 14:47:48 +0000``."""
    at = parse_rfc3339(timestamp)
    if at is None:
        return "Mon, 01 Jan 0001 00:00:00 +0000"
    return datetime.datetime.fromtimestamp(at, datetime.UTC).strftime("%a, %d %b %Y %H:%M:%S %z")


def until(release: Release, timestamp: Any, now: float) -> str:
    """The time until a timestamp, or since it."""
    at = parse_rfc3339(timestamp)
    if at is None:
        return "<unknown>"
    return (human_duration if release.is_current else short_duration)(abs(at - now))


def or_none(text: Any) -> str:
    """``<none>`` for nothing."""
    return str(text) if text else NONE


def controller(obj: Object) -> str:
    """``ReplicaSet/web-6dcd8f997f``, empty without one."""
    for owner in dig(obj, "metadata", "ownerReferences") or ():
        if owner.get("controller"):
            return f"{owner['kind']}/{owner['name']}"
    return ""


def describe_events(lines: Lines, related: Related) -> None:
    """The events of an object, in the order of their last times."""
    release, now = lines.release, related.now
    if related.events is None:
        return
    if not related.events:
        lines.add("No events." if release.has_old_describe else f"Events:\t{NONE}")
        return
    since = age if release.is_current else short_age

    def first(event: Object) -> Any:
        return event.get("firstTimestamp") or event.get("eventTime")

    def last(event: Object) -> Any:
        return event.get("lastTimestamp") or first(event)

    # Those of the scheduler have no such time, and come first.
    events = sorted(
        related.events, key=lambda event: parse_rfc3339(event.get("lastTimestamp")) or 0.0
    )
    lines.add("Events:")
    if release.has_old_describe:
        _old_events(lines, events, related)
        return
    lines.columns("Type", "Reason", "Age", "From", "Message")
    for event in events:
        count = event.get("count") or 1
        interval = since(first(event), now)
        if count > 1:
            interval = f"{since(last(event), now)} (x{count} over {interval})"
        lines.add(
            f"{event.get('type')}\t{event.get('reason')}\t{interval}\t{source(event, release)}\t"
            f"{_message(event, release)}",
            1,
        )


def _old_events(lines: Lines, events: Sequence[Object], related: Related) -> None:
    """The table of kubectl 1.5, whose dashes have irregular lengths."""
    lines.add("FirstSeen\tLastSeen\tCount\tFrom\tSubObjectPath\tType\tReason\tMessage", 1)
    lines.add("\t".join("-" * length for length in (9, 8, 5, 4, 13, 8, 6, 7)), 1)
    for event in events:
        created = event.get("firstTimestamp") or event.get("eventTime")
        cells = (
            short_age(created, related.now),
            short_age(event.get("lastTimestamp") or created, related.now),
            event.get("count") or 1,
            f"{{{source(event, lines.release).replace(', ', ' ')}}}",
            dig(event, "involvedObject", "fieldPath") or "",
            event.get("type"),
            event.get("reason"),
            _message(event, lines.release),
        )
        lines.add("\t".join(map(str, cells)), 1)


def _message(event: Object, release: Release) -> str:
    text = str(event.get("message") or "").strip()
    path = dig(event, "involvedObject", "fieldPath")
    return f"{path}: {text}" if path and release.is_current else text


def source(event: Object, release: Release) -> str:
    """Who reported an event: ``kubelet``, formerly ``kubelet, kube-1``."""
    own = event.get("source") or {}
    name = str(own.get("component") or event.get("reportingComponent") or "")
    if release.is_current or not own.get("host"):
        return name
    return f"{name}, {own['host']}"
