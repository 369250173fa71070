"""Problems that can repeat quickly: each is told now and then, and shown until it is over."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

# How long a problem that has not come back is shown.
SHOW_S: Final = 60.0
# The same problem is logged again after this time, if it is still there.
REPEAT_S: Final = 60.0
# Different problems at a time: more than a node has neighbours who could cause one each.
MAX_NOTES: Final = 64


@dataclass(slots=True)
class _Note:
    text: str
    last: float
    logged_at: float
    # How often it came since it was logged.
    unlogged: int = 0


class Notes:
    """Problems by what they are about; a new text about the same thing replaces the old one.

    While there are MAX_NOTES of them, others are only counted.
    """

    def __init__(self) -> None:
        self._notes: dict[str, _Note] = {}
        self.others = 0

    def add(self, about: str, text: str, now: float) -> str | None:
        """Note a problem; returns a line for the log, or None if it was logged not long ago."""
        note = self._notes.get(about)
        if note is not None and note.text == text:
            note.last = now
            if now - note.logged_at < REPEAT_S:
                note.unlogged += 1
                return None
            line = f"{text} ({note.unlogged + 1} times more)"
            note.logged_at, note.unlogged = now, 0
            return line
        if note is None:
            self._drop_old(now)
            if len(self._notes) >= MAX_NOTES:
                self.others += 1
                return None
        self._notes[about] = _Note(text, now, now)
        return text

    def remove(self, about: str) -> None:
        """A problem is over."""
        self._notes.pop(about, None)

    def current(self, now: float) -> list[str]:
        """The texts to show."""
        self._drop_old(now)
        return [note.text for note in self._notes.values()]

    def _drop_old(self, now: float) -> None:
        for about, note in list(self._notes.items()):
            if now - note.last > SHOW_S:
                del self._notes[about]
