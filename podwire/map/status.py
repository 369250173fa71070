"""Keeps the newest status of a cluster for the map, also while its supervisor is stuck."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.status import machines_of
from podwire.cluster.client.topology import follow
from podwire.diagnosis.gather import why_down
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.supervisor import SupervisorClient

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector

STATUS_TIMEOUT_S: Final = 10.0
# How often the status is read while no supervisor publishes its changes.
POLL_S: Final = 0.5


class WatchedStatus:
    """The newest status; at most one request is outstanding, as a task of ``group``."""

    def __init__(
        self,
        fetch: Callable[[], Awaitable[ClusterStatus]],
        group: asyncio.TaskGroup,
        on_change: Callable[[], None],
    ) -> None:
        self._fetch = fetch
        self._group = group
        self._on_change = on_change
        self._is_idle = asyncio.Event()
        self._is_idle.set()
        self.newest: ClusterStatus | None = None
        # Why the last request failed, or "".
        self.error = ""

    async def read(self, timeout_s: float) -> ClusterStatus:
        """Request the status, and return the last known one if it takes longer than ``timeout_s``.

        Without a known status, this waits for the result, and raises PodwireError if it fails.
        """
        self._start_request()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(None if self.newest is None else timeout_s):
                await self._is_idle.wait()
        if self.newest is None:
            raise PodwireError(self.error)
        return self.newest

    async def run(self, transport: Connector) -> None:
        """Read the status after each event of the supervisor, until cancelled."""
        while True:
            if self.newest and (supervisor := self.newest["supervisor"]):
                events = follow(SupervisorClient(supervisor["control"], transport))
                with contextlib.suppress(PodwireError, OSError):
                    async with contextlib.aclosing(events):
                        async for _ in events:
                            await self._read_again()
            await asyncio.sleep(POLL_S)
            await self._read_again()

    async def _read_again(self) -> None:
        # An outstanding request may have been answered before the event.
        await self._is_idle.wait()
        self._start_request()
        await self._is_idle.wait()

    def _start_request(self) -> None:
        if self._is_idle.is_set():
            self._is_idle.clear()
            self._group.create_task(self._request(), name="map.status")

    async def _request(self) -> None:
        known, known_error = self.newest, self.error
        try:
            async with asyncio.timeout(STATUS_TIMEOUT_S):
                self.newest = await self._fetch()
                self.error = ""
        except (PodwireError, OSError) as error:
            self.error = str(error) or "the cluster's supervisor does not respond"
        self._is_idle.set()
        if known is None or self.newest is None:
            return
        if self.error != known_error or _fingerprint(self.newest) != _fingerprint(known):
            self._on_change()


def _fingerprint(status: ClusterStatus) -> object:
    """Return what the map shows of a status, without the ages that differ in each one."""
    components = (status["etcd"], status["controlplane"], *machines_of(status))
    processes = [
        (each.get("pid"), each.get("restarts"), each.get("pause_s"), why_down(each))
        for each in components
    ]
    return status["network"], status["topology"], processes
