"""Finds the methods of files and SQLite connections that were bound before a ``serve`` block.

``csv.writer(file)`` stores ``file.write``, which bypasses a later patch of the file's class.  Only
a scan of the heap finds such methods, so it is skipped unless a file is open for writing.
The files of a cluster in virtual time do not count: they are always open, and no test has them.
While the classes are patched, no further such method appears.  So a later block only has to look at
the objects that were created since the previous one ended.
"""

from __future__ import annotations

import contextlib
import os
import stat
import weakref
from types import BuiltinFunctionType
from typing import Any, Final

from podwire.emulator.base.files.descriptors import DESCRIPTORS, open_path
from podwire.testing.backends.leftovers import FOLDER
from podwire.testing.patches.new_objects import NewObjects

STANDARD_STREAMS: Final = (0, 1, 2)
# The modules that define the classes of interest.
_MODULES: Final = ("_io", "sqlite3")


class _FileMethods:
    """What the process knows about the bound methods."""

    def __init__(self) -> None:
        # By ID, because a redirection changes the hash.  A scan misses the objects that the
        # collector has frozen, as in the runs of a search, so earlier results are kept.
        self._known: weakref.WeakValueDictionary[int, Any] = weakref.WeakValueDictionary()
        self._new = NewObjects(BuiltinFunctionType)
        # False if the last scan was skipped.
        self._knows_all = False

    def scan(self) -> None:
        """Look for bound methods that ``found`` does not return yet."""
        self._knows_all = _has_writable_file()
        for method in self._new.find() if self._knows_all else ():
            if any(cls.__module__ in _MODULES for cls in type(method.__self__).__mro__):
                self._known[id(method)] = method

    def mark(self) -> None:
        """Let later scans skip the objects that exist; call this before the patches end."""
        if self._knows_all:
            self._new.mark()

    def found(self) -> list[Any]:
        """Return the bound methods that the scans have found, and that still exist."""
        return list(self._known.values())


_METHODS: Final = _FileMethods()
scan: Final = _METHODS.scan
mark: Final = _METHODS.mark
found: Final = _METHODS.found


def _has_writable_file() -> bool:
    try:
        import fcntl

        numbers = {int(name) for name in os.listdir(DESCRIPTORS)}
    except ImportError, OSError:
        return True
    for number in numbers.difference(STANDARD_STREAMS):
        with contextlib.suppress(OSError):  # the listing's own
            status = os.fstat(number)
            # The files in which pytest captures output have no name.
            is_named_file = stat.S_ISREG(status.st_mode) and status.st_nlink > 0
            is_writable = fcntl.fcntl(number, fcntl.F_GETFL) & os.O_ACCMODE != os.O_RDONLY
            if is_named_file and is_writable and f"/{FOLDER}" not in open_path(number):
                return True
    return False
