"""Keeps the newest status of a cluster for the map, also while its supervisor is stuck."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus

STATUS_TIMEOUT_S: Final = 10.0


class WatchedStatus:
    """The newest status; at most one request is outstanding, as a task of ``group``."""

    def __init__(
        self, fetch: Callable[[], Awaitable[ClusterStatus]], group: asyncio.TaskGroup
    ) -> None:
        self._fetch = fetch
        self._group = group
        self._is_idle = asyncio.Event()
        self._is_idle.set()
        self.newest: ClusterStatus | None = None
        # Why the last request failed, or "".
        self.error = ""

    async def read(self, timeout_s: float) -> ClusterStatus:
        """Request the status, and return the last known one if it takes longer than ``timeout_s``.

        Without a known status, this waits for the result, and raises PodwireError if it fails.
        """
        if self._is_idle.is_set():
            self._is_idle.clear()
            self._group.create_task(self._request(), name="map.status")
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(None if self.newest is None else timeout_s):
                await self._is_idle.wait()
        if self.newest is None:
            raise PodwireError(self.error)
        return self.newest

    async def _request(self) -> None:
        try:
            async with asyncio.timeout(STATUS_TIMEOUT_S):
                self.newest = await self._fetch()
                self.error = ""
        except (PodwireError, OSError) as error:
            self.error = str(error) or "the cluster's supervisor does not respond"
        self._is_idle.set()
