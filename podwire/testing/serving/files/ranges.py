"""The rules of POSIX record locks on one file, as fcntl(2) describes them."""

from __future__ import annotations

from typing import NamedTuple


class Lock(NamedTuple):
    """A lock on the bytes from ``start`` up to ``end``, which is excluded and may be infinite."""

    owner: object
    start: int
    end: float
    is_exclusive: bool


class RecordLocks:
    """The locks of all owners on one file."""

    def __init__(self) -> None:
        self.locks: list[Lock] = []

    def conflict(self, wanted: Lock) -> Lock | None:
        """Return a lock of another owner that prevents ``wanted``."""
        for held in self.locks:
            overlaps = held.start < wanted.end and wanted.start < held.end
            excludes = held.is_exclusive or wanted.is_exclusive
            if held.owner is not wanted.owner and overlaps and excludes:
                return held
        return None

    def add(self, new: Lock) -> None:
        """Replace the owner's locks in the range, and merge adjacent ones of the same type."""
        self.remove(new.owner, new.start, new.end)
        for held in list(self.locks):
            is_alike = held.owner is new.owner and held.is_exclusive == new.is_exclusive
            if is_alike and (held.end == new.start or new.end == held.start):
                self.locks.remove(held)
                new = new._replace(start=min(held.start, new.start), end=max(held.end, new.end))
        self.locks.append(new)
        self.locks.sort(key=lambda lock: lock.start)

    def remove(self, owner: object, start: int, end: float) -> None:
        """Unlock a range, which may split a lock in two."""
        kept = []
        for held in self.locks:
            if held.owner is not owner or held.end <= start or end <= held.start:
                kept.append(held)
                continue
            if held.start < start:
                kept.append(held._replace(end=start))
            if end < held.end:
                kept.append(held._replace(start=int(end)))
        self.locks = kept
