"""Reads one machine's state for the map, over a connection that stays open."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.map.core import pace

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.host.control.node_state import Conversation, NodeState
    from podwire.emulator.host.control.transport import Connector

# When brief states suffice, every so many are complete anyway.
COMPLETE_EVERY: Final = 8
# Further reports of traffic between two polls are discarded.
MAX_CONVERSATIONS: Final = 2048


class WatchedMachine:
    """The newest state of a machine; at most one request is outstanding."""

    def __init__(
        self, name: str, address: str, transport: Connector, phase: int, notify: Callable[[], None]
    ) -> None:
        """``phase`` spreads the complete states of many machines over the polls.

        ``notify`` is called when the machine has changed, and when an urgent response arrives.
        """
        self._notify = notify
        self.name, self.address, self._transport = name, address, transport
        self._polls = phase
        self._wanted = asyncio.Event()
        self._asked_at: float | None = None
        self._error = ""
        self.state: NodeState | None = None
        # The loop's time when ``state`` was read.
        self.read_at = 0.0
        self.needs_complete = True
        # Whether ``state`` is known to be out of date.
        self.has_changed = True
        self._is_urgent = False
        self._heard_at = self._heartbeat_s = 0.0
        self.replied = asyncio.Event()
        self._conversations: list[Conversation] = []

    def take_traffic(self) -> list[Conversation]:
        """Return what the machine has reported since the last call."""
        found, self._conversations = self._conversations, []
        return found

    def changed(self) -> None:
        """Have the next poll read the complete state."""
        self.has_changed = self.needs_complete = True
        self._notify()

    @property
    def is_asked(self) -> bool:
        """Whether a request is outstanding."""
        return self._asked_at is not None

    def ask(self) -> bool:
        """Request the state; return False if the previous request is still outstanding."""
        if self._asked_at is not None:
            return False
        self._asked_at = asyncio.get_running_loop().time()
        self._is_urgent, self.has_changed = self.has_changed, False
        self.replied.clear()
        self._wanted.set()
        return True

    def is_quiet(self) -> bool:
        """Return True if a machine that has responded misses its heartbeat."""
        return self.state is not None and self.quiet_for_s() > 1.5 * self._heartbeat_s

    def quiet_for_s(self) -> float:
        """Return the time since the machine's last message."""
        return asyncio.get_running_loop().time() - self._heard_at

    def error(self, limit_s: float) -> str:
        """Return why the machine counts as silent, or ""; a response may take ``limit_s``."""
        now = asyncio.get_running_loop().time()
        is_late = self._asked_at is not None and now - max(self._asked_at, self._heard_at) > limit_s
        self._is_urgent |= is_late
        if not self._error and is_late:
            return f"{self.name} does not respond: its process is stopped or stuck"
        return self._error

    async def run(self, machines: int, slowdown: int) -> None:
        """Serve ``ask`` and receive reports until cancelled; ``machines`` is the cluster's size."""
        interval_s, self._heartbeat_s = (
            pace.traffic_interval_s(machines),
            pace.heartbeat_s(machines) * slowdown,
        )
        while True:
            await self._wanted.wait()
            try:
                async with (
                    NodeClient(self.address, self._transport) as client,
                    asyncio.TaskGroup() as group,
                ):
                    group.create_task(self._count(client, interval_s), name="map.traffic")
                    group.create_task(self._listen(client), name="map.changes")
                    while True:
                        await self._wanted.wait()
                        self.state = await self._read(client)
                        self.read_at = self._heard_at = asyncio.get_running_loop().time()
                        self._finish("")
            except* (PodwireError, OSError) as errors:
                self.state = None
                self._finish(str(errors.exceptions[0]))

    async def _count(self, client: NodeClient, interval_s: float) -> None:
        # ``_read`` reports a broken connection.
        with contextlib.suppress(PodwireError, OSError):
            async with contextlib.aclosing(client.traffic(interval_s)) as reports:
                async for each in reports:
                    self._conversations += each[: MAX_CONVERSATIONS - len(self._conversations)]

    async def _listen(self, client: NodeClient) -> None:
        with contextlib.suppress(PodwireError, OSError):
            async with contextlib.aclosing(client.changes(self._heartbeat_s)) as reports:
                async for is_changed in reports:
                    self._heard_at = asyncio.get_running_loop().time()
                    if is_changed:
                        self.changed()
        # The connection is broken, which ``_read`` reports.
        self.changed()

    def _finish(self, error: str) -> None:
        if error != self._error or (self._is_urgent and not error) or self.has_changed:
            self._notify()
        self._error, self._asked_at = error, None
        self._wanted.clear()
        self.replied.set()

    async def _read(self, client: NodeClient) -> NodeState:
        self._polls += 1
        last = self.state
        if last is not None and not self.needs_complete and self._polls % COMPLETE_EVERY:
            brief = await client.inspect(brief=True)
            if _outline(brief) == _outline(last):
                root = last["namespaces"][0].copy()
                fresh = brief["namespaces"][0]
                root["devices"], root["drops"] = fresh["devices"], fresh["drops"]
                return {**last, "namespaces": [root, *last["namespaces"][1:]]}
            self._is_urgent = True
        self.needs_complete = False
        return await client.inspect()


def _outline(state: NodeState) -> object:
    """Return the part of a brief state whose change calls for a complete one."""
    root = state["namespaces"][0]
    omitted = ("namespaces", "sessions", "proxy")
    return (
        {name: value for name, value in state.items() if name not in omitted},
        [
            (d["name"], d["up"], d["mtu"], d["addresses"], d["qdisc_effect"])
            for d in root["devices"]
        ],
        root["sysctls"],
        state["proxy"]["version"],
        sorted((each["address"], each["state"]) for each in state["sessions"] if not each["up"]),
    )
