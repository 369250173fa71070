"""Identifies the pod to which the running Python code belongs.

Served code shares the test's process and event loop.  A context variable tells the two apart:
tasks and callbacks inherit it from the code that created them.
"""

from __future__ import annotations

import asyncio
import contextvars
import enum
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from podwire.emulator.testing.serving import freezer

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork


class State(enum.Enum):
    """Whether an instance's code runs."""

    RUNNING = "running"
    FROZEN = "frozen"
    # Killed or shut down.  Its sockets are closed, and it must not open new ones.
    DEAD = "dead"


@dataclass(eq=False)
class Instance:
    """One run of a served program in one pod, from the container's start to its exit."""

    namespace: str
    pod: str
    network: AsyncioNetwork
    loop: asyncio.AbstractEventLoop = field(default_factory=asyncio.get_running_loop, kw_only=True)
    state: State = State.RUNNING
    # Its open sockets, each with the function that closes it when the instance dies.
    sockets: dict[object, Callable[[], None]] = field(default_factory=dict, repr=False)

    def context(self) -> contextvars.Context:
        """Return a copy of the current context in which code belongs to this instance."""
        context = contextvars.copy_context()
        context.run(CURRENT.set, self)
        return context

    def freeze(self) -> None:
        """Hold back all tasks, timers and callbacks until ``resume``."""
        if self.state is State.RUNNING:
            self.state = State.FROZEN
            freezer.hold(asyncio.get_running_loop(), CURRENT, self)

    def resume(self) -> None:
        """Continue after ``freeze``; timers that expired in between fire now."""
        if self.state is State.FROZEN:
            self.state = State.RUNNING
            freezer.release(asyncio.get_running_loop(), self)


CURRENT: Final[contextvars.ContextVar[Instance | None]] = contextvars.ContextVar(
    "podwire_instance", default=None
)


def outside_pods() -> contextvars.Context:
    """Return a copy of the current context for Podwire's own work on behalf of served code."""
    context = contextvars.copy_context()
    context.run(CURRENT.set, None)
    return context
