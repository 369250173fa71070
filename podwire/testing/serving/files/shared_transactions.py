"""Rolls back a crashed pod's transaction in an SQLite connection that has no ``Session``.

The test or an import has opened such a connection, or a pod has called ``sqlite3.Connection``
directly.  Others may use it too, so the hooks record who has begun or added to its transaction.
"""

from __future__ import annotations

import sys
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.instance import CURRENT, outside_pods
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving.files import bound_methods, shared_readers
from podwire.testing.serving.network.errors import RUN, fail_once

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance

# The references to a connection that the program has dropped: ours, and the argument of the count.
_OWN_REFERENCES: Final = 2


@dataclass
class _Transaction:
    # A plain connection cannot be referred to weakly.
    connection: Any
    # None stands for the test.
    writers: set[Instance | None]


# The open transactions in which a pod takes part, by the ID of their connection.
_OPEN: Final[dict[int, _Transaction]] = {}
# The IDs of the connections with ``autocommit=False`` in which the test has uncommitted changes.
# They are always in a transaction, so that alone does not tell.
_CHANGED_BY_TEST: Final[set[int]] = set()


def _progress(connection: Any) -> int | None:
    """Return the number of changed rows of a connection that is in a transaction, or else None."""
    import sqlite3

    try:
        return int(connection.total_changes) if connection.in_transaction else None
    except sqlite3.ProgrammingError:  # it is closed, or belongs to another thread
        return None


def _execute(original: Hook, target: Any, /, *args: Any, **options: Any) -> Any:
    connection = getattr(target, "connection", target)
    if getattr(connection, "_podwire_session", None) is not None or connection is None:
        return original(target, *args, **options)
    _forget_dropped()
    before = _progress(connection)
    try:
        cursor = original(target, *args, **options)
        shared_readers.note(cursor)
        return cursor
    finally:
        after = _progress(connection)
        if after is None or before is None:
            _forget(connection)
        if after is not None and after != before:
            _note_writer(connection, has_begun=before is None)


def _open_blob(original: Hook, connection: Any, /, *args: Any, **options: Any) -> Any:
    blob = original(connection, *args, **options)
    if getattr(connection, "_podwire_session", None) is None:
        shared_readers.note(blob)
    return blob


def _note_writer(connection: Any, *, has_begun: bool) -> None:
    instance, key = CURRENT.get(), id(connection)
    is_implicit = connection.autocommit is False
    if key in _OPEN:
        _OPEN[key].writers.add(instance)
    elif instance is not None:
        has_test_written = key in _CHANGED_BY_TEST if is_implicit else not has_begun
        _OPEN[key] = _Transaction(connection, {instance, None} if has_test_written else {instance})
    elif is_implicit:
        _CHANGED_BY_TEST.add(key)


def _end(original: Hook, connection: Any, /, *args: Any) -> Any:
    result = original(connection, *args)
    if getattr(connection, "_podwire_session", None) is None:
        # With autocommit=True, these methods do nothing.
        is_open = _progress(connection) is not None
        if not is_open or connection.autocommit is False:
            _forget(connection)
    return result


def _forget(connection: Any) -> None:
    _OPEN.pop(id(connection), None)
    _CHANGED_BY_TEST.discard(id(connection))


def _forget_dropped() -> None:
    """Let Python close the connections that only this module refers to, which frees their locks."""
    for key in list(_OPEN):
        transaction = _OPEN.get(key)
        if transaction and sys.getrefcount(transaction.connection) <= _OWN_REFERENCES:
            _OPEN.pop(key, None)


def release(instance: Instance) -> None:
    """Roll back the transactions of an instance that has crashed, unless others take part."""
    for key, transaction in list(_OPEN.items()):
        if instance not in transaction.writers:
            continue
        transaction.writers.remove(instance)
        if instance.has_crashed:
            outside_pods().run(_roll_back, instance, transaction)
        if not any(transaction.writers):
            _OPEN.pop(key, None)


def _roll_back(instance: Instance, transaction: _Transaction) -> None:
    import sqlite3

    connection = transaction.connection
    if transaction.writers:
        _report(instance, "the test or another pod has written in the same transaction")
        return
    try:
        sqlite3.Connection.rollback(connection)
        if connection.in_transaction and connection.autocommit is True:
            sqlite3.Connection.execute(connection, "ROLLBACK")
    except sqlite3.Error as error:
        _report(instance, str(error).rstrip("."))


def _report(instance: Instance, reason: str) -> None:
    fail_once(
        instance,
        f"has crashed, but its SQLite transaction is not rolled back: {reason}. Open the "
        f"connection in the served code, with sqlite3.connect, or {RUN}",
    )


PATCHES: Final = PatchSet(
    {
        "sqlite3.Connection: execute executemany executescript": _execute,
        "sqlite3.Cursor: execute executemany executescript": _execute,
        "sqlite3.Connection: commit rollback close __exit__": _end,
        "sqlite3.Connection: blobopen": _open_blob,
    },
    bound_methods=bound_methods.found,
)
