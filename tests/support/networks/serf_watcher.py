"""Times events at many serf agents through their RPC ports; real and emulated agents alike."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import time
from typing import TYPE_CHECKING, Any, Final

import msgpack

from tests.support.networks.serf_agent import RPC_PORT, SerfAgent, serf_agent

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Iterator, Sequence

START_TIMEOUT_S: Final = 60.0
_POLL_S: Final = 0.05


class SerfWatcher:
    """Receives the user events and the log of each agent, with their times of arrival.

    Changes of members are taken from the log, because a real agent delays their events by a second
    to coalesce them.
    """

    def __init__(self, writers: Sequence[asyncio.StreamWriter]) -> None:
        self._writers = writers
        self._sequence = itertools.count()
        # The time, the number of the agent, and an event's name or a line of the log.
        self._arrivals: list[tuple[float, int, str]] = []
        self._member_counts = [0] * len(writers)

    def request(self, agent: int, command: str, **body: Any) -> None:
        """Send an RPC request without waiting for its response."""
        header = {"Command": command, "Seq": next(self._sequence)}
        self._writers[agent].write(msgpack.packb(header) + (msgpack.packb(body) if body else b""))

    async def receive(self, agent: int, reader: asyncio.StreamReader) -> None:
        """Record what an agent sends, until cancelled."""
        unpacker = msgpack.Unpacker(raw=True)
        while data := await reader.read(1 << 16):
            unpacker.feed(data)
            for value in unpacker:
                if value.get(b"Error"):
                    raise RuntimeError(f"agent {agent} rejected a request: {value[b'Error']!r}")
                if text := value.get(b"Log") or value.get(b"Name"):
                    self._arrivals.append((time.monotonic(), agent, text.decode()))
                if members := value.get(b"Members"):
                    alive = sum(member[b"Status"] == b"alive" for member in members)
                    self._member_counts[agent] = alive

    async def until_all_alive(self) -> None:
        """Wait until each agent lists all agents as alive."""
        count = len(self._writers)
        self._member_counts = [0] * count
        async with asyncio.timeout(START_TIMEOUT_S):
            while waiting := [n for n, alive in enumerate(self._member_counts) if alive < count]:
                for agent in waiting:
                    self.request(agent, "members")
                await asyncio.sleep(_POLL_S)

    async def delays(self, text: str, since: float, *, count: int, limit_s: float) -> list[float]:
        """Wait until ``count`` agents report ``text``, and return their delays in ascending order.

        After ``limit_s`` the result has fewer entries.
        """
        first: dict[int, float] = {}
        while len(first) < count and time.monotonic() < since + limit_s:
            await asyncio.sleep(_POLL_S)
            for at, agent, reported in self._arrivals:
                if at >= since and text in reported:
                    first.setdefault(agent, at - since)
        return sorted(first.values())

    async def event_delays(self, sender: int, *, count: int, limit_s: float) -> list[float]:
        """Send a user event, and return its ``delays``; the first one is that of the sender."""
        name, since = f"event-{next(self._sequence)}.", time.monotonic()
        self.request(sender, "event", Name=name, Payload=b"", Coalesce=False)
        return await self.delays(name, since, count=count, limit_s=limit_s)


@contextlib.asynccontextmanager
async def watching(hosts: Sequence[str]) -> AsyncIterator[SerfWatcher]:
    """Watch the agents at these addresses; the block starts when all of them know each other."""
    async with contextlib.AsyncExitStack() as stack:
        streams = []
        for host in hosts:
            reader, writer = await _connect(host)
            stack.callback(writer.close)
            streams.append((reader, writer))
        watcher = SerfWatcher([writer for _, writer in streams])
        group = await stack.enter_async_context(asyncio.TaskGroup())
        for agent, (reader, _) in enumerate(streams):
            stack.callback(group.create_task(watcher.receive(agent, reader)).cancel)
            watcher.request(agent, "handshake", Version=1)
            watcher.request(agent, "stream", Type="user")
            watcher.request(agent, "monitor", LogLevel="INFO")
        # With a single seed, an agent that gossip misses would wait 30 s for a push/pull.
        for agent in range(1, len(hosts)):
            earlier = [f"{host}:7946" for host in hosts[:agent]]
            watcher.request(agent, "join", Existing=earlier, Replay=False)
        await watcher.until_all_alive()
        yield watcher


async def _connect(host: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    async with asyncio.timeout(START_TIMEOUT_S):
        while True:
            with contextlib.suppress(ConnectionRefusedError):
                return await asyncio.open_connection(host, RPC_PORT)
            await asyncio.sleep(_POLL_S)


@contextlib.contextmanager
def serf_agents(hosts: Sequence[str], *arguments: str) -> Iterator[list[SerfAgent]]:
    """Run real agents, named like the nodes of a cluster."""
    with contextlib.ExitStack() as stack:
        yield [
            stack.enter_context(serf_agent(host, f"node-{number}", *arguments))
            for number, host in enumerate(hosts)
        ]
