"""Hands the starts and the blocking calls of a simulation's threads to its scheduler.

Events, conditions, semaphores, queues and futures all wait with a lock or a ``SimpleQueue``.
For served code, in real time too, the same hooks record which pod holds a lock, and end a waiting
thread when its pod crashes.
"""

from __future__ import annotations

import _thread
import contextlib
import math
import queue
import sys
import threading
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.anyio_workers import reject_shared_worker
from podwire.testing.instances.holdings import THREAD_HOLDINGS
from podwire.testing.instances.instance import CURRENT
from podwire.testing.instances.thread_exit import (
    IMPORT_SYSTEM,
    exit_if_crashed,
    is_killable,
    wait_killably,
)
from podwire.testing.patches.installer import PatchSet
from podwire.testing.simulation.membership import THREAD

if TYPE_CHECKING:
    from collections.abc import Callable
    from concurrent.futures import ThreadPoolExecutor

_HOOK_MODULES: Final = (__name__, PatchSet.__module__)
_RLock: Any = _thread.RLock
_acquire_lock, _acquire_rlock = _thread.LockType.acquire, _RLock.acquire
_release_lock, _release_rlock = _thread.LockType.release, _RLock.release


def _wait_until(condition: Callable[[], object], timeout: float | None) -> bool | None:
    """Wait in virtual time and return whether the condition holds; None outside a simulation."""
    simulation = THREAD.simulation
    if simulation is None or not simulation.threads.is_used:
        return None
    deadline = math.inf if timeout is None else simulation.loop.time() + timeout
    while not condition():
        if simulation.threads.is_past(deadline):
            return False
        simulation.threads.wait(condition, deadline)
        if THREAD.simulation is None:
            return None
    return True


def _is_free(lock: Any) -> bool:
    if not isinstance(lock, _RLock):
        return not lock.locked()
    if lock._is_owned() or not _acquire_rlock(lock, False):
        return False
    _release_rlock(lock)
    return True


def _acquire(real: Any, lock: Any, blocking: bool = True, timeout: float = -1) -> Any:
    instance = CURRENT.get()
    if instance is None:
        return _wait_for_lock(real, lock, blocking, timeout)
    is_valid = timeout >= 0 or timeout == -1
    can_exit = THREAD.simulation is None and is_killable() and not _is_called_by_import()
    limit = None if timeout < 0 else timeout
    if can_exit and blocking and is_valid:
        is_acquired = wait_killably(lambda seconds: real(lock, True, seconds), limit)
    elif blocking and is_valid and (wait := _wait_on_loop()):
        is_acquired = wait(lambda seconds: _wait_for_lock(real, lock, True, seconds), limit)
    else:
        is_acquired = _wait_for_lock(real, lock, blocking, timeout)
    if is_acquired and isinstance(lock, _RLock):
        THREAD_HOLDINGS.add(lock, instance, _release_rlock, (instance, _thread.get_ident()))
    elif is_acquired:
        THREAD_HOLDINGS.remove(lock)
        THREAD_HOLDINGS.add(lock, instance, _release_lock)
    if can_exit:
        exit_if_crashed()
    return is_acquired


def _wait_on_loop() -> Callable[[Callable[[float], object], float | None], bool] | None:
    """Return the function that limits the caller's waits, if they block the event loop."""
    instance = CURRENT.get()
    if instance is None or instance.loop_thread != _thread.get_ident():
        return None
    return instance.wait_on_loop


def _is_called_by_import() -> bool:
    """Return whether the import system takes the lock; a thread must not end in its cleanup."""
    frame: Any = sys._getframe(2)
    while frame is not None and frame.f_globals.get("__name__") in _HOOK_MODULES:
        frame = frame.f_back
    return frame is not None and frame.f_globals.get("__name__") in IMPORT_SYSTEM


def _release(real: Any, lock: Any, *args: object) -> Any:
    THREAD_HOLDINGS.remove(lock)
    return real(lock, *args)


def _release_reentrant(real: Any, lock: Any, *args: object) -> Any:
    THREAD_HOLDINGS.remove(lock, (CURRENT.get(), _thread.get_ident()))
    return real(lock, *args)


def _wait_for_lock(real: Any, lock: Any, blocking: bool, timeout: float) -> Any:
    if THREAD.simulation is None or not blocking:
        return real(lock, blocking, timeout)
    if real(lock, False):
        return True
    is_free = _wait_until(lambda: _is_free(lock), None if timeout < 0 else timeout)
    return is_free is not False and real(lock, True, timeout)


def _acquire_restore(real: Any, lock: Any, state: object) -> None:
    _wait_until(lambda: _is_free(lock), None)
    real(lock, state)


def _get(real: Any, items: Any, block: bool = True, timeout: float | None = None) -> Any:
    if block and _wait_until(lambda: not items.empty(), timeout) is False:
        raise queue.Empty
    if not block or THREAD.simulation is not None or not is_killable():
        return real(items, block, timeout)
    received = []

    def attempt(seconds: float) -> bool:
        with contextlib.suppress(queue.Empty):
            received.append(real(items, True, seconds))
        return bool(received)

    if not wait_killably(attempt, timeout):
        raise queue.Empty
    if (instance := CURRENT.get()) is not None and instance.kills_threads:
        items.put(received[0])  # for the pod's successor
        exit_if_crashed()
    return received[0]


def _join(real: Any, thread: threading.Thread, timeout: float | None = None) -> None:
    def attempt(seconds: float) -> bool:
        _wait_for_thread(real, thread, seconds)
        return not thread.is_alive()

    if wait := _wait_on_loop():
        wait(attempt, timeout)
    else:
        _wait_for_thread(real, thread, timeout)


def _wait_for_thread(real: Any, thread: threading.Thread, timeout: float | None) -> None:
    found = THREAD.simulation
    if found and found.threads.owns(thread) and thread is not threading.current_thread():
        has_ended = _wait_until(lambda: not found.threads.owns(thread), timeout)
        if has_ended is not None:
            return
    real(thread, timeout)
    exit_if_crashed()


# They slow down every lock, so a simulation installs them only for a thread or served code.
WAITS: Final = PatchSet(
    {
        "_thread.LockType: acquire": _acquire,
        "_thread.LockType: __enter__": lambda _, lock: _acquire(_acquire_lock, lock),
        "_thread.LockType: release __exit__": _release,
        "_thread.RLock: release __exit__": _release_reentrant,
        "_thread.RLock: acquire": _acquire,
        "_thread.RLock: __enter__": lambda _, lock: _acquire(_acquire_rlock, lock),
        "_thread.RLock: _acquire_restore": _acquire_restore,
        "queue.SimpleQueue: get": _get,
        "threading.Thread: join": _join,
    }
)


def _start(real: Any, thread: threading.Thread) -> None:
    simulation = THREAD.simulation
    if simulation is None or thread.ident is not None:
        real(thread)
        return
    reject_shared_worker(thread)
    if not simulation.threads.is_used:
        simulation.until_closed.enter_context(WAITS.installed())
    simulation.threads.adopt(thread, real)


def _submit(real: Any, pool: ThreadPoolExecutor, /, *args: Any, **options: Any) -> Any:
    simulation = THREAD.simulation
    return real(pool if simulation is None else simulation.threads.pool(pool), *args, **options)


PATCHES: Final = PatchSet(
    {"threading.Thread: start": _start, "concurrent.futures.ThreadPoolExecutor: submit": _submit}
)
