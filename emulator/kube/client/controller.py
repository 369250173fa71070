"""Runs a reconcile coroutine for the keys of a work queue, with backoff."""

from __future__ import annotations

import asyncio
import logging
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.workqueue import QueueShutDownError, WorkQueue

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    # Brings one key to its desired state; a float asks to be called again after so many seconds.
    Reconcile = Callable[[str], Awaitable[float | None]]

# Failures of a key in a row before they are logged as warnings.  Conflicts are normal with
# optimistic concurrency, until the watch has delivered the newest object: one's own creation, too.
# Ten failures take 5 s.
QUIET_FAILURES = 10


class Controller:
    """A work queue and the workers that reconcile its keys."""

    def __init__(
        self,
        name: str,
        reconcile: Reconcile,
        *,
        workers: int = 1,
        log: logging.Logger | None = None,
    ) -> None:
        """``workers`` keys are reconciled concurrently, but never the same key twice."""
        self.name = name
        self.queue = WorkQueue()
        self._reconcile = reconcile
        self._workers = workers
        self._log = log or logging.getLogger("podwire.kubeclient")

    async def run(self) -> None:
        """Run until cancelled, or until the queue is shut down and empty."""
        async with asyncio.TaskGroup() as group:
            for number in range(self._workers):
                group.create_task(self._work(), name=f"{self.name}.{number}")

    async def _work(self) -> None:
        queue = self.queue
        while True:
            try:
                key = await queue.get()
            except QueueShutDownError:
                return
            try:
                again_s = await self._reconcile(key)
            except (PodwireError, OSError) as error:
                self._report(key, error)
                queue.add_rate_limited(key)
            except Exception:
                # An unexpected error with one object must not stop the controller for all others.
                self._log.exception("%s: reconcile of %s failed", self.name, key)
                queue.add_rate_limited(key)
            else:
                queue.forget(key)
                if again_s is not None:
                    queue.add_after(key, again_s)
            finally:
                queue.done(key)

    def _report(self, key: str, error: Exception) -> None:
        requeues = self.queue.num_requeues(key)
        usual = isinstance(error, ApiError) and (error.status in (404, 409) or error.is_conflict)
        level = logging.DEBUG if usual and requeues < QUIET_FAILURES else logging.WARNING
        self._log.log(level, "%s: %s: %s (try %d)", self.name, key, error, requeues + 1)
