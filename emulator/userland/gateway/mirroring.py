"""Sends the copies of requests to mirrors, in the background.

Clients never wait for a mirror, so nothing slows the copies down when it cannot keep up.  The
copies in progress are therefore limited, and further ones are dropped.  A copy goes to one
endpoint, is never repeated, and its response is discarded.  The log has a line for each lost copy.
"""

from __future__ import annotations

import asyncio
import functools
from collections import Counter
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux, task_order
from podwire.emulator.kube.gateway.support import CONNECT_TIMEOUT_S
from podwire.emulator.userland.gateway.core import READ_TIMEOUT_S, copy_headers
from podwire.emulator.userland.shell.http import (
    BadReplyError,
    EmptyReplyError,
    Exchange,
    ShortBodyError,
)

if TYPE_CHECKING:
    from podwire.emulator.userland.gateway.core import Copy
    from podwire.emulator.userland.nginx.core.upstream import Peer
    from podwire.emulator.userland.workloads.context import ContainerContext

# The copies in progress of one proxy, and the size of their headers and bodies.  One Service may
# use a quarter of each, so that a slow mirror does not displace the others.
MAX_COPIES: Final = 512
MAX_BYTES: Final = 64 * 1024 * 1024
MAX_COPIES_PER_SERVICE: Final = MAX_COPIES // 4
MAX_BYTES_PER_SERVICE: Final = MAX_BYTES // 4
# For the whole response; a rule's timeouts protect its clients, and do not apply here.
COPY_TIMEOUT_S: Final = READ_TIMEOUT_S


class Backlog:
    """Counts the copies in progress and their bytes, by the name of their Service."""

    def __init__(self) -> None:
        self._copies: Counter[str] = Counter()
        self._bytes: Counter[str] = Counter()

    def admit(self, service: str, size: int) -> bool:
        """Count a copy, unless it would exceed a limit."""
        if self._copies[service] >= MAX_COPIES_PER_SERVICE or self._copies.total() >= MAX_COPIES:
            return False
        if self._bytes[service] + size > MAX_BYTES_PER_SERVICE:
            return False
        if self._bytes.total() + size > MAX_BYTES:
            return False
        self._copies[service] += 1
        self._bytes[service] += size
        return True

    def release(self, service: str, size: int) -> None:
        """Forget an admitted copy."""
        self._copies[service] -= 1
        self._bytes[service] -= size
        if not self._copies[service]:
            del self._copies[service], self._bytes[service]


class Mirroring:
    """The copies that one proxy is sending."""

    def __init__(self, ctx: ContainerContext) -> None:
        self._ctx = ctx
        self._backlog = Backlog()
        self._tasks: set[asyncio.Task[None]] = set()

    def send(self, copy: Copy, body: bytes) -> None:
        """Start to send a copy, or drop it."""
        service = _service_name(copy)
        size = len(body) + len(copy.request.target)
        size += sum(len(name) + len(value) for name, value in copy.request.headers)
        if not self._backlog.admit(service, size):
            self._report(copy, "dropped, because too many copies are in progress")
            return
        task = asyncio.create_task(self._deliver(copy, body), name="gateway.mirror")
        self._tasks.add(task)
        task.add_done_callback(functools.partial(self._forget, service, size))

    async def close(self) -> None:
        """Abandon the copies in progress."""
        for task in self._tasks:
            task.cancel()
        await task_order.join(*self._tasks)

    def _forget(self, service: str, size: int, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        self._backlog.release(service, size)

    async def _deliver(self, copy: Copy, body: bytes) -> None:
        """Send a copy to the next endpoint of its Service, and report a failure."""
        clock = self._ctx.clock
        chosen = copy.upstream.choose(tried=(), client="", now_s=clock.time())
        if chosen is None:
            self._report(copy, "no ready endpoints")
            return
        _, peer = chosen
        try:
            await self._exchange(peer, copy, body)
        except TimeoutError:
            self._report(copy, f"{peer.address} timed out")
        except OSError as error:
            self._report(copy, f"{peer.address}: {linux.reason(error)}")
        except BadReplyError, EmptyReplyError, ShortBodyError:
            self._report(copy, f"{peer.address} sent no complete response")
        finally:
            copy.upstream.report(peer, failed=False, now_s=clock.time())

    async def _exchange(self, peer: Peer, copy: Copy, body: bytes) -> None:
        """Send a request, and read all of the response, so that the server sees a normal client."""
        request = copy.request
        async with Exchange(self._ctx.network, peer.host, peer.port) as exchange:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                await exchange.connect()
            try:
                async with asyncio.timeout(COPY_TIMEOUT_S):
                    headers = copy_headers(request, body)
                    await exchange.send(request.method, request.target, headers, body)
                    head = await exchange.head()
                    async for _ in exchange.body(request.method, head):
                        pass
            finally:
                # Closing would keep an unsent body for as long as the server does not read it.
                _, writer = exchange.streams
                if writer.transport.get_write_buffer_size():
                    writer.transport.abort()

    def _report(self, copy: Copy, problem: str) -> None:
        request = f"{copy.request.method} {copy.request.target}"
        self._ctx.print_error(f'mirror {_service_name(copy)}: "{request}": {problem}')


def _service_name(copy: Copy) -> str:
    return f"{copy.backend.namespace}/{copy.backend.name}"
