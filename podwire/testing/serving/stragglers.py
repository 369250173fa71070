"""Stops the threads that still run after their instance has died.

A thread normally ends where it next waits.  One that computes, is in a native call or ignores
``Killed`` never gets there, and the hooks that would stop it are removed with the ``serve`` block.
It therefore gets an asynchronous exception, which needs no hook and ends it before its next
instruction.  The interpreter's exit does not wait for a thread whose native call does not return.
"""

from __future__ import annotations

import asyncio
import threading
import time
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.cpython.abandoned_threads import abandon_at_exit
from podwire.emulator.base.cpython.interrupts import request_exit
from podwire.testing.instances.holdings import THREAD_HOLDINGS
from podwire.testing.instances.thread_exit import Interrupted, prepare_remains
from podwire.testing.serving import files, unix_sockets
from podwire.testing.simulation.membership import THREAD

if TYPE_CHECKING:
    from podwire.testing.instances.instance import Instance

# In real time, a thread that still computes this long after its instance's death is interrupted.
COMPUTING_S: Final = 0.5
# A thread that does not react to that within this time is in a call of C code, and ends after it.
INTERRUPTION_S: Final = 0.5
POLL_S: Final = 0.005


async def stop_after_crash(instance: Instance) -> None:
    """Wait for the threads that run in real time, and interrupt those that do not end."""
    if not await _have_threads_ended(instance, COMPUTING_S):
        _interrupt(instance)
        await _wait_for_interrupted(instance)


async def stop_after_exit(instance: Instance) -> None:
    """Kill the threads that do not finish their cleanup after an exit or a shutdown."""
    if instance.threads and not instance.has_overdue_threads:
        await _stop_overdue(instance)
    if instance.remains.has_tasks:  # some of its code has ended without cleanup
        if not instance.has_overdue_threads:  # such as the socket pair of an abandoned event loop
            unix_sockets.close(instance, among=instance.remains)
        files.release(instance)  # that code may have taken locks in the meantime
        instance.remains.clear()


async def _stop_overdue(instance: Instance) -> None:
    if THREAD.simulation is not None:
        _declare_overdue(instance)
        THREAD.simulation.threads.end(instance)
        return
    try:
        if await _have_threads_ended(instance, COMPUTING_S):
            return
    finally:
        if instance.threads:  # also if the test is being cancelled
            _declare_overdue(instance)
            _interrupt(instance)
    await _wait_for_interrupted(instance)


def _declare_overdue(instance: Instance) -> None:
    """From now on, the instance's threads end as after a crash."""
    prepare_remains(instance)
    instance.has_overdue_threads = True


def _interrupt(instance: Instance) -> None:
    abandon_at_exit(each for each in threading.enumerate() if each.ident in instance.threads)
    for ident in instance.threads - instance.ending_threads:
        request_exit(ident, Interrupted)


async def _wait_for_interrupted(instance: Instance) -> None:
    if not await _have_threads_ended(instance, INTERRUPTION_S):
        THREAD_HOLDINGS.release(instance, except_threads=instance.ending_threads.copy())


async def _have_threads_ended(instance: Instance, within_s: float) -> bool:
    deadline = time.monotonic() + within_s
    while instance.threads and time.monotonic() < deadline:  # noqa: ASYNC110
        await asyncio.sleep(POLL_S)
    return not instance.threads
