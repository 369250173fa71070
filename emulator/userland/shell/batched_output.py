"""The standard output of tools that work line by line, such as grep, sed and awk.

Draining it for each line would cost a turn of the event loop, or a message to ``kubectl exec``,
which is more than most lines need.  So it is drained in batches, and before the tool waits.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.shell.context import STDIO_BYTES

if TYPE_CHECKING:
    from podwire.emulator.userland.program_io import ByteSink

# A program that loops without output must also let other tasks run, every few milliseconds.
MAX_BATCH_STEPS: Final = 1024


class BatchedOutput:
    """Counts a program's output and steps.  Call ``drain`` before each read of the input."""

    def __init__(self, sink: ByteSink) -> None:
        self._sink = sink
        self._bytes = self._steps = 0

    def write(self, text: str) -> None:
        """Add text to the batch."""
        data = text.encode("utf-8", "surrogateescape")
        self._sink.write(data)
        self._bytes += len(data)

    async def step(self) -> None:
        """Count a step; if the batch is complete, pass it on and let other tasks run."""
        self._steps += 1
        if self._bytes >= STDIO_BYTES or self._steps >= MAX_BATCH_STEPS:
            self._bytes = self._steps = 0
            await self._sink.drain()
            await asyncio.sleep(0)

    async def drain(self) -> None:
        """Pass on the output so far."""
        await self._sink.drain()
