"""Makes file locks exclude other pods, as they exclude other processes.

The locks of ``flock`` and OFD locks belong to an open file, so the kernel already keeps them apart.
They are only recorded, to be released when their holder dies.

POSIX record locks belong to a process, so a table decides among the pods.  On Linux, each pod also
takes its ranges as OFD locks on a private descriptor, which excludes the test and other processes.
Elsewhere the process takes them, which excludes only other processes.

No call blocks in the kernel: a blocking call repeats the non-blocking one.
"""

from __future__ import annotations

import contextlib
import errno
import math
import os
import threading
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.descriptors import DESCRIPTORS
from podwire.testing.instances.instance import CURRENT, State, outside_pods
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving.files import descriptors
from podwire.testing.serving.files.descriptors import FileId, file_id
from podwire.testing.serving.files.lock_requests import MAX_ARGUMENT, Request, os_error
from podwire.testing.serving.files.ranges import Lock, RecordLocks
from podwire.testing.serving.files.waiting import is_on_loop, polling_s, wait_until
from podwire.testing.serving.network.errors import rejected
from podwire.testing.simulation.membership import member_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.testing.instances.instance import Instance

# Under Pyodide, the module is missing, and none of the hooks is installed.
with contextlib.suppress(ImportError):
    import fcntl

# How long the event loop waits for a lock that a thread or another process holds.
MAX_LOOP_WAIT_S: Final = 30.0
IN_A_THREAD: Final = "wait for it in a thread, for example with asyncio.to_thread"
SHARED_FILE: Final = (
    "Another pod has locked this file, and served pods share all files. If each real pod would "
    "have its own, as with a pid file, put the pod's name into the path."
)


@dataclass
class _Holder:
    """What one instance has locked in one file."""

    # The operation of ``flock`` on each descriptor, and the descriptors with OFD locks.
    flocks: dict[int, int] = field(default_factory=dict)
    ofd_numbers: set[int] = field(default_factory=set)
    # The descriptor with which the kernel holds its record locks, and whether it is private.
    mirror: int | None = None
    owns_mirror: bool = False
    # Whether it took its last lock on the event loop, and so needs the loop to release it.
    is_on_loop: bool = False


@dataclass
class _File:
    """The locks of pods on one file."""

    records: RecordLocks = field(default_factory=RecordLocks)
    holders: dict[Instance, _Holder] = field(default_factory=dict)

    def others(self, instance: Instance | None) -> list[_Holder]:
        """Return the other instances' entries that have a lock."""
        with_records = {lock.owner for lock in self.records.locks}
        return [
            holder
            for owner, holder in list(self.holders.items())
            if owner is not instance
            and (holder.flocks or holder.ofd_numbers or owner in with_records)
        ]


_FILES: Final[dict[FileId, _File]] = {}
# The record lock for which each waiting thread waits.
_WAITING: Final[dict[int, tuple[FileId, Lock]]] = {}
# Makes each change atomic for threads in real time; nothing waits while holding it.
_MUTEX: Final = threading.RLock()


def _number(file: Any) -> int:
    number = file.fileno() if hasattr(file, "fileno") else file
    if not isinstance(number, int):
        raise TypeError("argument must be an int, or have a fileno() method.")
    if number < 0:
        raise ValueError(f"file descriptor cannot be a negative integer ({number})")
    return number


def _identity(number: int) -> FileId:
    if (identity := file_id(number)) is None:
        raise os_error(errno.EBADF)
    return identity


def _holder(instance: Instance, identity: FileId) -> _Holder:
    return _FILES.setdefault(identity, _File()).holders.setdefault(instance, _Holder())


def _is_unrelated(file: Any) -> bool:
    """Return whether the caller is outside pods, and no pod has locked the file."""
    return CURRENT.get() is None and (not _FILES or file_id(_number(file)) not in _FILES)


