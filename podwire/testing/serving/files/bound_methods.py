"""Finds the methods of files and SQLite connections that were bound before a ``serve`` block.

``csv.writer(file)`` stores ``file.write``, which bypasses a later patch of the file's class.  Only
a scan of the heap finds such methods, so it is skipped unless a file is open for writing.
The files of a cluster in virtual time do not count: they are always open, and no test has them.
"""

from __future__ import annotations

import contextlib
import gc
import os
import stat
import weakref
from types import BuiltinFunctionType
from typing import Any, Final

from podwire.emulator.base.files.descriptors import DESCRIPTORS, open_path
from podwire.testing.backends.leftovers import FOLDER

STANDARD_STREAMS: Final = (0, 1, 2)
# The modules that define the classes of interest.
_MODULES: Final = ("_io", "sqlite3")
# By ID, because a redirection changes the hash.  A scan misses the objects that the collector has
# frozen, as in the runs of a search, so the results of earlier scans are kept.
_FOUND: Final[weakref.WeakValueDictionary[int, Any]] = weakref.WeakValueDictionary()


def scan() -> None:
    """Look for bound methods that ``found`` does not return yet."""
    if not _has_writable_file():
        return
    for method in [each for each in gc.get_objects() if type(each) is BuiltinFunctionType]:
        if any(cls.__module__ in _MODULES for cls in type(method.__self__).__mro__):
            _FOUND[id(method)] = method


def found() -> list[Any]:
    """Return the bound methods that the scans have found, and that still exist."""
    return list(_FOUND.values())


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
