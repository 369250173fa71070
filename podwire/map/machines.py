"""Reads one machine's state for the map, over a connection that stays open.

The connection carries the responses to requests for the state, and a stream of reports.  A report
has the machine's traffic, says whether its state has changed, and shows that it is alive.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient
from podwire.map.core import pace
from podwire.map.core.traffic import Reading

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable

    from podwire.emulator.host.control.node_state import Conversation, NodeReport, NodeState
    from podwire.emulator.host.control.transport import Connector

# Further reports of traffic between two polls are discarded.
MAX_CONVERSATIONS: Final = 2048
# A report is missed after this many of its intervals.
_MISSED_AFTER_INTERVALS: Final = 1.25


class WatchedMachine:
    """The newest state of a machine; at most one request is outstanding."""

    def __init__(
        self,
        name: str,
        address: str,
        transport: Connector,
        *,
        on_report: Callable[[NodeReport], None],
        notify: Callable[[], None],
    ) -> None:
        """Prepare the connection, which ``run`` opens at the first request.

        ``notify`` is called when the machine needs a poll: to be read, or to show its response.
        """
        self.name = name
        self.address = address
        self._transport = transport
        self._on_report = on_report
        self._notify = notify

        self.state: NodeState | None = None
        # Why the last request failed, or "".
        self.error = ""
        # The loop's time when ``state`` was read.
        self.read_at = -math.inf
        # The counters in the last report, and their time.
        self.reading: Reading | None = None
        # Whether ``state`` is known to be out of date.
        self.has_changed = True
        # Set when the last request has its response or has failed.
        self.replied = asyncio.Event()

        self._is_requested = asyncio.Event()
        self._requested_at: float | None = None
        self._last_message_at = 0.0
        self._report_interval_s = 0.0
        self._conversations: list[Conversation] = []

    @property
    def has_request(self) -> bool:
        """Whether a request is outstanding."""
        return self._requested_at is not None

    @property
    def has_unread_change(self) -> bool:
        """Whether the state has changed, and can be requested now."""
        return self.has_changed and not self.has_request

    @property
    def overdue_at(self) -> float:
        """The loop's time at which the next report counts as missed."""
        return self._last_message_at + _MISSED_AFTER_INTERVALS * self._report_interval_s

    def take_traffic(self) -> list[Conversation]:
        """Return the traffic that the machine has reported since the last call."""
        conversations, self._conversations = self._conversations, []
        return conversations

    def changed(self) -> None:
        """Have the next poll read the state."""
        self.has_changed = True
        self._notify()

    def request_state(self) -> bool:
        """Request the state; return False if the previous request is still outstanding."""
        if self.has_request:
            return False
        self._requested_at = asyncio.get_running_loop().time()
        self.has_changed = False
        self.replied.clear()
        self._is_requested.set()
        return True

    def misses_report(self) -> bool:
        """Return whether a machine that has responded before is late with its report."""
        return self.state is not None and asyncio.get_running_loop().time() >= self.overdue_at

    def quiet_for_s(self) -> float:
        """Return the time since the machine's last message."""
        return asyncio.get_running_loop().time() - self._last_message_at

    def waited_s(self) -> float:
        """Return how long a request has been outstanding without any message; 0 if none is."""
        if self._requested_at is None:
            return 0.0
        return asyncio.get_running_loop().time() - max(self._requested_at, self._last_message_at)

    async def run(self, machines: int) -> None:
        """Send requests and receive reports until cancelled; ``machines`` is the cluster's size."""
        self._report_interval_s = pace.report_interval_s(machines)
        while True:
            # After a failure, only a new request opens a new connection.
            await self._is_requested.wait()
            try:
                await self._use_connection(pace.daemons_interval_s(machines))
            except* (PodwireError, OSError) as errors:
                self.state = None
                self.reading = None
                self._finish_request(str(errors.exceptions[0]))

    async def _use_connection(self, daemons_interval_s: float) -> None:
        async with NodeClient(self.address, self._transport) as client:
            reports = client.changes(self._report_interval_s, daemons_interval_s)
            async with contextlib.aclosing(reports), asyncio.TaskGroup() as group:
                # Only the changes after the first report are reported, so the state must be newer.
                if first := await anext(reports, None):
                    self._receive(first)
                group.create_task(self._receive_all(reports), name="map.changes")
                while True:
                    await self._is_requested.wait()
                    self.state = await _read_state(client)
                    self.read_at = self._last_message_at = asyncio.get_running_loop().time()
                    self._finish_request(error="")

    async def _receive_all(self, reports: AsyncIterator[NodeReport]) -> None:
        async for report in reports:
            self._receive(report)
        raise PodwireError(f"{self.name} has stopped reporting its changes")

    def _receive(self, report: NodeReport) -> None:
        self._last_message_at = asyncio.get_running_loop().time()
        self.reading = Reading(report["counters"], self._last_message_at)
        room = MAX_CONVERSATIONS - len(self._conversations)
        self._conversations += report["conversations"][:room]
        self._on_report(report)
        if report["has_changed"] or report["has_failures"]:
            self.changed()

    def _finish_request(self, error: str) -> None:
        if not error or error != self.error:
            self._notify()
        self.error = error
        self._requested_at = None
        self._is_requested.clear()
        self.replied.set()


async def _read_state(client: NodeClient) -> NodeState:
    state = await client.inspect(history=True)
    if history := state["history"]:
        # The map shows the drops of the moment, which it has from the reports of traffic.
        # Only the diagnosis of an MTU needs older ones.
        history["drops"] = [each for each in history["drops"] if each["reason"] == "too_big"]
    return state
