"""Serves the connections of machines' hubs (``kube/client/hub_frames.py``).

Only an administrator may connect.  Each request on the connection has the credentials of the node
that sent it, and is authenticated and authorized like any other.
"""

from __future__ import annotations

import asyncio
import functools
from typing import TYPE_CHECKING, Any, Final, NoReturn, Protocol

from aiohttp import web
from multidict import CIMultiDict
from yarl import URL

from podwire.agents.apiserver.protocol.request import Request
from podwire.agents.apiserver.storage.field_index import FieldIndexes
from podwire.agents.apiserver.storage.selection import Selection
from podwire.emulator.kube.apimachinery import fieldselector
from podwire.emulator.kube.apimachinery.options import ListOptions
from podwire.emulator.kube.apimachinery.status import StatusError, bad_request
from podwire.emulator.kube.client.hub_frames import (
    MAX_CALL_BYTES,
    MAX_CALLS,
    MAX_RENEWALS,
    PROTOCOL,
    UPGRADED,
    Call,
    Feed,
    Message,
    Response,
    frame,
    read_frame,
)
from podwire.emulator.net.aio.taken_over import taken_over

if TYPE_CHECKING:
    import logging
    from collections.abc import Awaitable, Callable

    from podwire.agents.apiserver.handlers.heartbeats import Heartbeats
    from podwire.agents.apiserver.storage.cache import Cache
    from podwire.agents.apiserver.storage.entries import Event
    from podwire.emulator.kube.apimachinery.resources import Registry, ResourceType
    from podwire.emulator.kube.client.hub_frames import Headers

# Feeds of one hub: two for each node, and one for each kind.
MAX_FEEDS: Final = 16_384
# A hub is disconnected if it is this far behind with changes.  Its nodes then list again.
MAX_BACKLOG_BYTES: Final = 32 * 1024 * 1024


class Server(Protocol):
    """What the hubs' calls need of the ``ApiServer``."""

    heartbeats: Heartbeats

    async def handle(self, request: Request) -> web.StreamResponse: ...

    async def authorize(self, request: Request) -> object: ...

    def failure(self, error: StatusError) -> web.Response: ...


class Hubs:
    """The connected hubs."""

    def __init__(
        self, server: Server, cache: Cache, registry: Registry, log: logging.Logger
    ) -> None:
        self.server, self.cache, self.registry = server, cache, registry
        self.indexes = FieldIndexes(cache)
        self.log = log
        self._connections: set[asyncio.StreamWriter] = set()

    def close(self) -> None:
        """Close all connections."""
        for writer in self._connections:
            writer.transport.abort()

    async def serve(self, request: Request) -> NoReturn:
        """Upgrade, and serve until the hub disconnects; StatusError for a wrong request."""
        if request.method != "GET" or request.headers.get("Upgrade") != PROTOCOL:
            raise bad_request(f"{request.path} requires a GET request with Upgrade: {PROTOCOL}")
        async with taken_over(request.connection, UPGRADED) as (reader, writer):
            self._connections.add(writer)
            try:
                await _Session(self, writer).run(reader)
            except* OSError, EOFError:
                pass
            except* (ValueError, TypeError, LookupError) as errors:
                self.log.warning("disconnecting a hub: invalid call: %s", errors.exceptions[0])
            finally:
                self._connections.remove(writer)
        raise AssertionError("unreachable: the request ends with its connection")