def _acquire(number: int, attempt: Callable[[], object], *, blocks: bool) -> None:
    """Call ``attempt``, which raises if the lock is busy; with ``blocks``, until it succeeds."""
    instance, identity, on_loop = CURRENT.get(), _identity(number), is_on_loop()
    error: OSError | None = None

    def is_done() -> bool:
        nonlocal error
        error = None
        with _MUTEX:
            if instance is not None and instance.state is State.DEAD:
                return True  # nothing would release its lock
            try:
                attempt()
            except OSError as raised:
                error = raised
                return raised.errno not in (errno.EAGAIN, errno.EACCES)
            if instance is not None:
                _holder(instance, identity).is_on_loop = on_loop
        return True

    if not is_done() and blocks:
        if on_loop:
            _wait_on_loop(instance, identity, is_done)
        else:
            wait_until(is_done)
    elif error is not None and on_loop and instance is not None:
        _reject_endless_polling(instance, identity)
    if error is not None:
        raise error


def _reject_endless_polling(instance: Instance, identity: FileId) -> None:
    """End a loop of attempts and ``time.sleep``, such as filelock's, that blocks the holder."""
    others = _FILES.get(identity, _File()).others(instance)
    if any(each.is_on_loop for each in others) and polling_s() > MAX_LOOP_WAIT_S:
        what = "a polling loop for a busy file lock on the event loop, which its holder also needs"
        raise rejected(instance, what, IN_A_THREAD)


def _wait_on_loop(instance: Instance | None, identity: FileId, is_done: Callable[[], bool]) -> None:
    """Wait only if the holder can release the lock while the event loop is blocked."""
    others = _FILES.get(identity, _File()).others(instance)
    if not others:
        with member_of(None):  # another process keeps the real clock
            has_lock = wait_until(is_done, MAX_LOOP_WAIT_S)
    elif any(each.is_on_loop for each in others):
        has_lock = False
    else:
        has_lock = wait_until(is_done, MAX_LOOP_WAIT_S)
    if has_lock:
        return
    what = "a blocking call for a busy file lock on the event loop, which its holder also needs"
    if instance is None:
        raise UsageError(f"the test cannot use {what}: {IN_A_THREAD}")
    raise rejected(instance, what, IN_A_THREAD)


# flock


def _flock(original: Hook, file: Any, operation: int, /) -> None:
    if _is_unrelated(file):
        original(file, operation)
        return
    instance, number = CURRENT.get(), _number(file)
    identity, kind = _identity(number), operation & ~fcntl.LOCK_NB

    def attempt() -> None:
        # Pods share a descriptor that was opened at import, where each process would have its own.
        others = _FILES.get(identity, _File()).others(instance)
        sharing = [each.flocks[number] for each in others if number in each.flocks]
        if sharing and kind != fcntl.LOCK_UN and fcntl.LOCK_EX in (kind, *sharing):
            raise os_error(errno.EAGAIN)
        if not sharing:
            original(number, operation | fcntl.LOCK_NB)
        if instance is not None and kind == fcntl.LOCK_UN:
            _holder(instance, identity).flocks.pop(number, None)
        elif instance is not None:
            _holder(instance, identity).flocks[number] = kind

    _acquire(number, attempt, blocks=not operation & fcntl.LOCK_NB)


# Record locks


def _lockf(
    original: Hook, file: Any, operation: int, length: int = 0, start: int = 0, whence: int = 0, /
) -> None:
    if _is_unrelated(file):
        original(file, operation, length, start, whence)
        return
    if operation == fcntl.LOCK_UN:
        kind = fcntl.F_UNLCK
    elif operation & fcntl.LOCK_SH:
        kind = fcntl.F_RDLCK
    elif operation & fcntl.LOCK_EX:
        kind = fcntl.F_WRLCK
    else:
        raise ValueError("unrecognized lockf argument")
    command = fcntl.F_SETLK if operation & fcntl.LOCK_NB else fcntl.F_SETLKW
    fcntl.fcntl(file, command, Request(kind, whence, start, length).pack())


