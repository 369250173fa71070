"""Gives a simulation the readers and writers that the selector provides in real time."""

from __future__ import annotations

import select
from typing import TYPE_CHECKING

from podwire.testing.instances.instance import outside_pods

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable


class Descriptors:
    """Descriptors that only simulated code makes ready, so that a seed still repeats a run."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._poller: select.poll | None = None
        # In the order of their registration, because their numbers differ between runs.
        self._callbacks: dict[int, Callable[[], object]] = {}

    def watch(self, descriptor: int, events: int, callback: Callable[[], object]) -> None:
        """Set the events of ``poll`` for which a callback runs; without events, remove it."""
        if self._poller is None:
            self._poller = outside_pods().run(select.poll)
        if events:
            self._poller.register(descriptor, events)
            self._callbacks[descriptor] = callback
        elif self._callbacks.pop(descriptor, None) is not None:
            self._poller.unregister(descriptor)

    def schedule_ready(self) -> bool:
        """Schedule the callbacks of the ready descriptors; return whether there are any."""
        if self._poller is None or not self._callbacks:
            return False
        ready = dict(self._poller.poll(0))
        if not ready:
            return False
        for descriptor, callback in self._callbacks.items():
            if descriptor in ready:
                self._loop.call_soon(callback, context=outside_pods())
        return True
