"""Decides whether a server still has the history that a client has seen.

Revisions identify changes only within one history.  A restored backup, an empty data directory or
another cluster's data starts a new one, which uses the same numbers again.  The cluster ID may stay
the same, and the revision may have caught up before a client reconnects.  So a client also keeps
the newest put and the newest deletion that it has seen, and looks for them in the server's data.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from podwire.etcd.core.mvcc import KeyValue


class Position(NamedTuple):
    """The fields of a response's header that identify a history; 0 is unknown."""

    cluster_id: int = 0
    revision: int = 0


class Change(NamedTuple):
    """A put, or a deletion if ``kv`` is None."""

    key: bytes
    revision: int
    kv: KeyValue | None


def find_break(seen: Position, current: Position) -> str:
    """Return why a linearizable read at ``current`` cannot follow ``seen``, or "" if it can."""
    if seen.cluster_id and current.cluster_id and seen.cluster_id != current.cluster_id:
        return f"the cluster ID changed from {seen.cluster_id:x} to {current.cluster_id:x}"
    if current.revision < seen.revision:
        return f"the revision went back from {seen.revision} to {current.revision}"
    return ""


def has_happened(change: Change, current: KeyValue | None) -> bool | None:
    """Return whether a change led to its key's current state; None if only history can show it."""
    if current is None:
        return True if change.kv is None else None
    if current.mod_revision <= change.revision:
        return current == change.kv
    if current.create_revision > change.revision:
        return None
    # The key has existed ever since the change.
    if change.kv is None or current.create_revision != change.kv.create_revision:
        return False
    return None if current.version > change.kv.version else False
