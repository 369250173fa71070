"""Waits for a file lock without blocking in the kernel, where neither clock nor faults apply."""

from __future__ import annotations

import asyncio
import math
import time
import weakref
from typing import TYPE_CHECKING, Final

from podwire.testing.instances.instance import CURRENT, outside_pods
from podwire.testing.simulation.membership import THREAD

if TYPE_CHECKING:
    from collections.abc import Callable

# How often a lock is tried in real time.
POLL_S: Final = 0.005
# When each event loop's current callback first called ``polling_s``.
_POLLING_SINCE: Final[weakref.WeakKeyDictionary[object, float]] = weakref.WeakKeyDictionary()


def is_on_loop() -> bool:
    """Return whether the caller runs on the event loop that all pods share."""
    instance, loop = CURRENT.get(), asyncio._get_running_loop()
    return loop is not None and (instance is None or instance.loop is loop)


def polling_s() -> float:
    """Return how long the event loop has been blocked since a call of this function."""
    loop = asyncio.get_running_loop()
    if loop not in _POLLING_SINCE:
        _POLLING_SINCE[loop] = time.monotonic()
        loop.call_soon(_POLLING_SINCE.pop, loop, context=outside_pods())
    return time.monotonic() - _POLLING_SINCE[loop]


def wait_until(is_done: Callable[[], bool], timeout_s: float = math.inf) -> bool:
    """Call ``is_done``, from any thread, until it returns True; return False after the timeout."""
    has_succeeded = False

    def check() -> bool:
        nonlocal has_succeeded
        has_succeeded = has_succeeded or is_done()
        return has_succeeded

    deadline = time.monotonic() + timeout_s
    while not check():
        left_s = deadline - time.monotonic()
        if left_s < POLL_S:
            return False
        if (simulation := THREAD.simulation) is None:
            time.sleep(POLL_S)
        else:
            simulation.threads.wait(check, simulation.loop.time() + left_s)
    return True
