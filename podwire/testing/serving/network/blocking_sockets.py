"""Blocks a thread of served code while the event loop connects or looks up a name for it."""

from __future__ import annotations

import asyncio
import concurrent.futures
import threading
import time
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base import linux
from podwire.emulator.net.sim.loop import SimLoop
from podwire.testing.instances.instance import outside_pods
from podwire.testing.serving.network.errors import rejected
from podwire.testing.serving.network.pod import check_alive, local_addresses, resolve
from podwire.testing.serving.thread_pauses import between_pauses
from podwire.testing.simulation.membership import THREAD

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from podwire.testing.instances.instance import Instance


# How often a waiting thread checks that its container and the event loop still run.
CHECK_S: Final = 0.1
# An event loop that does not respond for this long is assumed to wait for the calling thread.
BLOCKED_LOOP_S: Final = 10.0


def lookup(instance: Instance, host: str) -> list[str]:
    """Return the addresses of a name in the pod."""
    what = f"a blocking lookup of {host!r}"
    known = local_addresses(instance, host)
    return known or between_pauses(wait, instance, what, lambda: resolve(instance, host), None)


def check_can_wait(instance: Instance, what: str) -> None:
    """Reject a blocking call in a thread that cannot wait for the event loop."""
    loop = instance.loop
    if asyncio._get_running_loop() is loop:
        raise rejected(instance, f"{what} on the event loop's thread", "call it in a thread")
    if isinstance(loop, SimLoop) and THREAD.worker is None:
        where = "a thread that is not part of the simulation"
        raise rejected(instance, f"{what} from {where}", "use real time")
    check_alive(instance)


def wait[T](
    instance: Instance, what: str, work: Callable[[], Coroutine[Any, Any, T]], timeout: float | None
) -> T:
    """Run ``work`` on the event loop, and block the calling thread until it ends."""
    check_can_wait(instance, what)
    loop = instance.loop

    async def limited() -> T:
        try:
            return await asyncio.wait_for(work(), timeout)
        except TimeoutError as error:
            raise (error if linux.errno_of(error) else TimeoutError("timed out")) from None

    responded, deadline = threading.Event(), time.monotonic() + BLOCKED_LOOP_S
    loop.call_soon_threadsafe(responded.set, context=outside_pods())
    future = asyncio.run_coroutine_threadsafe(limited(), loop)
    try:
        while not concurrent.futures.wait([future], CHECK_S).done:
            check_alive(instance)
            if not responded.is_set() and time.monotonic() > deadline:
                advice = "await the thread instead of blocking"
                raise rejected(instance, f"{what} while the event loop is blocked", advice)
        if future.cancelled():
            check_alive(instance)
        return future.result()
    finally:
        future.cancel()
