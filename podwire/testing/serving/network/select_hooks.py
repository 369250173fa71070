"""Lets served code wait in ``select``, ``poll``, ``epoll`` and ``kqueue``."""

from __future__ import annotations

import asyncio
import math
import sys
from traceback import walk_stack
from typing import Any, Final

from podwire.testing.instances.foreign_loops import abandon_foreign_loop
from podwire.testing.instances.instance import CURRENT, Killed, in_pods
from podwire.testing.instances.thread_exit import is_killable, wait_killably
from podwire.testing.patches.installer import Hook, PatchSet
from podwire.testing.serving.network.errors import rejected
from podwire.testing.serving.thread_pauses import between_pauses, pause_if_stopped
from podwire.testing.simulation.membership import THREAD

# These modules wait for other processes, which run in real time.
PROCESS_MODULES: Final = ("subprocess", "multiprocessing.connection")
# As on Linux, a wait is rounded up.  An event loop whose next timer is only a rounding error away
# would otherwise wait again and again, while virtual time stands still.
MIN_WAIT_S: Final = 1e-6


def _wait(call: Hook, timeout_s: float | None) -> Any:
    try:
        return _wait_for_events(call, timeout_s)
    except Killed:
        if (instance := CURRENT.get()) is not None:
            abandon_foreign_loop(instance, sys._getframe())
        raise


def _wait_for_events(call: Hook, timeout_s: float | None) -> Any:
    """Return ``call(timeout_s)``; in virtual time, the scheduler repeats ``call(0)`` instead."""
    timeout_s = None if timeout_s is None or timeout_s < 0 else timeout_s
    callers = (frame.f_globals.get("__name__") for frame, _ in walk_stack(sys._getframe()))
    if timeout_s == 0 or any(each in PROCESS_MODULES for each in callers):
        return between_pauses(call, timeout_s)
    _reject_server_on_loop()
    if (simulation := THREAD.simulation) is None:
        return between_pauses(_in_real_time, call, timeout_s)
    pause_if_stopped()  # the sockets of a dead instance are always ready
    result = call(0)

    def is_ready() -> bool:
        nonlocal result
        try:
            result = result if any(result) else call(0)  # an edge is reported only once
        except OSError, ValueError:  # another thread has closed a descriptor
            return True
        return any(result)

    if not any(result):
        wait_s = math.inf if timeout_s is None else max(timeout_s, MIN_WAIT_S)
        simulation.threads.wait(is_ready, simulation.loop.time() + wait_s)
    return result if any(result) else call(0 if THREAD.simulation else timeout_s)


def _in_real_time(call: Hook, timeout_s: float | None) -> Any:
    """Wait in steps, so that a crash or the end of the ``serve`` block ends the thread."""
    if not is_killable():
        return call(timeout_s)
    result = None

    def attempt(seconds: float) -> bool:
        nonlocal result
        pause_if_stopped()
        result = call(seconds)
        return any(result)

    wait_killably(attempt, timeout_s)
    return result


def _reject_server_on_loop() -> None:
    """Reject a server's blocking wait on the event loop, during which no connection can arrive."""
    instance = CURRENT.get()
    if instance is None or asyncio._get_running_loop() is not instance.loop:
        return
    if any(getattr(each, "server", None) for each in instance.sockets):
        what = "a blocking server on the event loop's thread"
        error = rejected(instance, what, "serve 'lambda: asyncio.to_thread(main)'")
        raise instance.retry_limit.enforce(error)


def _select(_: object, original: Hook, r: Any, w: Any, x: Any, timeout: Any = None, /) -> Any:
    lists = [*r], [*w], [*x]
    if timeout is not None and timeout < 0:
        raise ValueError("timeout must be non-negative")
    return _wait(lambda seconds: original(*lists, seconds), timeout)


def _epoll(_: object, original: Hook, epoll: Any, timeout: Any = None, maxevents: int = -1) -> Any:
    return _wait(lambda seconds: original(epoll, seconds, maxevents), timeout)


def _kqueue(
    _: object, original: Hook, queue: Any, changes: Any, most: int, timeout: Any = None, /
) -> Any:
    original(queue, changes, 0)
    return _wait(lambda seconds: original(queue, None, most, seconds), timeout) if most else []


class _Poll:
    """Wraps the result of ``select.poll()``, whose class has no name that could be patched."""

    def __init__(self, _: object, create: Hook) -> None:
        self._real = real = create()
        self.register, self.modify, self.unregister = real.register, real.modify, real.unregister

    def poll(self, milliseconds: float | None = None, /) -> Any:
        timeout_s = milliseconds and milliseconds / 1000
        return _wait(lambda seconds: self._real.poll(seconds and seconds * 1000), timeout_s)


SELECT: Final = PatchSet(
    {
        "select: select": in_pods(_select),
        "select: poll": in_pods(_Poll),
        "select.epoll: poll": in_pods(_epoll),
        "select.kqueue: control": in_pods(_kqueue),
    },
    redirect_builtins=True,
)
