"""Stops the threads of frozen and killed instances in real time, where they sleep or wait.

In virtual time, the simulation's scheduler does not resume them.  A frozen thread does not stop at
plain locks: the standard library nests them, so it could block the event loop.
"""

from __future__ import annotations

import _thread
import asyncio
import math
import time
from typing import Any, Final

from podwire.testing.instances import activity
from podwire.testing.instances.instance import CURRENT, State
from podwire.testing.instances.thread_exit import exit_if_crashed, killed_thread
from podwire.testing.patches.installer import PatchSet
from podwire.testing.serving import kr8s_clients
from podwire.testing.simulation.membership import THREAD

# How often a stopped or sleeping thread checks the state of its instance.
POLL_S: Final = 0.02


def pause_if_stopped() -> None:
    """Block a thread while its instance is stopped; raise ``Killed`` if it must end."""
    instance = CURRENT.get()
    if instance is None or asyncio._get_running_loop() is instance.loop:
        return
    while instance.state is not State.RUNNING:
        if kr8s_clients.is_runner():
            if instance.state is State.DEAD:
                return  # other pods need this thread, and the call fails on its closed socket
            kr8s_clients.check_frozen_runner(instance)
        if instance.is_unwinding or instance.loop.is_closed():
            raise killed_thread()
        if THREAD.simulation is not None:
            THREAD.simulation.threads.wait(lambda: True, math.inf)
        else:
            with (never := _thread.allocate_lock()):
                never.acquire(timeout=POLL_S)
    instance.check_interruption()


def _sleep(real: Any, seconds: float, /) -> None:
    with activity.Waiting():
        if CURRENT.get() is not None:
            end = time.monotonic() + seconds
            while seconds > POLL_S:
                pause_if_stopped()
                real(POLL_S)
                seconds = max(0, end - time.monotonic())
        real(seconds)
        pause_if_stopped()


def between_pauses(real: Any, /, *args: Any, **options: Any) -> Any:
    """Call a function that may block; a stopped thread neither enters nor leaves it."""
    if options.get("block") is False:  # logging does this while it holds a shared lock
        return real(*args, **options)
    with activity.Waiting():
        pause_if_stopped()
        try:
            return real(*args, **options)
        finally:
            pause_if_stopped()


def _unless_crashed(real: Any, /, *args: Any, **options: Any) -> Any:
    """Guard a function that changes a file, and raises no audit event."""
    exit_if_crashed()
    return real(*args, **options)


PAUSES: Final = PatchSet(
    {
        "time: sleep": _sleep,
        "queue.Queue: get put": between_pauses,
        "threading.Event: wait": between_pauses,
        "io.FileIO: write truncate": _unless_crashed,
        "os: write writev pwrite sendfile mkfifo mknod": _unless_crashed,
    },
    redirect_builtins=True,
)
