"""A TCP connection between two pods that carries one small request at a time."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from tests.support.waiting import DEADLINE_S, until

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    import podwire

PORT: Final = 7008
REQUEST_BYTES: Final = 100
# From a response to the next request.
PAUSE_S: Final = 0.02


class RequestStream:
    """``latencies_s`` has the time from each answered request to its response."""

    def __init__(self) -> None:
        self.latencies_s: list[float] = []

    async def send(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Send requests until cancelled."""
        loop = asyncio.get_running_loop()
        while True:
            sent_at = loop.time()
            writer.write(bytes(REQUEST_BYTES))
            await reader.readexactly(REQUEST_BYTES)
            self.latencies_s.append(loop.time() - sent_at)
            await asyncio.sleep(PAUSE_S)

    async def wait_for_responses(self, count: int, within_s: float = DEADLINE_S) -> None:
        """Wait until ``count`` further requests have been answered."""
        total = len(self.latencies_s) + count
        what = f"{count} more TCP requests are answered"
        await until(lambda: len(self.latencies_s) >= total, what, within_s, every_s=PAUSE_S)


async def _respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        while data := await reader.read(REQUEST_BYTES):
            writer.write(data)


@contextlib.asynccontextmanager
async def running_requests(
    cluster: podwire.Cluster, client: str, server: str
) -> AsyncIterator[RequestStream]:
    """Send requests from one pod to another during the block."""
    address = (await cluster.get(f"pod/{server}"))["status"]["podIP"]
    async with contextlib.AsyncExitStack() as stack:
        listener = await cluster.network(server).start_server(_respond, address, PORT)
        stack.callback(listener.close)
        reader, writer = await cluster.network(client).open_connection(address, PORT)
        stack.callback(writer.close)
        group = await stack.enter_async_context(asyncio.TaskGroup())
        stream = RequestStream()
        stack.callback(group.create_task(stream.send(reader, writer)).cancel)
        yield stream
