"""What the user of a container may not do, if its program runs on the host (pure).

All files of such a program belong to the host's user, so their modes cannot deny it anything.  The
kubelet therefore lists the denials, and ``serve`` and ``run`` enforce that list.
"""

from __future__ import annotations

import posixpath
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Sequence


class FileAccess(NamedTuple):
    """The IDs of a container's user, and its denials by absolute path; the default has none."""

    # None if only the image could tell.
    uid: int | None = None
    gid: int | None = None
    # The user cannot add an entry to these, or remove one.
    closed_directories: Sequence[str] = ()
    unreadable_files: Sequence[str] = ()
    # The container has these from its start, even if the host lacks them.
    given_directories: Sequence[str] = ()

    def with_open(self, *directories: str) -> FileAccess:
        """Return a copy in which these directories are not closed."""
        closed = [each for each in self.closed_directories if each not in directories]
        return self._replace(closed_directories=closed)

    def may_change_entry(self, path: str) -> bool:
        """Return whether the user may create, rename or delete a normalized path."""
        if posixpath.dirname(path) not in self.closed_directories:
            return True
        return any(PurePosixPath(each).is_relative_to(path) for each in self.given_directories)
