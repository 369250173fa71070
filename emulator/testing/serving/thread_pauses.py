"""Stops the threads of frozen and killed instances in real time, where they sleep or wait.

In virtual time, the simulation's scheduler does not resume them.  Plain locks are left alone: the
standard library nests them, and a thread that stopped there could block the event loop.
"""

from __future__ import annotations

import _thread
import asyncio
import contextlib
import functools
import math
import queue
import threading
import time
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.cpython.redirects import Redirects, SharedRedirects
from podwire.emulator.testing.instances.instance import CURRENT, Killed, State
from podwire.emulator.testing.simulation.membership import THREAD

if TYPE_CHECKING:
    from collections.abc import Callable

# How often a stopped or sleeping thread checks the state of its instance.
POLL_S: Final = 0.02


def pause_if_stopped() -> None:
    """Block a thread while its instance is stopped; raise ``Killed`` if it must end."""
    instance = CURRENT.get()
    if instance is None or asyncio._get_running_loop() is instance.loop:
        return
    while instance.state is not State.RUNNING:
        if instance.is_unwinding or instance.loop.is_closed():
            raise Killed
        if THREAD.simulation is not None:
            THREAD.simulation.threads.wait(lambda: True, math.inf)
        else:
            with (never := _thread.allocate_lock()):
                never.acquire(timeout=POLL_S)


def _sleep(real: Any) -> Callable[..., None]:
    def sleep(seconds: float, /) -> None:
        if CURRENT.get() is not None:
            end = time.monotonic() + seconds
            while seconds > POLL_S:
                pause_if_stopped()
                real(POLL_S)
                seconds = max(0, end - time.monotonic())
        real(seconds)
        pause_if_stopped()

    return sleep


def _between_pauses(real: Any) -> Callable[..., Any]:
    @functools.wraps(real)
    def call(*args: Any, **options: Any) -> Any:
        if options.get("block") is False:  # logging does this while it holds a shared lock
            return real(*args, **options)
        pause_if_stopped()
        try:
            return real(*args, **options)
        finally:
            pause_if_stopped()

    return call


def _install(redirects: Redirects) -> None:
    redirects.function(time, "sleep", _sleep)
    redirects.method(queue.Queue, "get", _between_pauses)
    redirects.method(queue.Queue, "put", _between_pauses)
    redirects.method(threading.Event, "wait", _between_pauses)


_PAUSES: Final = SharedRedirects(_install)


def pausing() -> contextlib.AbstractContextManager[object]:
    """Make threads stop with their instance during the block; blocks may overlap."""
    return _PAUSES.installed() if THREAD.simulation is None else contextlib.nullcontext()
