"""Records the descriptors of each instance, and detaches them when it dies.

A dead instance's descriptor is not closed immediately.  An object in a module's variable may still
use it, and a stale number would refer to whichever file is opened next.  Instead, it loses all that
others could notice: its unwritten data, its end of a pipe, and (in ``locks``) its locks.  When too
many have accumulated, the oldest ones that no module refers to are closed.
"""

from __future__ import annotations

import contextlib
import functools
import io
import os
import stat
import weakref
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.cpython.finalizers import disable_finalizer
from podwire.testing.instances.instance import CURRENT, State, outside_pods
from podwire.testing.instances.shared_local import SharedLocal
from podwire.testing.patches.installer import Hook, PatchSet, assign
from podwire.testing.serving.callers import calling_module
from podwire.testing.serving.files import references

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.testing.instances.instance import Instance
    from podwire.testing.instances.ownership import OlderObjects

# A file's device and inode.
FileId = tuple[int, int]

# How many descriptors of dead instances may stay open.  macOS allows a process 256 by default.
MAX_DETACHED: Final = 100


@dataclass(eq=False)
class Descriptor:
    """An open descriptor of served code."""

    number: int
    file_id: FileId
    # Weak, because this record may outlive the test, and an instance refers to its whole cluster.
    owner: weakref.ref[Instance]
    # Equal for all instances of one pod.
    pod: tuple[object, ...]
    # The object that ``open`` returned for it, if any.
    file: weakref.ref[Any] | None = None
    is_detached: bool = False

    def is_open(self) -> bool:
        """Return whether the number still refers to the same file; C code closes unnoticed."""
        if self.file is not None and number_of(self.file()) != self.number:
            return False
        return file_id(self.number) == self.file_id


class _Untracked(SharedLocal):
    """Whether this module itself is redirecting a descriptor."""

    is_set = False


_UNTRACKED: Final = _Untracked()
_OPEN: Final[dict[int, Descriptor]] = {}
# The file objects that were opened with ``closefd=False``.
_BORROWERS: Final[weakref.WeakKeyDictionary[Any, Descriptor]] = weakref.WeakKeyDictionary()
# The files that crashed instances have left open for writing, and what is older than their pods.
_ORPHANS: Final[weakref.WeakKeyDictionary[Any, OlderObjects]] = weakref.WeakKeyDictionary()
# Each is called with the number of a descriptor that Python code has opened.
AFTER_OPEN: Final[list[Callable[[int], None]]] = []
# Each is called with the closing instance and the number, just before a descriptor is closed.
BEFORE_CLOSE: Final[list[Callable[[Instance | None, int], None]]] = []


def file_id(number: int) -> FileId | None:
    """Return the identity of a descriptor's file, or None if it is not open."""
    try:
        status = os.fstat(number)
    except OSError, OverflowError:
        return None
    return status.st_dev, status.st_ino


def number_of(file: Any) -> int | None:
    """Return the descriptor of a file object, or None if it has none."""
    try:
        return int(file.fileno())
    except AttributeError, OSError, ValueError:  # it is gone, closed or detached
        return None


def owned_by(instance: Instance) -> list[Descriptor]:
    """Return the descriptors that an instance has opened and not closed."""
    return [each for each in list(_OPEN.values()) if each.owner() is instance and each.is_open()]


def is_owner(instance: Instance, number: int) -> bool:
    """Return whether an instance has opened a descriptor."""
    known = _OPEN.get(number)
    return known is not None and known.owner() is instance


def record(number: int, file: object = None) -> int:
    """Record a new descriptor for the calling instance, and return its number."""
    _OPEN.pop(number, None)
    for listener in AFTER_OPEN:
        listener(number)
    instance = CURRENT.get()
    if instance is not None and (identity := file_id(number)) is not None:
        reference = None if file is None else weakref.ref(file)
        _OPEN[number] = Descriptor(
            number, identity, weakref.ref(instance), _pod_of(instance), reference
        )
    return number


