"""The control plane of clusters that do not choose one; ``--podwire-kubernetes`` sets it."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from podwire.cluster.spec.real_control_plane import absolute_directory

if TYPE_CHECKING:
    from collections.abc import Generator

# The directories of the open ``using`` blocks.  Not a context variable: tests create clusters in
# their own threads, too.
_directories: list[str] = []


@contextlib.contextmanager
def using(directory: str) -> Generator[None]:
    """Make the real control plane of an absolute directory the default."""
    _directories.append(directory)
    try:
        yield
    finally:
        _directories.pop()


def choose_kubernetes(argument: object, time: str) -> str | None:
    """Return the option ``kubernetes`` for the arguments of a ``Cluster``; raises UsageError."""
    if argument is not None:
        return absolute_directory(argument)
    return _directories[-1] if _directories and time == "real" else None
