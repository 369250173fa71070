"""Records how many entries the journal's file lacks, without writing any data.

The number is in the name of an empty file, such as ``changes.journal.unsaved-31``, because a full
disk usually still allows creating and renaming one.
"""

from __future__ import annotations

import contextlib
import re
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path


class GapMarker:
    """The marker next to the file ``journal``."""

    def __init__(self, journal: Path) -> None:
        self._directory = journal.parent
        self._prefix = f"{journal.name}.unsaved-"
        self._files: list[Path] = []

    def adopt(self) -> int:
        """Take over the markers of earlier processes, and return their sum."""
        total = 0
        with contextlib.suppress(OSError):
            for path in self._directory.iterdir():
                found = re.fullmatch(rf"{re.escape(self._prefix)}([0-9]+)", path.name)
                if found and path not in self._files:
                    self._files.append(path)
                    total += int(found[1])
        return total

    def record(self, count: int) -> None:
        """Replace the number if the disk allows it; 0 removes the marker."""
        earlier = self._files
        path = self._directory / f"{self._prefix}{count}"
        self._files = [path] if count else []
        try:
            if count and earlier and earlier[0].exists():
                earlier[0].rename(path)
            elif count:
                path.touch(mode=0o600)
        except OSError:
            self._files = earlier
        for outdated in set(earlier) - set(self._files):
            with contextlib.suppress(OSError):
                outdated.unlink()
