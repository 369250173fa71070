"""Releases the locks of the files that native libraries have opened for an instance.

The kernel would also close them.  Here, the library still knows their numbers, and may keep a table
of its open files, as lmdb does.  Only its destructors can update both, and they must not run: they
complete files, start background flushes, and unmap memory that other code still reads.  So the
files stay open, and each one that a crashed instance could write fails the test.

A file is native if Python has not opened it.  It belongs to the instances that were executing when
its descriptor appeared, which is checked at each switch between instances.

In real time, the threads of several pods can run concurrently.  A file that appears then keeps its
locks until all of these pods have stopped, and the error names the others.

A file that a library's background thread opens, or the test while a pod's thread runs, may be
attributed to a pod that happens to be running.

A file is missed if it reuses the descriptor of a socket that the pod has closed since it last
waited.
"""

from __future__ import annotations

import contextlib
import gc
import io
import os
import stat
import sys
import weakref
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.files.descriptors import open_path
from podwire.testing.instances import activity, freezer
from podwire.testing.instances.instance import State, outside_pods
from podwire.testing.serving.files import descriptors, locks
from podwire.testing.serving.files.new_descriptors import NewDescriptors
from podwire.testing.serving.network.errors import RUN, fail_once

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Generator

    from podwire.testing.instances.instance import Instance

# Under Pyodide, the module is missing, and no file is tracked.
with contextlib.suppress(ImportError):
    import fcntl

# The audit events with which the standard library opens a descriptor in C.
OPENING_EVENTS: Final = frozenset({"sqlite3.connect", "mmap.__new__"})
# How many of the most recent paths of these events are remembered.
MAX_STANDARD_PATHS: Final = 1000
_SQLITE_HEADER: Final = b"SQLite format 3\0"
_SQLITE_SUFFIXES: Final = ("-journal", "-wal", "-shm")
_SQLITE_TEMPORARY: Final = "/etilqs_"
_STANDARD_STREAMS: Final = frozenset(range(3))


class _File(NamedTuple):
    file_id: descriptors.FileId
    # One of these has opened it.
    owners: weakref.WeakSet[Instance]


# By descriptor.  Libraries close files unnoticed, so an entry may be stale.
_FILES: Final[dict[int, _File]] = {}
_STANDARD_PATHS: Final[dict[str, None]] = {}
# The open descriptors of Python code; another thread may find one before its hook reports it.
_OF_PYTHON: Final[set[int]] = set()
# The same object once for each open block.
_FINDERS: Final[list[NewDescriptors]] = []


@contextlib.contextmanager
def tracking_files(loop: asyncio.AbstractEventLoop) -> Generator[None]:
    """Attribute native files to the instances on a loop; blocks may overlap."""
    if sys.platform != "linux" or not freezer.can_hold(loop):
        yield
        return
    _FINDERS.append(_FINDERS[0] if _FINDERS else NewDescriptors())
    try:
        with activity.following(loop):
            yield
    finally:
        _FINDERS.pop()
        if not _FINDERS:
            _FILES.clear()
            _OF_PYTHON.clear()
            _STANDARD_PATHS.clear()


def note_event(event: str, target: Any) -> None:
    """Exclude the file of one of the ``OPENING_EVENTS``, given the event's first argument."""
    with contextlib.suppress(OSError, TypeError):  # anonymous memory, or an invalid argument
        path = _path_of(target) if event == "mmap.__new__" else os.fsdecode(target)
        if path.startswith("file:"):
            path = path.removeprefix("file:").partition("?")[0]
        _STANDARD_PATHS[os.path.abspath(path)] = None
    if len(_STANDARD_PATHS) > MAX_STANDARD_PATHS:
        _STANDARD_PATHS.pop(next(iter(_STANDARD_PATHS.copy())), None)


def _find_new_files() -> None:
    for finder in _FINDERS[:1]:
        if _FILES:
            _forget_closed_files(finder)
        if (numbers := finder.check()) and (owners := activity.executing()):
            for number in numbers - _STANDARD_STREAMS:
                _record(number, owners)


def _forget_closed_files(finder: NewDescriptors) -> None:
    """Drop the entries whose descriptor a library has closed, or reused for another file."""
    for number, file in _FILES.copy().items():
        if descriptors.file_id(number) != file.file_id:
            _FILES.pop(number, None)
            finder.note_closed(number)


def _record(number: int, owners: set[Instance]) -> None:
    with contextlib.suppress(OSError):  # another thread has closed it
        status = os.fstat(number)
        if stat.S_ISREG(status.st_mode) or stat.S_ISDIR(status.st_mode):
            _FILES[number] = _File((status.st_dev, status.st_ino), weakref.WeakSet(owners))


def _after_python_opens(number: int) -> None:
    _FILES.pop(number, None)
    for finder in _FINDERS[:1]:
        _OF_PYTHON.add(number)
        finder.note_opened(number)


def _before_python_closes(_: Instance | None, number: int) -> None:
    _OF_PYTHON.discard(number)
    _FILES.pop(number, None)
    for finder in _FINDERS[:1]:
        finder.note_closed(number)


activity.BEFORE_SWITCH.append(_find_new_files)
descriptors.AFTER_OPEN.append(_after_python_opens)
descriptors.BEFORE_CLOSE.append(_before_python_closes)


def release(instance: Instance) -> None:
    """Release the locks of a dead instance; report the files that a crashed one could write."""
    _find_new_files()
    for number, file in _FILES.copy().items():
        if instance in file.owners and number not in _OF_PYTHON:
            # A descriptor with O_PATH has no locks, and a thread may close one.
            with contextlib.suppress(OSError):
                outside_pods().run(_release_file, instance, number, file)


def _release_file(instance: Instance, number: int, file: _File) -> None:
    path = _path_of(number)
    if _is_of_standard_library(number, path):
        return
    living = sorted(each.pod for each in file.owners if each.state is not State.DEAD)
    if not living:
        locks.unlock_all(number)
    is_writable = fcntl.fcntl(number, fcntl.F_GETFL) & os.O_ACCMODE != os.O_RDONLY
    if not (instance.has_crashed and is_writable):
        return
    if living:
        effect = f"Its locks are not released, because it may belong to {' or '.join(living)}"
    elif _is_file_object(number):
        return
    else:
        effect = (
            "Unlike after a real crash, the library may still write to the file, hand its state to "
            "the restarted pod, or fail to open it again"
        )
    problem = f"has crashed, but native code keeps {path} open"
    fail_once(instance, f"{problem}. {effect}. To test its recovery, {RUN}")


def _path_of(number: int) -> str:
    return open_path(number).removesuffix(" (deleted)")


def _is_of_standard_library(number: int, path: str) -> bool:
    """Return whether a descriptor belongs to SQLite or mmap, whose locks must not be released.

    SQLite shares its descriptors among connections, and mmap its locks with another one.
    """
    if path.endswith(_SQLITE_SUFFIXES) or _SQLITE_TEMPORARY in path or path in _STANDARD_PATHS:
        return True
    with contextlib.suppress(OSError):  # it is not readable
        if os.pread(number, len(_SQLITE_HEADER), 0) == _SQLITE_HEADER:
            return True
    return path in map(os.path.realpath, _STANDARD_PATHS.copy())


def _is_file_object(number: int) -> bool:
    """Return whether an ``io.FileIO`` has a descriptor; no hook sees a direct call of it."""
    files = (each for each in gc.get_objects() if issubclass(type(each), io.FileIO))
    return any(descriptors.number_of(each) == number for each in files)