def _forget(number: int) -> None:
    # The garbage collector closes a file in the context of whichever code happens to run.
    known = _OPEN.pop(number, None)
    closer = CURRENT.get() if known is None or known.is_detached else known.owner()
    for listener in BEFORE_CLOSE:
        listener(closer, number)


# Hooks.  They also see the calls of the test, which may reuse a number.


def _open_file(original: Hook, /, *args: Any, **options: Any) -> Any:
    file = original(*args, **options)
    raw = getattr(getattr(file, "buffer", file), "raw", file)
    if isinstance(raw, io.FileIO):
        if raw.closefd:
            record(raw.fileno(), file)
        elif known := _OPEN.get(raw.fileno()):
            _BORROWERS[file] = known
    return file


def _open_number(original: Hook, /, *args: Any, **options: Any) -> int:
    return record(original(*args, **options))


def _dup2(original: Hook, /, fd: int, fd2: int, inheritable: bool = True) -> int:
    if fd == fd2 or file_id(fd) is None or _UNTRACKED.is_set:
        return int(original(fd, fd2, inheritable))
    is_new = file_id(fd2) is None
    known = _OPEN.get(fd2)
    _forget(fd2)
    original(fd, fd2, inheritable)
    # A pod that redirects another descriptor, such as standard output, does not own it.
    if is_new or known is not None:
        record(fd2, known.file() if known and known.file else None)
    return fd2


def _pipe(original: Hook, /, *args: Any) -> Any:
    ends = original(*args)
    # The processes of multiprocessing outlive the pod, and later pods and the test share them.
    if not calling_module().startswith("multiprocessing."):
        for number in ends:
            record(number)
    return ends


def _close_number(original: Hook, /, fd: int) -> None:
    if isinstance(fd, int):
        _forget(fd)
    original(fd)


def _close_file(original: Hook, raw: io.FileIO, /) -> None:
    if not raw.closed and raw.closefd:
        _forget(raw.fileno())
    original(raw)


PATCHES: Final = PatchSet(
    {
        "io: open": _open_file,
        "io.FileIO: close": _close_file,
        "os: open dup": _open_number,
        "os: dup2": _dup2,
        "os: pipe pipe2": _pipe,
        "os: close": _close_number,
    },
    redirect_builtins=True,
)


# The death of an instance


def release(instance: Instance) -> None:
    """Flush the files of an instance that has exited, or discard the buffers of a crashed one."""
    outside_pods().run(_release, instance)


def _release(instance: Instance) -> None:
    # It may have written to the files that its predecessors left in a module's variables.
    own = [each for each in list(_OPEN.values()) if _is_of_same_pod(each, instance)]
    own = [each for each in own if each.is_open()]
    files: list[Any] = [each.file() for each in own if each.file is not None]
    files += [file for file, lender in list(_BORROWERS.items()) if lender in own]
    written = [file for file in files if number_of(file) is not None and file.writable()]
    if instance.has_crashed:
        _discard_buffers(written)
        for file in written:
            _ORPHANS.setdefault(file, instance.remains.older)
        for file in files:
            _silence(file)
    else:
        flush(written)
    for each in own:
        if not each.is_detached:
            _detach(each)
    _close_oldest()


def orphans() -> dict[Any, OlderObjects]:
    """Return the files that crashed instances have opened for writing, and that are still open."""
    return {file: older for file, older in list(_ORPHANS.items()) if number_of(file) is not None}


def _pod_of(instance: Instance) -> tuple[object, ...]:
    return instance.namespace, instance.pod, weakref.ref(instance.loop)


def _is_of_same_pod(descriptor: Descriptor, instance: Instance) -> bool:
    owner = descriptor.owner()
    if owner is instance:
        return True
    return descriptor.pod == _pod_of(instance) and (owner is None or owner.state is State.DEAD)


