"""What a supervisor does in addition on a machine of a cluster with ``--listen``."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.emulator.cluster.multihost.first.deciding import Deciding
from podwire.emulator.cluster.multihost.keeper import RosterKeeper

if TYPE_CHECKING:
    import logging

    from podwire.emulator.cluster.supervisor.daemon import Supervisor
    from podwire.emulator.host.sockets.control import Handler


class Machines:
    """The handlers and background tasks of the first machine, or of a member."""

    def __init__(self, supervisor: Supervisor, log: logging.Logger) -> None:
        self._supervisor = supervisor
        self._log = log
        keeper = RosterKeeper(supervisor, log)
        # Each has ``handlers`` and ``run``.
        self._parts = [Deciding(supervisor, keeper, log)] if supervisor.plan.runs_servers else []
        self._tasks: list[asyncio.Task[None]] = []
        self.handlers: dict[str, Handler] = {**keeper.handlers}
        for part in self._parts:
            self.handlers |= part.handlers

    def start(self) -> None:
        for part in self._parts:
            task = asyncio.create_task(part.run(), name=f"machines.{type(part).__name__}")
            task.add_done_callback(self._ended)
            self._tasks.append(task)

    def _ended(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (error := task.exception()) is not None:
            self._log.error("%s failed", task.get_name(), exc_info=error)
            self._supervisor.fail(f"{type(error).__name__}: {error}")

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
