"""Redis servers in pods of one node, in virtual time."""

from __future__ import annotations

import asyncio
import random
from typing import TYPE_CHECKING

from podwire.emulator.userland.redis.core.cli_format import shown
from podwire.emulator.userland.redis.core.resp import Reply, ReplyParser, encode_request
from podwire.emulator.userland.redis.daemon import Surroundings, serve
from podwire.emulator.userland.shell.files import MemoryFiles
from tests.support.net.bridged_pods import LIMIT_S, BridgedPods, run_scenario

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine
    from typing import Any


class Connection:
    """A client's connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self.writer = writer
        self._parser = ReplyParser()

    async def receive(self) -> Reply:
        """The next reply or message; raises EOFError when the server has closed."""
        while (found := self._parser.next()) is None:
            data = await self._reader.read(65536)
            if not data:
                raise EOFError
            self._parser.feed(data)
        return found[0]

    async def ask(self, *words: str | bytes) -> str:
        """The reply to a command, as redis-cli shows it."""
        self.writer.write(
            encode_request([w if isinstance(w, bytes) else w.encode() for w in words])
        )
        return shown(await self.receive()).removesuffix("\n")


class Pod:
    """A pod with a Redis server that can be stopped and started."""

    def __init__(self, pods: RedisPods, host: int) -> None:
        self.ip = f"10.2.59.{host}"
        self.log: list[str] = []
        self.network = pods.add_network(host)
        self.files = MemoryFiles(pods.clock.time, directories=("/data",))
        self._pods = pods
        self._stop = asyncio.Event()
        self._task: asyncio.Task[int] | None = None
        self._connections: list[Connection] = []

    async def start(self, *options: str, version: str = "7.0.15") -> None:
        """Run ``redis-server OPTIONS`` and wait until it serves."""
        self.log.clear()
        self._stop = asyncio.Event()
        around = Surroundings(
            self.network, self.files, self._pods.clock, random.Random(self.ip), self._stop,
            lambda text: self.log.extend(text.splitlines()),
        )  # fmt: skip
        self._task = asyncio.create_task(serve(["redis-server", *options], version, around))
        await self._pods.until(lambda: self.logged("eady to accept"))

    @property
    def running(self) -> bool:
        """True between start and end."""
        return self._task is not None and not self._task.done()

    async def stop(self) -> int:
        """Send SIGTERM; the exit code."""
        assert self._task is not None
        self._stop.set()
        for connection in self._connections:
            connection.writer.close()
        self._connections.clear()
        return await self._task

    def logged(self, text: str) -> bool:
        """True if a line of the log has this text."""
        return any(text in line for line in self.log)

    async def connect(self, source: Pod | None = None) -> Connection:
        """A new connection, from another pod if one is given."""
        network = (source or self).network
        connection = Connection(*await network.open_connection(self.ip, 6379))
        self._connections.append(connection)
        return connection

    async def ask(self, *words: str | bytes) -> str:
        """Send a command on a new connection, and return the reply."""
        connection = await self.connect()
        try:
            return await connection.ask(*words)
        finally:
            connection.writer.close()


class RedisPods(BridgedPods):
    """A bridge with pods."""

    def __init__(self) -> None:
        super().__init__()
        self.pods: list[Pod] = []

    def pod(self) -> Pod:
        """One more pod."""
        self.pods.append(Pod(self, len(self.pods) + 2))
        return self.pods[-1]

    async def until_reply(self, pod: Pod, wanted: str, *words: str) -> None:
        """Repeat a command until the reply contains this text."""
        async with asyncio.timeout(LIMIT_S):
            while wanted not in await pod.ask(*words):
                await asyncio.sleep(0.05)

    async def close(self) -> None:
        for pod in self.pods:
            if pod.running:
                await pod.stop()


def in_virtual_time(scenario: Callable[[RedisPods], Coroutine[Any, Any, None]]) -> None:
    """Run a scenario in virtual time."""
    run_scenario(RedisPods, scenario)