def flush(files: list[Any]) -> None:
    """Flush files, except pipes, and ignore their errors."""
    for file in files:
        # A full pipe would block the event loop.
        with contextlib.suppress(OSError, ValueError, RuntimeError):
            if not _is_pipe(file.fileno()):
                file.flush()


def _discard_buffers(files: list[Any]) -> None:
    # A finalizer, such as that of a GzipFile or a ZipFile, would complete the file.
    wrappers = references.wrappers_of(files)
    for wrapper in wrappers:
        if not any(_is_buffer_of(wrapper, file) for file in files):
            disable_finalizer(wrapper)
    for file in files:
        number = file.fileno()
        if _is_pipe(number):
            continue  # a thread may be blocked in it, and it is about to lead to /dev/null
        layers = [each for each in wrappers if _is_buffer_of(each, file)]
        flush_to_null(number, [*layers, file])


def flush_to_null(number: int, layers: list[Any]) -> None:
    """Empty the buffers of the objects that write to a descriptor, without changing its file."""
    saved = os.dup(number)
    try:
        point_to_null(number)
        flush(layers)
    finally:
        _replace(number, saved)


def _silence(file: Any) -> None:
    """Prevent the ResourceWarning of a file that its program had no chance to close."""
    if number_of(file) is None:
        return
    raw = getattr(getattr(file, "buffer", file), "raw", file)
    assign("io.FileIO: _dealloc_warn", raw, functools.partial(_note_finalizing, raw))
    assign("io.FileIO: close", raw, functools.partial(_close_silently, raw))


def _note_finalizing(raw: Any, _: object) -> None:
    assign("io.FileIO: _finalizing", raw, True)


def _close_silently(raw: Any) -> None:
    if not raw._finalizing:
        type(raw).close(raw)
        return
    assign("io.FileIO: _finalizing", raw, False)
    # The garbage collector may run in any pod, whose record locks this must not release.
    outside_pods().run(type(raw).close, raw)


def _is_buffer_of(wrapper: object, file: object) -> bool:
    """Return whether ``wrapper`` passes data on to ``file`` without encoding a stream."""
    while wrapper is not file:
        if isinstance(wrapper, io.TextIOWrapper):
            wrapper = wrapper.buffer
        elif isinstance(wrapper, io.BufferedWriter | io.BufferedRandom):
            wrapper = wrapper.raw
        else:
            return False
    return True


def _is_pipe(number: int) -> bool:
    return stat.S_ISFIFO(os.fstat(number).st_mode)


def point_to_null(number: int) -> None:
    """Make a descriptor refer to /dev/null."""
    _replace(number, os.open(os.devnull, os.O_RDWR))


def _replace(number: int, replacement: int) -> None:
    """Move ``replacement`` to ``number``, without the hooks' bookkeeping."""
    _UNTRACKED.is_set = True
    try:
        os.dup2(replacement, number, os.get_inheritable(number))
        os.close(replacement)
    finally:
        _UNTRACKED.is_set = False


def _detach(descriptor: Descriptor) -> None:
    descriptor.is_detached = True
    if _is_pipe(descriptor.number):
        point_to_null(descriptor.number)
        descriptor.file_id = file_id(descriptor.number) or descriptor.file_id


def _close_oldest() -> None:
    """If too many descriptors are detached, close those of the older half that are unused."""
    detached = [each for each in list(_OPEN.values()) if each.is_detached]
    if len(detached) <= MAX_DETACHED:
        return
    reachable = references.reachable_from_modules()
    numbers = references.numbers_in_users_modules()
    for each in detached[: -MAX_DETACHED // 2]:
        if _OPEN.get(each.number) is not each:  # the garbage collector has just closed it
            continue
        _OPEN.pop(each.number, None)
        file = None if each.file is None else each.file()
        if not each.is_open() or each.number in numbers:
            continue
        if file is None:
            os.close(each.number)
        elif id(file) not in reachable:
            # Closing the outer layers would flush them.
            getattr(getattr(file, "buffer", file), "raw", file).close()
