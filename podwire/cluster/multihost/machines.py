"""What a supervisor does in addition on a machine of a cluster with ``--listen``."""

from __future__ import annotations

import asyncio
import os
from typing import TYPE_CHECKING

from podwire import healthcheck
from podwire.cluster.multihost.first.roster_editor import RosterEditor
from podwire.cluster.multihost.first.shutdown import end_members
from podwire.cluster.multihost.keeper import RosterKeeper
from podwire.cluster.multihost.member.follower import Follower
from podwire.cluster.multihost.sharing.service import Sharing
from podwire.cluster.state.retention import End
from podwire.cluster.state.stored import record_rejection
from podwire.emulator.host.sockets.health import health_server

if TYPE_CHECKING:
    import logging

    from podwire.cluster.state.retention import RetentionPolicy
    from podwire.cluster.supervisor.daemon import Supervisor
    from podwire.emulator.host.sockets.control import Handler


class Machines:
    """The handlers and background tasks of the first machine, or of a member."""

    def __init__(self, supervisor: Supervisor, log: logging.Logger) -> None:
        self._supervisor = supervisor
        self._log = log
        self._keeper = keeper = RosterKeeper(supervisor, log)
        self.sharing = Sharing(supervisor, log)
        self.view = self.sharing.view
        # Each has ``handlers`` and ``run``.
        self._parts: list[RosterEditor | Follower] = []
        self._follower: Follower | None = None
        if supervisor.plan.runs_servers:
            self._parts.append(RosterEditor(supervisor, keeper, self.sharing.peers, log))
        else:
            self._follower = Follower(supervisor, keeper, log)
            self._parts.append(self._follower)
        self._is_ready = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []

    def extend(self, handlers: dict[str, Handler]) -> dict[str, Handler]:
        """Return a supervisor's handlers, made to answer for the whole cluster."""
        for part in (self._keeper, *self._parts):
            handlers = handlers | part.handlers
        return self.sharing.extend(handlers)

    def start(self) -> None:
        jobs = {type(part).__name__: part.run() for part in self._parts}
        jobs["introductions"] = self._keeper.introductions.run()
        jobs["roster"] = self._keeper.keep_stored()
        jobs["sharing"] = self.sharing.run()
        if path := os.environ.get(healthcheck.VARIABLE):
            jobs["health"] = self._answer_health_checks(path)
        for name, job in jobs.items():
            task = asyncio.create_task(job, name=f"machines.{name}")
            task.add_done_callback(self._ended)
            self._tasks.append(task)

    async def until_joined(self) -> None:
        """Return when this machine's nodes may start."""
        if self._follower is not None:
            await self._follower.until_current()
            record_rejection(self._supervisor.plan.directory, None)
        await self.sharing.until_synced()

    async def until_nodes_started(self) -> None:
        """Return when no other machine has a node that is starting."""
        await self.sharing.until_nodes_started()

    def report_ready(self) -> None:
        """Begin to pass health checks."""
        self._is_ready.set()

    async def _answer_health_checks(self, path: str) -> None:
        # Always the first response, after which the check exits without a pause, as probes must.
        async with health_server(path, healthcheck.FIRST_RESPONSE) as is_healthy:
            await self._is_ready.wait()
            is_healthy.set()
            await asyncio.Event().wait()

    def _ended(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (error := task.exception()) is not None:
            self._log.error("%s failed", task.get_name(), exc_info=error)
            self._supervisor.fail(f"{type(error).__name__}: {error}")

    async def close(self, retention: RetentionPolicy | None) -> None:
        """Stop the tasks; notify the other machines first if the cluster is deleted."""
        supervisor = self._supervisor
        if supervisor.rejection is not None:
            record_rejection(supervisor.plan.directory, supervisor.rejection)
        end = supervisor.end or End.FAILURE
        if retention is not None and not retention.keeps(end, was_up=supervisor.was_up):
            if self._follower is None:
                await end_members(supervisor.plan, self.sharing.peers, self._log)
            else:
                await self._follower.leave()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
