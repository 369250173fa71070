"""Runs a kernel whose packets stay inside its node."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from podwire.emulator.net.stack.kernel import Kernel


class KernelTimers:
    """Calls a kernel on the event loop whenever it has something to do, until ``close``."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._loop = asyncio.get_event_loop()
        self._handle: asyncio.Handle | None = None
        kernel.on_work = self._soon

    def _soon(self) -> None:
        if self._handle is not None:
            self._handle.cancel()
        self._handle = self._loop.call_soon(self._run)

    def _run(self) -> None:
        at = self._kernel.get_timer()
        if at is not None and at <= self._loop.time():
            self._kernel.handle_timer()
            at = self._kernel.get_timer()
        if at is not None:
            self._handle = self._loop.call_at(at, self._run)

    def close(self) -> None:
        self._kernel.on_work = lambda: None
        if self._handle is not None:
            self._handle.cancel()


class SingleKernelTimer(KernelTimers):
    """Has one timer at a time: with many connections, others would add up."""

    def _run(self) -> None:
        if self._kernel.get_timer() is not None:
            self._kernel.handle_timer()
        if self._handle is not None:
            self._handle.cancel()
        if (at := self._kernel.get_timer()) is not None:
            self._handle = self._loop.call_at(at, self._run)
