"""Leaves the files of a dead instance as a process would: without unwritten data or transactions.

The objects stay usable, because the next instance may find them in a module's variables.
"""

from __future__ import annotations

import contextlib
import io
import os
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.testing.instances.instance import in_pods
from podwire.emulator.testing.patches.installer import Hook, PatchSet

if TYPE_CHECKING:
    from podwire.emulator.testing.instances.instance import Instance

# The position of ``factory`` among the arguments of ``sqlite3.connect``.
FACTORY_AT: Final = 5


def _open(instance: Instance, original: Hook, /, *args: Any, **options: Any) -> Any:
    file = original(*args, **options)
    if not isinstance(file, io.RawIOBase) and file.writable():
        instance.files.add(file)
    return file


def _connect(instance: Instance, original: Hook, /, *args: Any, **options: Any) -> Any:
    import sqlite3

    if len(args) <= FACTORY_AT:  # only subclasses allow weak references
        factory = options.get("factory", sqlite3.Connection)
        if factory is sqlite3.Connection:
            options["factory"] = instance.subclasses.setdefault(
                factory, type("Connection", (factory,), {})
            )
    database = original(*args, **options)
    with contextlib.suppress(TypeError):
        instance.databases.add(database)
    return database


def drop_buffers(instance: Instance) -> None:
    """Discard what the program has written to its files, but not flushed."""
    for file in list(instance.files):
        with contextlib.suppress(OSError, ValueError), contextlib.ExitStack() as stack:
            number = file.fileno()
            stack.callback(os.close, saved := os.dup(number))
            stack.callback(os.close, null := os.open(os.devnull, os.O_RDWR))
            stack.callback(os.dup2, saved, number, os.get_inheritable(number))
            os.dup2(null, number)
            file.flush()


def roll_back(instance: Instance) -> None:
    """Release the locks of the SQLite connections that the calling thread may use."""
    for database in list(instance.databases):
        with contextlib.suppress(database.Error):
            database.rollback()


FILES: Final = PatchSet(
    {"io: open": in_pods(_open), "sqlite3: connect": in_pods(_connect)}, redirect_builtins=True
)
