"""The hub's connection to the API server; ``kube/client/hub_frames.py`` has the protocol."""

from __future__ import annotations

import asyncio
import itertools
from typing import TYPE_CHECKING, Any, Final

from yarl import URL

from podwire.agents.apiserver.config import HUB_PATH
from podwire.cluster.multihost.hub.api.replica import Replica
from podwire.emulator.base.http_head import END_OF_HEAD, split_message
from podwire.emulator.base.waits import shielded
from podwire.emulator.kube.client.hub_frames import (
    MAX_CALLS,
    MAX_RENEWALS,
    MAX_UPDATE_BYTES,
    PROTOCOL,
    UPGRADED,
    Call,
    Feed,
    Message,
    Response,
    frame,
    read_frame,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.kube.client.hub_frames import Headers
    from podwire.emulator.net.aio.relay import Stream

SWEEP_S: Final = 5.0
# A heartbeat waits this long for the others, which kubelets send on the same tick.
GATHER_S: Final = 0.1


async def dial(config: KubeConfig) -> Stream:
    """Open a connection to the API server; raises OSError."""
    url = URL(config.server)
    return await asyncio.open_connection(url.raw_host, url.port, ssl=config.ssl_context())


class Upstream:
    """One connection with its feeds.  Once it is lost, all methods raise ConnectionError."""

    def __init__(self, stream: Stream) -> None:
        self._reader, self._writer = stream
        self.replica = Replica()
        self._numbers = itertools.count()
        self._replies: dict[int, asyncio.Future[Any]] = {}
        self._slots = asyncio.Semaphore(MAX_CALLS)
        # At most one for each connection of a kubelet.
        self._renewals: dict[asyncio.Future[bool], tuple[str, str, bytes]] = {}
        self._has_renewals = asyncio.Event()

    @classmethod
    async def connect(cls, config: KubeConfig) -> Upstream:
        """Connect as the user of ``config``; raises OSError."""
        reader, writer = await dial(config)
        try:
            writer.write(
                f"GET {HUB_PATH} HTTP/1.1\r\nHost: {URL(config.server).raw_authority}\r\n"
                f"Connection: Upgrade\r\nUpgrade: {PROTOCOL}\r\n"
                f"Authorization: Bearer {config.token}\r\n\r\n".encode()
            )
            try:
                head = await reader.readuntil(END_OF_HEAD)
            except EOFError, asyncio.LimitOverrunError:
                raise ConnectionResetError("no response to the hub's request") from None
            if head != UPGRADED:
                raise PermissionError(split_message(head)[0].lines[0])
        except BaseException:
            writer.transport.abort()
            raise
        return cls((reader, writer))

    async def run(self) -> None:
        """Return when the connection is lost."""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._keep_sweeping(), name="hub.sweep")
                group.create_task(self._keep_renewing(), name="hub.heartbeats")
                while True:
                    self._apply(*await read_frame(self._reader, MAX_UPDATE_BYTES))
        except* OSError, EOFError:
            pass
        finally:
            self._writer.transport.abort()
            for waiting in (*self._replies.values(), *self._renewals):
                if not waiting.done():
                    waiting.set_exception(_lost())

    def _apply(self, revision: int, messages: tuple[tuple[Any, ...], ...]) -> None:
        for message, subject, *arguments in messages:
            if message != Message.REPLY:
                self.replica.apply(message, Feed(*subject), *arguments)
            elif not (reply := self._replies.pop(subject)).done():
                reply.set_result(arguments[0])
        self.replica.revision = revision

    async def request(self, method: str, target: str, headers: Headers, body: bytes) -> Response:
        """Have the server handle a request whose response is no stream."""
        return Response(*await self._limited(Call.REQUEST, method, target, headers, body))

    async def read(
        self, target: str, headers: Headers, kind: tuple[str, str, str], feed: Feed
    ) -> Response | None:
        """Return the failure of a list or watch, or None when the replica can serve it."""
        while True:
            failure = await self._limited(Call.READ, target, headers, kind, feed)
            if failure is not None:
                return Response(*failure)
            if feed in self.replica.buckets:  # else it was lost after the reply
                return None

    async def renew(self, node: str, authorization: str, patch: bytes) -> bool:
        """Patch a node's Lease, together with the other nodes; return whether it is stored."""
        if self._writer.is_closing():
            raise _lost()
        result: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        self._renewals[result] = (node, authorization, patch)
        self._has_renewals.set()
        try:
            return await result
        finally:
            del self._renewals[result]

    async def _keep_renewing(self) -> None:
        while True:
            await self._has_renewals.wait()
            await asyncio.sleep(GATHER_S)
            self._has_renewals.clear()
            waiting = [each for each in self._renewals.items() if not each[0].done()]
            for begin in range(0, len(waiting), MAX_RENEWALS):
                batch = waiting[begin : begin + MAX_RENEWALS]
                stored = await self._call(Call.RENEW, [renewal for _, renewal in batch])
                for (result, _), is_stored in zip(batch, stored, strict=True):
                    if not result.done():
                        result.set_result(is_stored)

    async def _keep_sweeping(self) -> None:
        while True:
            await asyncio.sleep(SWEEP_S)
            for feed in self.replica.sweep():
                self._writer.write(frame(Call.DROP, 0, feed))

    async def _limited(self, call: Call, *arguments: object) -> Any:
        await self._slots.acquire()
        reply = self._call(call, *arguments)
        # The slot stays taken if the client gives up, so a hanging server gets no more requests.
        reply.add_done_callback(self._release)
        return await shielded(reply)

    def _release(self, reply: asyncio.Future[Any]) -> None:
        self._slots.release()
        reply.exception()  # its client may have gone

    def _call(self, call: Call, *arguments: object) -> asyncio.Future[Any]:
        reply: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        if self._writer.is_closing():
            reply.set_exception(_lost())
        else:
            number = next(self._numbers)
            self._replies[number] = reply
            self._writer.write(frame(call, number, *arguments))
        return reply


def _lost() -> ConnectionError:
    return ConnectionResetError("the connection to the API server is lost")
