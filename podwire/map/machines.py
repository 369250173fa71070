"""Reads one machine's state for the map, over a connection that stays open.

The connection carries three things: the responses to requests for the state, a stream of reports
about the machine's traffic, and a stream of heartbeats that say whether its state has changed.

A complete state includes all rules and namespaces, and is expensive.  Unless the poller needs one,
the machine is asked for a brief state.  If that looks like the last complete one, it only updates
the counters in it.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient
from podwire.map.core import pace
from podwire.map.core.snapshot import root_namespace

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.host.control.node_state import Conversation, NodeState
    from podwire.emulator.host.control.transport import Connector

# When brief states suffice, every so many are complete anyway.
COMPLETE_EVERY: Final = 8
# Further reports of traffic between two polls are discarded.
MAX_CONVERSATIONS: Final = 2048
# A heartbeat is missed after this many of its intervals.
_MISSED_AFTER_INTERVALS: Final = 1.5


class WatchedMachine:
    """The newest state of a machine; at most one request is outstanding."""

    def __init__(
        self,
        name: str,
        address: str,
        transport: Connector,
        *,
        phase: int,
        notify: Callable[[], None],
    ) -> None:
        """Prepare the connection, which ``run`` opens at the first request.

        ``phase`` spreads the complete states of many machines over the polls.  ``notify`` is called
        when the machine has changed, and when a response arrives that should be shown immediately.
        """
        self.name = name
        self.address = address
        self._transport = transport
        self._notify = notify

        self.state: NodeState | None = None
        # Why the last request failed, or "".
        self.error = ""
        # The loop's time when ``state`` was read.
        self.read_at = 0.0
        # Whether ``state`` is known to be out of date.
        self.has_changed = True
        # Whether the next request must be for a complete state.
        self.needs_complete = True
        # Set when the last request has its response or has failed.
        self.replied = asyncio.Event()

        self._is_requested = asyncio.Event()
        self._requested_at: float | None = None
        self._request_count = phase
        # Whether the outstanding response is late, or brings a change.
        self._is_urgent = False
        self._last_message_at = 0.0
        self._heartbeat_s = 0.0
        self._conversations: list[Conversation] = []

    @property
    def has_request(self) -> bool:
        """Whether a request is outstanding."""
        return self._requested_at is not None

    @property
    def has_unread_change(self) -> bool:
        """Whether the state has changed, and can be requested now."""
        return self.has_changed and not self.has_request

    def take_traffic(self) -> list[Conversation]:
        """Return the traffic that the machine has reported since the last call."""
        conversations, self._conversations = self._conversations, []
        return conversations

    def changed(self) -> None:
        """Have the next poll read the complete state."""
        self.has_changed = True
        self.needs_complete = True
        self._notify()

    def request_state(self) -> bool:
        """Request the state; return False if the previous request is still outstanding."""
        if self.has_request:
            return False
        self._requested_at = asyncio.get_running_loop().time()
        self._is_urgent = self.has_changed
        self.has_changed = False
        self.replied.clear()
        self._is_requested.set()
        return True

    def misses_heartbeat(self) -> bool:
        """Return whether a machine that has responded before is late with its heartbeat."""
        if self.state is None:
            return False
        return self.quiet_for_s() > _MISSED_AFTER_INTERVALS * self._heartbeat_s

    def quiet_for_s(self) -> float:
        """Return the time since the machine's last message."""
        return asyncio.get_running_loop().time() - self._last_message_at

    def waited_s(self) -> float:
        """Return how long a request has been outstanding without any message; 0 if none is."""
        if self._requested_at is None:
            return 0.0
        return asyncio.get_running_loop().time() - max(self._requested_at, self._last_message_at)

    def mark_late(self) -> None:
        """Have the outstanding response shown immediately, because the map shows its absence."""
        self._is_urgent = True

    async def run(self, machines: int, slowdown: int) -> None:
        """Send requests and receive reports until cancelled; ``machines`` is the cluster's size."""
        self._heartbeat_s = pace.heartbeat_s(machines) * slowdown
        while True:
            # After a failure, only a new request opens a new connection.
            await self._is_requested.wait()
            try:
                await self._use_connection(pace.traffic_interval_s(machines))
            except* (PodwireError, OSError) as errors:
                self.state = None
                self._finish_request(str(errors.exceptions[0]))

    async def _use_connection(self, traffic_interval_s: float) -> None:
        async with (
            NodeClient(self.address, self._transport) as client,
            asyncio.TaskGroup() as group,
        ):
            group.create_task(self._receive_traffic(client, traffic_interval_s), name="map.traffic")
            group.create_task(self._receive_heartbeats(client), name="map.changes")
            while True:
                await self._is_requested.wait()
                self.state = await self._read_state(client)
                self.read_at = self._last_message_at = asyncio.get_running_loop().time()
                self._finish_request(error="")

    async def _receive_traffic(self, client: NodeClient, interval_s: float) -> None:
        # The next request for the state reports a broken connection.
        with contextlib.suppress(PodwireError, OSError):
            async with contextlib.aclosing(client.traffic(interval_s)) as reports:
                async for conversations in reports:
                    room = MAX_CONVERSATIONS - len(self._conversations)
                    self._conversations += conversations[:room]

    async def _receive_heartbeats(self, client: NodeClient) -> None:
        with contextlib.suppress(PodwireError, OSError):
            async with contextlib.aclosing(client.changes(self._heartbeat_s)) as heartbeats:
                async for has_changed in heartbeats:
                    self._last_message_at = asyncio.get_running_loop().time()
                    if has_changed:
                        self.changed()
        # The connection is broken.  This causes a request for the state, which reports that.
        self.changed()

    def _finish_request(self, error: str) -> None:
        is_urgent_response = self._is_urgent and not error
        if error != self.error or is_urgent_response or self.has_changed:
            self._notify()
        self.error = error
        self._requested_at = None
        self._is_requested.clear()
        self.replied.set()

    async def _read_state(self, client: NodeClient) -> NodeState:
        self._request_count += 1
        is_complete_due = self.needs_complete or self._request_count % COMPLETE_EVERY == 0
        last = self.state
        if last is not None and not is_complete_due:
            brief = await client.inspect(brief=True)
            if _fingerprint(brief) == _fingerprint(last):
                return _with_counters_of(brief, last)
            self._is_urgent = True
        self.needs_complete = False
        state = await client.inspect(history=True)
        if history := state["history"]:
            # The map shows the drops of the moment, which it has from the reports of traffic.
            # Only the diagnosis of an MTU needs older ones.
            history["drops"] = [each for each in history["drops"] if each["reason"] == "too_big"]
        return state


def _with_counters_of(brief: NodeState, complete: NodeState) -> NodeState:
    """Return a copy of a complete state with the devices and the drops of a newer, brief one."""
    old_root, *pod_namespaces = complete["namespaces"]
    root = old_root.copy()
    root["devices"] = root_namespace(brief)["devices"]
    root["drops"] = root_namespace(brief)["drops"]
    return {**complete, "namespaces": [root, *pod_namespaces]}


def _fingerprint(state: NodeState) -> object:
    """Return the part of a brief state whose change calls for a complete one."""
    # A brief state abridges these fields, so only some of their content can be compared.
    abridged = ("namespaces", "sessions", "proxy", "history")
    other_fields = {name: value for name, value in state.items() if name not in abridged}
    root = root_namespace(state)
    devices = []
    for device in root["devices"]:
        settings = device["up"], device["mtu"], device["addresses"], device["qdisc_effect"]
        devices.append((device["name"], settings))
    failed_sessions = []
    for session in state["sessions"]:
        if not session["up"]:
            failed_sessions.append((session["address"], session["state"]))
    failed_sessions.sort()
    return other_fields, devices, root["sysctls"], state["proxy"]["version"], failed_sessions
