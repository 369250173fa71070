"""Serves the requests of a machine's nodes.

The hub makes no access decisions.  The API server authorizes each list and watch and confirms that
the replica is current, so nothing is served while it is unreachable.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final, NoReturn

from aiohttp import web

from podwire.agents.apiserver.handlers import watch_stream
from podwire.agents.apiserver.handlers.heartbeats import MAX_SILENCE_S
from podwire.agents.apiserver.protocol.forms import Form
from podwire.agents.apiserver.protocol.negotiate import JSON, Accepted, respond
from podwire.agents.apiserver.protocol.request import Request
from podwire.agents.apiserver.storage.lists import ListPages
from podwire.cluster.multihost.hub.api.replica import FeedSource, feed_of
from podwire.cluster.multihost.hub.api.routes import Route, route
from podwire.cluster.multihost.hub.api.upstream import dial
from podwire.emulator.base.http_forwarding import Forwarding
from podwire.emulator.base.http_head import encode_head
from podwire.emulator.kube.apimachinery.options import ListOptions
from podwire.emulator.kube.apimachinery.query import decode
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.kube.client import heartbeats
from podwire.emulator.net.aio.relay import join
from podwire.emulator.net.aio.taken_over import taken_over

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.agents.apiserver.storage.selection import Selection
    from podwire.cluster.multihost.hub.api.upstream import Upstream
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.apimachinery.resources import Registry
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.kube.client.hub_frames import Headers, Response

# A heartbeat with its node's name and token has some 400 bytes.  A larger one ends the connection,
# and the kubelet repeats it as a regular request.
MAX_HEARTBEAT_BYTES: Final = 8 * 1024
# The hub has already answered Expect, and it relays upgraded connections.
_REQUESTS: Final = Forwarding(drops=("expect",), passes=("upgrade",))


class Requests:
    """The handler of the hub's HTTP server."""

    def __init__(
        self,
        server: KubeConfig,
        registry: Registry,
        upstream: Callable[[], Awaitable[Upstream]],
        env: RoleEnv,
    ) -> None:
        """``upstream`` waits while the hub connects, and raises OSError if that fails."""
        self._server, self._registry, self._upstream, self._env = server, registry, upstream, env
        self._pages = ListPages()

    async def handle(self, http: web.BaseRequest) -> web.StreamResponse:
        try:
            match route(self._registry, http.method, http.path, http.query, http.headers):
                case Route.HEARTBEATS:
                    await self._heartbeats(http)
                case Route.DIRECT:
                    await self._direct(http)
                case Route.FORWARD:
                    body = await Request.from_http(http).read()
                    send = (await self._upstream()).request
                    return _response(await send(http.method, _target(http), _headers(http), body))
                case selection:
                    return await self._read(http, selection)
        except StatusError as error:
            return respond(error.to_status(), status=error.code)
        except OSError:
            # Without the hub, the client's own connection would have failed.
            if http.transport is not None:
                http.transport.abort()
            raise asyncio.CancelledError from None

    async def _read(self, http: web.BaseRequest, selection: Selection) -> web.StreamResponse:
        upstream, feed, resource = await self._upstream(), feed_of(selection), selection.resource
        replica, kind = upstream.replica, (resource.group, resource.version, resource.plural)
        with replica.reading(feed):
            failure = await upstream.read(_target(http), _headers(http), kind, feed)
            if failure is not None:
                return _response(failure)
            form = Form(resource, Accepted(JSON), self._env.clock.time)
            if (options := decode(ListOptions, http.query)).watch:
                watch = watch_stream.Watch.of(options, selection, form, self._env.rng)
                return await watch_stream.serve(http, FeedSource(replica, feed), watch)
            page = self._pages.page(options, replica.buckets[feed], replica.revision, selection)
            return respond(await form.many(*await page))

    async def _heartbeats(self, http: web.BaseRequest) -> NoReturn:
        """Pass on each line that a kubelet sends; the hub never renews a Lease by itself."""
        upstream, node = await self._upstream(), http.path.rpartition("/")[2]
        token = http.headers.get("Authorization", "")
        async with taken_over(http, heartbeats.UPGRADED) as (reader, writer):
            with contextlib.suppress(OSError, EOFError, asyncio.LimitOverrunError):
                while True:
                    async with asyncio.timeout(MAX_SILENCE_S):
                        patch = await reader.readuntil()
                    if len(f"{node}{token}".encode(errors="replace") + patch) > MAX_HEARTBEAT_BYTES:
                        break
                    # After this time the kubelet has given up, and the patch must not stay queued.
                    async with asyncio.timeout(heartbeats.WAIT_S):
                        if not await upstream.renew(node, token, patch):
                            break
                    writer.write(heartbeats.DONE)
                    await writer.drain()
        raise AssertionError("unreachable: the request ends with its connection")

    async def _direct(self, http: web.BaseRequest) -> NoReturn:
        body = await Request.from_http(http).read()
        headers = [
            *_headers(http),
            ("Content-Length", str(len(body))),
            ("Connection", "Upgrade" if "Upgrade" in http.headers else "close"),
        ]
        head = encode_head(f"{http.method} {_target(http)} HTTP/1.1", headers)
        reader, writer = await dial(self._server)
        try:
            writer.write(head + body)
            async with taken_over(http, b"") as client:
                await join(client, (reader, writer))
        finally:
            writer.transport.abort()
        raise AssertionError("unreachable: the request ends with its connection")


def _target(http: web.BaseRequest) -> str:
    """The path and query as the hub has parsed them, so that the server authorizes the same."""
    return http.rel_url.raw_path_qs


def _headers(http: web.BaseRequest) -> Headers:
    return _REQUESTS.apply((str(name), value) for name, value in http.headers.items())


def _response(response: Response) -> web.Response:
    return web.Response(status=response.status, headers=response.headers, body=response.body)
