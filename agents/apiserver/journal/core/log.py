"""The bounded list of the journal's entries."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.journal.core.eviction import to_drop

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.apiserver.journal.core.entries import Address, Entry

    _Series = tuple[str, Address, str]

MAX_ENTRIES: Final = 2000
MAX_BYTES: Final = 4 * 1024 * 1024
# Of the writes in which one actor changes the same fields of one object.
MAX_PER_SERIES: Final = 20
# Choosing what to drop reads all entries, so it leaves only this share of each limit in use.
KEPT_SHARE: Final = 0.9


class Journal:
    """The recent changes of users; ``eviction`` explains which ones it drops."""

    def __init__(self) -> None:
        # By consecutive numbers, so oldest first.
        self._entries: dict[int, Entry] = {}
        self._series: dict[_Series, list[int]] = {}
        self._next_number = 0
        self._bytes = 0
        self._dropped = 0
        self._unsaved = 0

    def entries(self) -> list[Entry]:
        """Return the entries, oldest first."""
        return list(self._entries.values())

    def dropped(self) -> int:
        """Return how many entries it has lost."""
        return self._dropped

    def unsaved(self) -> int:
        """Return how many of the lost entries an earlier process failed to save."""
        return self._unsaved

    def flush(self) -> None:
        """Retry a failed write now, if the journal has a file."""

    def add(self, entry: Entry) -> None:
        """Append an entry, and drop others if that exceeds a limit."""
        number = self._next_number
        self._next_number += 1
        self._entries[number] = entry
        self._bytes += entry.size
        series = self._series.setdefault(_series_of(entry), [])
        series.append(number)
        if len(series) > MAX_PER_SERIES:
            self._drop(series[0])
        if len(self._entries) > MAX_ENTRIES or self._bytes > MAX_BYTES:
            limits = int(KEPT_SHARE * MAX_ENTRIES), int(KEPT_SHARE * MAX_BYTES)
            for unwanted in to_drop(self._entries, *limits):
                self._drop(unwanted)

    def forget(self, is_unwanted: Callable[[Entry], bool]) -> None:
        """Remove entries as if they had never been added."""
        for number, entry in list(self._entries.items()):
            if is_unwanted(entry):
                self._remove(number)

    def _drop(self, number: int) -> None:
        self._remove(number)
        self._dropped += 1

    def _remove(self, number: int) -> None:
        entry = self._entries.pop(number)
        self._bytes -= entry.size
        key = _series_of(entry)
        self._series[key].remove(number)
        if not self._series[key]:
            del self._series[key]


def _series_of(entry: Entry) -> _Series:
    return entry.actor, entry.address, entry.fields
