"""Rate-limited warnings: each is logged periodically and shown until it is resolved."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

# How long a problem that has not come back is shown.
SHOW_S: Final = 60.0
# The same problem is logged again after this time, if it is still there.
REPEAT_S: Final = 60.0
# Different problems at a time: more than a node has neighbours who could cause one each.
MAX_WARNINGS: Final = 64


@dataclass(slots=True)
class _Warning:
    text: str
    last: float
    logged_at: float
    # How often it came since it was logged.
    unlogged: int = 0


class RateLimitedWarnings:
    """Problems by what they are about; a new text about the same thing replaces the old one.

    While there are MAX_WARNINGS of them, others are only counted.
    """

    def __init__(self) -> None:
        self._warnings: dict[str, _Warning] = {}
        self.others = 0

    def add(self, about: str, text: str, now: float) -> str | None:
        """Note a problem; returns a line for the log, or None if it was logged not long ago."""
        warning = self._warnings.get(about)
        if warning is not None and warning.text == text:
            warning.last = now
            if now - warning.logged_at < REPEAT_S:
                warning.unlogged += 1
                return None
            line = f"{text} ({warning.unlogged + 1} times more)"
            warning.logged_at, warning.unlogged = now, 0
            return line
        if warning is None:
            self._drop_old(now)
            if len(self._warnings) >= MAX_WARNINGS:
                self.others += 1
                return None
        self._warnings[about] = _Warning(text, now, now)
        return text

    def remove(self, about: str) -> None:
        """A problem is over."""
        self._warnings.pop(about, None)

    def current(self, now: float) -> list[str]:
        """The texts to show."""
        self._drop_old(now)
        return [warning.text for warning in self._warnings.values()]

    def _drop_old(self, now: float) -> None:
        for about, warning in list(self._warnings.items()):
            if now - warning.last > SHOW_S:
                del self._warnings[about]