def _fcntl(original: Hook, file: Any, command: int, argument: Any = 0, /) -> Any:
    if command in (fcntl.F_DUPFD, fcntl.F_DUPFD_CLOEXEC):
        return descriptors.record(original(file, command, argument))
    is_struct = isinstance(argument, bytes | bytearray | memoryview)
    if not is_struct or len(data := bytes(argument)) > MAX_ARGUMENT or _is_unrelated(file):
        return original(file, command, argument)
    instance, number, request = CURRENT.get(), _number(file), Request.unpack(data)
    if _has_ofd_locks() and command in (fcntl.F_OFD_SETLK, fcntl.F_OFD_SETLKW):
        _set_ofd(original, number, request, blocks=command == fcntl.F_OFD_SETLKW)
    elif instance is None and command == fcntl.F_SETLKW:
        _acquire(number, lambda: original(number, fcntl.F_SETLK, data), blocks=True)
    elif instance is not None and command in (fcntl.F_SETLK, fcntl.F_SETLKW):
        _set_record(original, instance, number, request, blocks=command == fcntl.F_SETLKW)
    elif instance is not None and command == fcntl.F_GETLK:
        answer = _get_record(original, instance, number, request).pack()
        return (answer + data[len(answer) :])[: len(data)]
    else:
        return original(file, command, argument)
    return data


def _has_ofd_locks() -> bool:
    return hasattr(fcntl, "F_OFD_SETLK")


def _set_ofd(original: Hook, number: int, request: Request, *, blocks: bool) -> None:
    instance, identity = CURRENT.get(), _identity(number)

    def attempt() -> None:
        original(number, fcntl.F_OFD_SETLK, request.pack())
        if instance is not None and request == Request(fcntl.F_UNLCK):
            _holder(instance, identity).ofd_numbers.discard(number)
        elif instance is not None:
            _holder(instance, identity).ofd_numbers.add(number)

    _acquire(number, attempt, blocks=blocks)


def _wanted(instance: Instance, number: int, request: Request) -> Lock:
    if request.kind not in (fcntl.F_RDLCK, fcntl.F_WRLCK, fcntl.F_UNLCK):
        raise os_error(errno.EINVAL)
    return Lock(instance, *request.range_in(number), is_exclusive=request.kind == fcntl.F_WRLCK)


def _set_record(
    original: Hook, instance: Instance, number: int, request: Request, *, blocks: bool
) -> None:
    identity, wanted = _identity(number), _wanted(instance, number, request)
    access = original(number, fcntl.F_GETFL) & os.O_ACCMODE
    if (request.kind, access) in ((fcntl.F_RDLCK, os.O_WRONLY), (fcntl.F_WRLCK, os.O_RDONLY)):
        raise os_error(errno.EBADF)
    absolute = Request.of_range(request.kind, wanted.start, wanted.end).pack()

    def attempt() -> None:
        holder = _holder(instance, identity)
        records = _FILES[identity].records
        if request.kind != fcntl.F_UNLCK and records.conflict(wanted):
            is_deadlock = blocks and _would_deadlock(identity, wanted)
            error = os_error(errno.EDEADLK if is_deadlock else errno.EAGAIN)
            error.add_note(SHARED_FILE)
            raise error
        mirror = _mirror(holder, number)
        original(mirror, fcntl.F_OFD_SETLK if holder.owns_mirror else fcntl.F_SETLK, absolute)
        if request.kind == fcntl.F_UNLCK:
            records.remove(instance, wanted.start, wanted.end)
        else:
            records.add(wanted)

    if blocks:
        _WAITING[threading.get_ident()] = (identity, wanted)
    try:
        _acquire(number, attempt, blocks=blocks)
    finally:
        _WAITING.pop(threading.get_ident(), None)


def _would_deadlock(identity: FileId, wanted: Lock) -> bool:
    """Return whether the lock's holder waits, directly or through others, for the caller."""
    caller = wanted.owner
    waits = {lock.owner: (file, lock) for file, lock in list(_WAITING.values())}
    while held := _FILES.get(identity, _File()).records.conflict(wanted):
        if held.owner is caller:
            return True
        if held.owner not in waits:
            break
        identity, wanted = waits.pop(held.owner)
    return False


def _get_record(original: Hook, instance: Instance, number: int, request: Request) -> Request:
    identity, wanted = _identity(number), _wanted(instance, number, request)
    if request.kind == fcntl.F_UNLCK:
        raise os_error(errno.EINVAL)
    with _MUTEX:
        holder = _holder(instance, identity)
        if held := _FILES[identity].records.conflict(wanted):
            kind = fcntl.F_WRLCK if held.is_exclusive else fcntl.F_RDLCK
            return Request.of_range(kind, held.start, held.end)._replace(pid=os.getpid())
        mirror = _mirror(holder, number)
        command = fcntl.F_OFD_GETLK if holder.owns_mirror else fcntl.F_GETLK
        absolute = Request.of_range(request.kind, wanted.start, wanted.end)
        answer = Request.unpack(original(mirror, command, absolute.pack()))
    return request._replace(kind=fcntl.F_UNLCK) if answer.kind == fcntl.F_UNLCK else answer


