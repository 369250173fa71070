"""Runs a kernel on an event loop: its timers, and whatever sends its packets."""

from __future__ import annotations

import contextvars
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable


class TimedKernel(Protocol):
    """What a driver needs of a kernel."""

    on_work: Callable[[], None]

    def get_timer(self) -> float | None: ...

    def handle_timer(self) -> None: ...


class KernelDriver:
    """Runs a kernel's timers on an event loop, and passes on the packets it sends."""

    def __init__(
        self,
        kernel: TimedKernel,
        *,
        loop: asyncio.AbstractEventLoop,
        drain: Callable[[], None] | None = None,
    ) -> None:
        """``drain`` is called after each ``run``, to send the NIC's ``egress``."""
        self._kernel = kernel
        self._loop = loop
        self._drain = drain
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = 0.0
        self._scheduled = False
        self._inside = False
        self._running = False
        # The kernel does not belong to the program that wakes it, which may be stopped.
        self._context = contextvars.copy_context()

    def start(self) -> None:
        """Start running the kernel."""
        self._running = True
        self._kernel.on_work = self.wake
        self.wake()

    def stop(self) -> None:
        """Stop running the kernel: no timer fires any more."""
        self._running = False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def wake(self) -> None:
        """Have ``run`` called in this iteration of the loop, once however often this is called."""
        if not self._scheduled and not self._inside and self._running:
            self._scheduled = True
            self._loop.call_soon(self.run, context=self._context)

    def _fire(self) -> None:
        self._timer = None
        self.run()

    def run(self) -> None:
        """Do everything that is due now."""
        self._scheduled = False
        if not self._running:
            return
        kernel = self._kernel
        self._inside = True  # what calls ``wake`` now is handled before this returns
        try:
            at = kernel.get_timer()
            if at is not None and at <= self._loop.time():
                kernel.handle_timer()
            if self._drain is not None:
                self._drain()
            at = kernel.get_timer()
        finally:
            self._inside = False
        if at is None:
            return
        if at <= self._loop.time():
            self.wake()
            return
        # A timer that is armed too early only finds nothing to do; re-arming costs more.
        if self._timer is not None:
            if self._timer_at <= at:
                return
            self._timer.cancel()
        self._timer_at = at
        self._timer = self._loop.call_at(at, self._fire, context=self._context)
