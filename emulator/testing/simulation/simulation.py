"""A simulated event loop that runs a user's coroutines, one after the other."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Self, TypeVar

from podwire.emulator.net.sim.loop import SimLoop
from podwire.emulator.net.sim.world import World

if TYPE_CHECKING:
    from collections.abc import Coroutine

T = TypeVar("T")


class Simulation:
    """A world and its loop.  Nothing runs between calls of ``run``, so the process may fork."""

    def __init__(self, seed: int) -> None:
        self.loop = SimLoop()
        self.world = World(self.loop, seed)
        self._runner = asyncio.Runner(loop_factory=lambda: self.loop)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def reseed(self, seed: int) -> None:
        """Derive all further randomness from ``seed``."""
        self.world.reseed(seed)

    def run(self, main: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine to completion."""
        return self._runner.run(main)

    def close(self) -> None:
        """Cancel the remaining tasks and close the loop."""
        self._runner.close()
