"""A simulated machine: its addresses, the tasks that run on it, crash and restart."""

from __future__ import annotations

import asyncio
import contextvars
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

from podwire.emulator.base import task_order

if TYPE_CHECKING:
    from collections.abc import Coroutine

    from podwire.emulator.net.sim.fabric import Fabric

# Which host the running task or callback belongs to; children inherit it.
current_host: ContextVar[SimHost | None] = ContextVar("current_host", default=None)


class SimHost:
    """One machine of a world.

    ``crash()`` is a power cut: the network is cut first, then the tasks are cancelled, so that no
    ``finally`` can send anything.  ``stop()`` is SIGTERM to its processes: the machine stays up,
    closes what they left open and refuses new connections.  After either, ``spawn`` starts the
    machine again.
    """

    def __init__(self, fabric: Fabric, name: str, addresses: tuple[str, ...]) -> None:
        self.name = name
        self.addresses = addresses
        self.is_up = True
        # Whether ``Fabric.sent`` counts the connections to and from this host.
        self.is_metered = True
        self._fabric = fabric
        # Another host may have its name and addresses by now.
        self.is_removed = False
        # In the order of creation; finished tasks are removed.
        self._tasks: dict[asyncio.Task[Any], None] = {}
        self._cancelled: list[asyncio.Task[Any]] = []
        self.context = contextvars.copy_context()
        self.context.run(current_host.set, self)

    @property
    def address(self) -> str:
        """The first address, which is the source of its connections."""
        return self.addresses[0]

    def spawn(self, coro: Coroutine[Any, Any, Any], *, name: str) -> asyncio.Task[Any]:
        """Run a coroutine on this host, whose ``crash`` and ``stop`` end it."""
        self.is_up = True
        loop = asyncio.get_running_loop()
        return loop.create_task(coro, name=f"{self.name}.{name}", context=self.context.copy())

    def adopt(self, task: asyncio.Task[Any]) -> None:
        """Called by the loop for every task made on this host."""
        self._tasks[task] = None
        task.add_done_callback(self._forget)

    def _forget(self, task: asyncio.Task[Any]) -> None:
        self._tasks.pop(task, None)

    def power_off(self) -> None:
        """Disconnect the host and cancel its tasks, without waiting for them."""
        if self.is_up:
            self.is_up = False
            self._fabric.disconnect(self)
            self._cancel_tasks()

    async def until_stopped(self) -> None:
        """Wait until the cancelled tasks have finished."""
        await task_order.join(*self._cancelled)
        self._cancelled = []

    async def crash(self) -> None:
        """Power cut: peers get nothing until this host is up again and resets their connections."""
        self.power_off()
        await self.until_stopped()

    async def stop(self) -> None:
        """SIGTERM to everything: tasks end in their own way, their sockets are closed."""
        self._cancel_tasks()
        await self.until_stopped()
        self._fabric.close_sockets(self)

    def _cancel_tasks(self) -> None:
        self._cancelled = list(self._tasks)
        for task in self._cancelled:
            task.cancel()
