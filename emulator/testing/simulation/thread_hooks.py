"""Hands the starts and the blocking calls of a simulation's threads to its scheduler.

Events, conditions, semaphores, queues and futures all wait with a lock or a ``SimpleQueue``.
"""

from __future__ import annotations

import _thread
import functools
import math
import queue
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.cpython.redirects import Redirects, SharedRedirects
from podwire.emulator.testing.simulation.membership import THREAD

if TYPE_CHECKING:
    from collections.abc import Callable

_RLock: Any = _thread.RLock
_acquire_rlock = _RLock.acquire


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


def _acquire(real: Any) -> Callable[..., bool]:
    def acquire(lock: Any, blocking: bool = True, timeout: float = -1) -> Any:
        if THREAD.simulation is None or not blocking:
            return real(lock, blocking, timeout)
        if real(lock, False):
            return True
        is_free = _wait_until(lambda: _is_free(lock), None if timeout < 0 else timeout)
        return is_free is not False and real(lock, True, timeout)

    return acquire


def _acquire_restore(real: Any) -> Callable[..., None]:
    def acquire_restore(lock: Any, state: object) -> None:
        _wait_until(lambda: _is_free(lock), None)
        real(lock, state)

    return acquire_restore


def _get(real: Any) -> Callable[..., Any]:
    def get(self: queue.SimpleQueue[Any], block: bool = True, timeout: float | None = None) -> Any:
        if block and _wait_until(lambda: not self.empty(), timeout) is False:
            raise queue.Empty
        return real(self, block, timeout)

    return get


def _join(real: Any) -> Callable[..., None]:
    def join(thread: threading.Thread, timeout: float | None = None) -> None:
        found = THREAD.simulation
        if found and found.threads.owns(thread) and thread is not threading.current_thread():
            has_ended = _wait_until(lambda: not found.threads.owns(thread), timeout)
            if has_ended is not None:
                return
        real(thread, timeout)

    return join


def _install_waits(redirects: Redirects) -> None:
    for lock in (_thread.LockType, _RLock):
        acquire = _acquire(lock.acquire)
        for name in ("acquire", "__enter__"):
            redirects.method(lock, name, functools.partial(lambda new, _: new, acquire))
    redirects.method(_RLock, "_acquire_restore", _acquire_restore)
    redirects.method(queue.SimpleQueue, "get", _get)
    redirects.method(threading.Thread, "join", _join)


# They slow down every lock, so a simulation installs them only when it starts a thread.
_WAITS = SharedRedirects(_install_waits)


def _start(real: Any) -> Callable[..., None]:
    def start(thread: threading.Thread) -> None:
        simulation = THREAD.simulation
        if simulation is None or thread.ident is not None:
            real(thread)
            return
        if not simulation.threads.is_used:
            simulation.until_closed.enter_context(_WAITS.installed())
        simulation.threads.adopt(thread, real)

    return start


def _submit(real: Any) -> Callable[..., Any]:
    def submit(pool: ThreadPoolExecutor, /, *args: Any, **options: Any) -> Any:
        simulation = THREAD.simulation
        return real(pool if simulation is None else simulation.threads.pool(pool), *args, **options)

    return submit


def install(redirects: Redirects) -> None:
    """Make the threads that simulated code starts part of its simulation."""
    redirects.method(threading.Thread, "start", _start)
    redirects.method(ThreadPoolExecutor, "submit", _submit)
