"""Records which simulation, if any, each thread belongs to."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from podwire.testing.instances.shared_local import SharedLocal

if TYPE_CHECKING:
    from collections.abc import Generator

    from podwire.testing.simulation.simulation import Simulation
    from podwire.testing.simulation.threads import Worker


class _Membership(SharedLocal):
    simulation: Simulation | None = None
    # None in the thread of the event loop.
    worker: Worker | None = None

    def enter(self, simulation: Simulation, worker: Worker) -> None:
        """Make this thread a worker of a simulation."""
        self.simulation, self.worker = simulation, worker

    def leave(self) -> None:
        """Return this thread to the real world, where it may start a simulation itself."""
        self.simulation = self.worker = None


THREAD = _Membership()


@contextlib.contextmanager
def member_of(simulation: Simulation | None) -> Generator[None]:
    """Put this thread into a simulation during the block; None gives it the real world."""
    previous, THREAD.simulation = THREAD.simulation, simulation
    try:
        yield
    finally:
        THREAD.simulation = previous
