"""Hands the starts and the blocking calls of a simulation's threads to its scheduler.

Events, conditions, semaphores, queues and futures all wait with a lock or a ``SimpleQueue``.
"""

from __future__ import annotations

import _thread
import math
import queue
import threading
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.testing.patches.installer import PatchSet
from podwire.emulator.testing.simulation.membership import THREAD

if TYPE_CHECKING:
    from collections.abc import Callable
    from concurrent.futures import ThreadPoolExecutor

_RLock: Any = _thread.RLock
_acquire_lock, _acquire_rlock = _thread.LockType.acquire, _RLock.acquire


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
    lock.release()
    return True


def _acquire(real: Any, lock: Any, blocking: bool = True, timeout: float = -1) -> Any:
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
    return real(items, block, timeout)


def _join(real: Any, thread: threading.Thread, timeout: float | None = None) -> None:
    found = THREAD.simulation
    if found and found.threads.owns(thread) and thread is not threading.current_thread():
        has_ended = _wait_until(lambda: not found.threads.owns(thread), timeout)
        if has_ended is not None:
            return
    real(thread, timeout)


# They slow down every lock, so a simulation installs them only when it starts a thread.
_WAITS: Final = PatchSet(
    {
        "_thread.LockType: acquire": _acquire,
        "_thread.LockType: __enter__": lambda _, lock: _acquire(_acquire_lock, lock),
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
    if not simulation.threads.is_used:
        simulation.until_closed.enter_context(_WAITS.installed())
    simulation.threads.adopt(thread, real)


def _submit(real: Any, pool: ThreadPoolExecutor, /, *args: Any, **options: Any) -> Any:
    simulation = THREAD.simulation
    return real(pool if simulation is None else simulation.threads.pool(pool), *args, **options)


PATCHES: Final = PatchSet(
    {"threading.Thread: start": _start, "concurrent.futures.ThreadPoolExecutor: submit": _submit}
)
