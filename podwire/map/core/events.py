"""Keeps the log of recent events, which it derives from consecutive snapshots.

One fault often changes many machines in the same way.  The log therefore merges equal changes into
one event, as in "node-1 and node-2: route to 10.2.0.0/24 removed", and counts the rest if a
category has many different ones.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.obstacle import listed
from podwire.emulator.base.text.phrases import counted
from podwire.map.core.changes import FrameChange, Level, changes_between, restart_changes

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.map.core.snapshot import Snapshot

MAX_EVENTS: Final = 100
# Of the changes between two snapshots, this many of each category are listed.
MAX_ALIKE: Final = 4


class Event(NamedTuple):
    """Something that happened to the thing with ``key``; ``at`` is in Unix seconds."""

    at: float
    text: str
    key: str
    level: Level
    # That of its ``FrameChange``, or "" for a note about the log itself.
    category: str = ""


class EventLog:
    """The most recent events of a cluster."""

    def __init__(self) -> None:
        self._events: deque[Event] = deque(maxlen=MAX_EVENTS)
        # The newest snapshot, also from before a pause.
        self.last: Snapshot | None = None
        self._last_at = 0.0
        self._is_paused = False
        self._restarts: Mapping[str, int] = {}

    def observe(self, snapshot: Snapshot, restarts: Mapping[str, int], now: float) -> None:
        """Record what has changed; ``restarts`` counts the restarts of each machine's process."""
        previous, self.last = self.last, snapshot
        previous_restarts, self._restarts = self._restarts, restarts
        if previous is not None:
            changes = restart_changes(previous_restarts, restarts)
            changes += changes_between(previous, snapshot)
            events = _merge(changes, now)
            if events and self._is_paused:
                self._events.append(self._gap_event(now))
            self._events.extend(events)
        self._last_at = now
        self._is_paused = False

    def pause(self) -> None:
        """Record that polling stops, so that the times of the next changes will be unknown."""
        self._is_paused = True

    def newest_first(self) -> tuple[Event, ...]:
        """Return the events, starting with the most recent one."""
        return tuple(reversed(self._events))

    def _gap_event(self, now: float) -> Event:
        gap = f"Not recorded for {now - self._last_at:.0f} s while the map was closed"
        return Event(at=now, text=f"{gap}; its changes are above", key="", level="warning")


def _merge(changes: Iterable[FrameChange], now: float) -> list[Event]:
    """Return one event for the changes that have the same category and text."""
    by_category: dict[str, dict[str, list[FrameChange]]] = {}
    for change in changes:
        by_text = by_category.setdefault(change.category, {})
        by_text.setdefault(change.text, []).append(change)
    events = []
    for category, by_text in by_category.items():
        groups = list(by_text.values())
        for group in groups[:MAX_ALIKE]:
            events.append(_shared_event(group, now))
        if omitted := groups[MAX_ALIKE:]:
            first = omitted[0][0]
            text = f"{counted(sum(map(len, omitted)), 'more change')} of {category}"
            events.append(Event(now, text, first.key, first.level, category))
    return events


def _shared_event(changes: Sequence[FrameChange], now: float) -> Event:
    """Return the event of changes that differ only in their subjects."""
    first = changes[0]
    plural = "pods" if first.category == "pods" else "machines"
    subjects = listed({change.subject for change in changes}, plural)
    text = f"{subjects}: {first.text}" if subjects else first.text
    return Event(now, text, first.key, first.level, first.category)
