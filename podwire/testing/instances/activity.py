"""Tracks which instances are executing code, as opposed to waiting.

Whatever changes in the process between two switches is the work of those instances.  In virtual
time there is at most one; in real time, threads run concurrently.
"""

from __future__ import annotations

import contextlib
from threading import get_ident
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.sim.host import current_host
from podwire.testing.instances import freezer
from podwire.testing.instances.instance import CURRENT

if TYPE_CHECKING:
    import asyncio
    import contextvars
    from collections.abc import Callable, Generator

    from podwire.testing.instances.instance import Instance

# Each is called just before a switch.  A crash can end the calling thread anywhere in them, so they
# must not take locks.
BEFORE_SWITCH: Final[list[Callable[[], None]]] = []
_BY_THREAD: Final[dict[int, Instance]] = {}


def executing() -> set[Instance]:
    """Return the instances whose code some thread is executing."""
    return set(_BY_THREAD.copy().values())


def switch_to(instance: Instance | None) -> Instance | None:
    """Record whose code the calling thread executes from now on; return the previous instance."""
    thread = get_ident()
    previous = _BY_THREAD.get(thread)
    if previous is not instance:
        for listener in BEFORE_SWITCH.copy():
            listener()
        if instance is None:
            _BY_THREAD.pop(thread, None)
        else:
            _BY_THREAD[thread] = instance
    return previous


@contextlib.contextmanager
def following(loop: asyncio.AbstractEventLoop) -> Generator[None]:
    """Call ``switch_to`` before the callbacks of a loop of asyncio's; blocks may overlap."""
    if not freezer.can_hold(loop):
        yield
        return
    freezer.observe(loop, CURRENT, _before_callback)
    try:
        yield
    finally:
        freezer.stop_observing(loop, _before_callback)


def _before_callback(context: contextvars.Context) -> None:
    # CURRENT is None in Podwire's work for pods, and unset in the test and on simulated machines.
    # Only pods and the test run the user's code, so most callbacks need no switch.
    if context.get(CURRENT, not context.get(current_host)):
        switch_to(context.get(CURRENT))


class Waiting:
    """A block in which the calling thread executes no served code."""

    def __enter__(self) -> None:
        self._instance = switch_to(None)

    def __exit__(self, *_: object) -> None:
        switch_to(self._instance)
