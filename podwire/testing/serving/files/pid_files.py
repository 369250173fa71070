"""Recognizes the lock files of which each real pod would have its own copy.

Served pods share the host's files, as if all were on one volume.  A program that locks a file to
keep a second copy of itself out of its container would then keep out its replicas.

A busy lock is therefore refused first.  A program that starts nevertheless, as the loser of an
election does, shares the file.  One that ends instead is started again, and then gets the lock.
"""

from __future__ import annotations

import weakref
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance

# Further files of a ``serve`` block are shared, which also limits how often a start is repeated.
MAX_FILES: Final = 100


@dataclass
class _Start:
    """The start of one instance."""

    # Whether each contested path is private; all instances of a ``serve`` block have one table.
    privacy: dict[str, bool]
    # A restart may fail because of an injected fault, so only a pod's first start is evidence.
    is_first: bool
    # The path of the most recent lock that it was refused, and has not acquired since.
    refused: str | None = None
    is_over: bool = False


_STARTS: Final[weakref.WeakKeyDictionary[Instance, _Start]] = weakref.WeakKeyDictionary()


def begin_start(instance: Instance, privacy: dict[str, bool], *, is_first: bool) -> None:
    """Record which lock a new instance is refused."""
    _STARTS[instance] = _Start(privacy, is_first)


def end_start(instance: Instance, *, has_failed: bool) -> bool:
    """Classify the file whose lock an instance was refused; return whether it is private."""
    start = _STARTS[instance]
    was_over, start.is_over = start.is_over, True
    if was_over or start.refused is None or len(start.privacy) >= MAX_FILES:
        return False
    return start.privacy.setdefault(start.refused, has_failed)