class _Session:
    def __init__(self, hubs: Hubs, writer: asyncio.StreamWriter) -> None:
        self._hubs, self._server, self._cache = hubs, hubs.server, hubs.cache
        self._writer = writer
        # What stops each feed.
        self._feeds: dict[Feed, Callable[[], None]] = {}
        self._outbox: list[tuple[object, ...]] = []
        # Bytes of replies and loads that may still be in the send buffer; they are no backlog.
        self._requested_bytes = 0
        # Whether the outbox has a reply, so that its next frame counts as requested.
        self._has_requested = False
        # Heartbeats come on top of the hub's requests.
        self._slots = asyncio.Semaphore(2 * MAX_CALLS)

    async def run(self, reader: asyncio.StreamReader) -> None:
        calls: dict[int, Callable[..., Awaitable[object]]] = {
            Call.REQUEST: self._request,
            Call.READ: self._read,
            Call.RENEW: self._renew,
        }
        try:
            async with asyncio.TaskGroup() as group:
                while True:
                    call, number, *arguments = await read_frame(reader, MAX_CALL_BYTES)
                    if call == Call.DROP:
                        self._stop(Feed(*arguments[0]))
                        continue
                    await self._writer.drain()
                    await self._slots.acquire()
                    group.create_task(self._reply(number, calls[call], arguments), name="hub.call")
        finally:
            for feed in [*self._feeds]:
                self._stop(feed)

    async def _reply(
        self, number: int, call: Callable[..., Awaitable[object]], arguments: list[Any]
    ) -> None:
        try:
            self._send(Message.REPLY, number, await call(*arguments))
            self._has_requested = True
        finally:
            self._slots.release()

    async def _request(self, method: str, target: str, headers: Headers, body: bytes) -> Response:
        return _response(await self._server.handle(_request(method, target, headers, body)))

    async def _renew(self, renewals: tuple[tuple[str, str, bytes], ...]) -> list[bool]:
        if len(renewals) > MAX_RENEWALS:
            raise ValueError(f"more than {MAX_RENEWALS} heartbeats")
        return await self._server.heartbeats.renew_all(renewals)

    async def _read(
        self, target: str, headers: Headers, kind: tuple[str, str, str], feed: tuple[str, str, str]
    ) -> Response | None:
        request = _request("GET", target, headers, b"")
        try:
            await self._server.authorize(request)
            resource = self._hubs.registry.get(*kind)
            await self._cache.reach(request.decode(ListOptions).revision)
            await self._cache.fresh()
            if feed not in self._feeds:
                self._start(Feed(*feed), resource)
        except StatusError as error:
            return _response(self._server.failure(error))
        return None

    def _start(self, feed: Feed, resource: ResourceType) -> None:
        directory, field, value = feed
        if directory != resource.directory:
            raise bad_request(f"{resource.plural} are not stored in {directory}")
        if len(self._feeds) >= MAX_FEEDS:
            raise StatusError(429, "TooManyRequests", f"a hub may have {MAX_FEEDS} watches")
        bucket, selection = (
            self._cache.bucket(directory),
            Selection.parse(resource, "", "", ListOptions()),
        )
        if field:
            if field not in fieldselector.selectable_fields(resource, {}):
                raise bad_request(f"field label not supported: {field}")
            term = fieldselector.FieldTerm(field, True, value)
            selection = selection._replace(fields=fieldselector.FieldSelector((term,)))
        entries = self._hubs.indexes.find(resource, field, value) if field else bucket.snapshot()
        since = bucket.ring[-1].revision if bucket.ring else bucket.oldest
        self._send(Message.LOAD, feed, since, [(e.key, e.value, e.revision) for e in entries])

        def deliver(event: Event | None) -> None:
            if event is None:
                self._stop(feed)
                if not self._cache.is_closing:
                    self._send(Message.LOST, feed)
                return
            after = event.after
            stored = after.value if after is not None and selection.matches(after) else None
            self._send(Message.CHANGE, feed, event.last.key, stored, event.revision)

        number = self._cache.subscribe(bucket, deliver, selection)
        self._feeds[feed] = functools.partial(bucket.watchers.remove, number)

    def _stop(self, feed: Feed) -> None:
        if (stop := self._feeds.pop(feed, None)) is not None:
            stop()

    def _send(self, *message: object) -> None:
        if not self._outbox:
            asyncio.get_running_loop().call_soon(self._flush)
        self._outbox.append(message)

    def _flush(self) -> None:
        messages, self._outbox = self._outbox, []
        transport = self._writer.transport
        if transport.is_closing():
            return
        backlog = transport.get_write_buffer_size()
        if backlog > MAX_BACKLOG_BYTES + self._requested_bytes:
            self._hubs.log.warning("disconnecting a hub that is %d bytes behind", backlog)
            transport.abort()
            return
        data = frame(self._cache.revision, messages)
        self._requested_bytes = min(self._requested_bytes, backlog)
        self._requested_bytes += len(data) if self._has_requested else 0
        self._has_requested = False
        transport.write(data)


def _request(method: str, target: str, headers: Headers, body: bytes) -> Request:
    path, _, query = target.partition("?")
    url = URL.build(path=path, query_string=query, encoded=True)
    return Request(method, url.path, target, url.query, CIMultiDict(headers), len(body), _body=body)


def _response(response: web.StreamResponse) -> Response:
    assert isinstance(response, web.Response), "a request without a connection cannot be streamed"
    assert response.body is None or isinstance(response.body, bytes)
    headers = [(str(name), value) for name, value in response.headers.items()]
    return Response(response.status, headers, response.body or b"")