def _mirror(holder: _Holder, number: int) -> int:
    """Return the descriptor with which the kernel holds an instance's record locks."""
    if holder.mirror is None and _has_ofd_locks():
        for access in (os.O_RDWR, fcntl.fcntl(number, fcntl.F_GETFL) & os.O_ACCMODE):
            with contextlib.suppress(OSError):
                path = f"{DESCRIPTORS}/{number}"
                holder.mirror = outside_pods().run(os.open, path, access | os.O_NONBLOCK)
                holder.owns_mirror = True
                break
    if not holder.owns_mirror:
        holder.mirror = number
    assert holder.mirror is not None
    return holder.mirror


# Releasing


def _drop_records(instance: Instance, identity: FileId) -> None:
    file = _FILES[identity]
    holder = file.holders[instance]
    file.records.remove(instance, 0, math.inf)
    mirror, owns_mirror = holder.mirror, holder.owns_mirror
    holder.mirror, holder.owns_mirror = None, False
    if mirror is None or file_id(mirror) != identity:
        return
    if owns_mirror:
        outside_pods().run(os.close, mirror)
    elif not file.records.locks:
        outside_pods().run(fcntl.fcntl, mirror, fcntl.F_SETLK, Request(fcntl.F_UNLCK).pack())


def _remove(instance: Instance, identity: FileId) -> None:
    del _FILES[identity].holders[instance]
    if not _FILES[identity].holders:
        del _FILES[identity]


def _before_close(instance: Instance | None, number: int) -> None:
    """Forget the locks of a descriptor that is about to be closed.

    Closing any descriptor of a file releases all record locks of the process on that file.
    """
    if not _FILES or (identity := file_id(number)) is None:
        return
    with _MUTEX:
        holders = _FILES.get(identity, _File()).holders
        for holder in list(holders.values()):
            holder.flocks.pop(number, None)
            holder.ofd_numbers.discard(number)
        if instance is None or instance not in holders:
            return
        _drop_records(instance, identity)
        # A duplicate of the descriptor keeps the other kinds of lock.
        is_open = any(each.file_id == identity for each in descriptors.owned_by(instance))
        if not (is_open or holders[instance].flocks or holders[instance].ofd_numbers):
            _remove(instance, identity)


descriptors.BEFORE_CLOSE.append(_before_close)


def release(instance: Instance) -> None:
    """Release all locks of a dead instance."""
    with _MUTEX:
        for identity, file in list(_FILES.items()):
            if instance in file.holders:
                _release_file(instance, identity)


def _release_file(instance: Instance, identity: FileId) -> None:
    holder = _FILES[identity].holders[instance]
    numbers = {*holder.flocks, *holder.ofd_numbers}
    numbers.update(each.number for each in descriptors.owned_by(instance))
    for other in _FILES[identity].others(instance):
        numbers -= {*other.flocks, *other.ofd_numbers}
    _drop_records(instance, identity)
    _remove(instance, identity)
    for number in numbers:
        if file_id(number) == identity:
            outside_pods().run(_unlock, number)


def unlock_all(number: int) -> None:
    """Release the kernel's locks of all three kinds that native code has taken on a descriptor."""
    _unlock(number)
    fcntl.fcntl(number, fcntl.F_SETLK, Request(fcntl.F_UNLCK).pack())


def _unlock(number: int) -> None:
    fcntl.flock(number, fcntl.LOCK_UN)
    if _has_ofd_locks():
        fcntl.fcntl(number, fcntl.F_OFD_SETLK, Request(fcntl.F_UNLCK).pack())


PATCHES: Final = PatchSet(
    {"fcntl: flock": _flock, "fcntl: lockf": _lockf, "fcntl: fcntl": _fcntl},
    redirect_builtins=True,
)
