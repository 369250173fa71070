"""Identifies the pod to which the running Python code belongs.

Served code shares the test's process and event loop.  A context variable tells the two apart:
tasks and callbacks inherit it from the code that created them.
"""

from __future__ import annotations

import contextvars
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from podwire.emulator.net.aio.asyncio_network import AsyncioNetwork


@dataclass(eq=False)
class Instance:
    """One run of a served program in one pod, from the container's start to its exit."""

    namespace: str
    pod: str
    network: AsyncioNetwork

    def context(self) -> contextvars.Context:
        """Return a copy of the current context in which code belongs to this instance."""
        context = contextvars.copy_context()
        context.run(CURRENT.set, self)
        return context


CURRENT: Final[contextvars.ContextVar[Instance | None]] = contextvars.ContextVar(
    "podwire_instance", default=None
)


def outside_pods() -> contextvars.Context:
    """Return a copy of the current context for Podwire's own work on behalf of served code."""
    context = contextvars.copy_context()
    context.run(CURRENT.set, None)
    return context
