"""Stops or slows individual programs of a node until they are healed."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any

from podwire.emulator.net.faults import ProcessFault

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Iterable

    from podwire.emulator.net.faults import Fault

    # Its argument is to be called when the program has done what it does first.
    Program = Callable[[Callable[[str], None]], Coroutine[Any, Any, None]]


class ProgramFaults:
    """Which programs of one node are down or slow."""

    def __init__(self, node: str) -> None:
        self._node = node
        self._faults: dict[str, ProcessFault] = {}
        self._changed = asyncio.Event()

    def apply(self, active: Iterable[Fault]) -> None:
        """Replace the cluster's faults."""
        faults = {
            fault.program: fault
            for fault in active
            if isinstance(fault, ProcessFault) and fault.machine == self._node
        }
        if faults != self._faults:
            self._faults = faults
            self._changed.set()
            self._changed = asyncio.Event()

    async def run(self, name: str, program: Program, on_ready: Callable[[str], None]) -> None:
        """Run a program whenever it is not down, until cancelled.

        A slow program runs periodically, each time until it is ready.
        """
        while True:
            changed, fault = self._changed, self._faults.get(name)
            if fault is None:
                await _run_until(program(on_ready), changed)
                continue
            on_ready(str(fault))  # the node must not wait for it
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(fault.delay_s or None):
                    await changed.wait()
                    continue
            ready = asyncio.Event()
            await _run_until(program(lambda _, ready=ready: ready.set()), changed, ready)  # type: ignore[misc]


async def _run_until(program: Coroutine[Any, Any, None], *events: asyncio.Event) -> None:
    """Run a program until it exits or one of the events occurs."""
    running = asyncio.create_task(program, name="program")
    waiting = [asyncio.create_task(event.wait(), name="fault") for event in events]
    try:
        await asyncio.wait([running, *waiting], return_when=asyncio.FIRST_COMPLETED)
    finally:
        is_over = running.done()
        for task in (running, *waiting):
            task.cancel()
        await asyncio.wait([running, *waiting])
    if is_over:
        running.result()
