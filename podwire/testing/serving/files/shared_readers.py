"""Ends a crashed pod's unfinished reads in an SQLite connection that has no ``Session``.

A cursor with unread rows and an open blob hold a lock on the database, also outside transactions.
Each belongs to the code that has executed its statement or opened it.
"""

from __future__ import annotations

import gc
import weakref
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.instance import CURRENT, outside_pods
from podwire.testing.serving.network.errors import RUN, fail_once

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance

_OWNERS: Final[weakref.WeakKeyDictionary[Any, weakref.ref[Instance]]] = weakref.WeakKeyDictionary()


def note(reader: object) -> None:
    """Record that a cursor or a blob now belongs to the calling code."""
    if (instance := CURRENT.get()) is None:
        _OWNERS.pop(reader, None)
    else:
        _OWNERS[reader] = weakref.ref(instance)


def release(instance: Instance) -> None:
    """End the reads of an instance, if it has crashed."""
    for reader, owner in list(_OWNERS.items()):
        if owner() is instance:
            _OWNERS.pop(reader, None)
            if instance.has_crashed:
                outside_pods().run(_finish, instance, reader)


def _has_unread_rows(cursor: object) -> bool:
    # A cursor drops its statement when it has fetched the last row, or is closed.
    return any(type(each).__name__ == "Statement" for each in gc.get_referents(cursor))


def _finish(instance: Instance, reader: Any) -> None:
    import sqlite3

    try:
        if not isinstance(reader, sqlite3.Cursor):
            reader.close()
        elif _has_unread_rows(reader):
            sqlite3.Cursor.execute(reader, "")  # resets its statement, and leaves it usable
    except sqlite3.Error as error:
        if "closed database" not in str(error):
            fail_once(
                instance,
                "has crashed, but its unfinished SQLite query keeps its lock: "
                f"{str(error).rstrip('.')}. Open the connection in the served code, with "
                f"sqlite3.connect, or {RUN}",
            )
