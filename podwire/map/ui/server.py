"""Routes the requests of ``podwire ui``."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import functools
import logging
import os
import socket
import traceback
from typing import TYPE_CHECKING, Any, Final

from aiohttp import web

from podwire.agents.apiserver.config import MAP_PATH, TOPOLOGY_PATH
from podwire.agents.apiserver.dashboard import files, live_map, topology
from podwire.agents.apiserver.protocol.request import Request
from podwire.cluster.client.topology import events_of
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.apimachinery.status import StatusError, no_such_path
from podwire.map.source import MapSource
from podwire.map.ui.access import ADDRESS, Access, token_of
from podwire.map.ui.actions import act
from podwire.map.ui.probes import trace_in
from podwire.map.ui.proxy import Proxy
from podwire.map.ui.routes import MapRoutes, status_error, too_many
from podwire.map.ui.tokens import token_for

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Coroutine, Sequence

# Requests in progress that have the token, including streams.
MAX_REQUESTS: Final = 256
SHUTDOWN_TIMEOUT_S: Final = 1.0


class Handler:
    """Checks and serves the requests for one cluster."""

    def __init__(self, cluster: str, access: Access) -> None:
        self._access = access
        self._source = MapSource(cluster, can_act=True)
        self._proxy = Proxy(self._source)
        self._routes = MapRoutes(self._source, functools.partial(trace_in, self._source))
        self._requests: set[asyncio.Task[Any]] = set()

    async def aclose(self) -> None:
        """Cancel the requests and jobs in progress, and close the connections to the cluster."""
        for task in (tasks := self._requests | self._routes.jobs):
            task.cancel()
        if tasks:
            await asyncio.wait(tasks, timeout=SHUTDOWN_TIMEOUT_S)
        await self._proxy.aclose()
        # A poller's task can lose its cancellation to the error of a connection that just broke.
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(SHUTDOWN_TIMEOUT_S):
                await self._source.aclose()

    async def handle(self, http: web.BaseRequest) -> web.StreamResponse:
        """Serve a request; errors become Kubernetes Status objects."""
        try:
            return await self._admit(Request.from_http(http))
        except PodwireError as error:
            return _failure(status_error(error))
        except ConnectionError:
            raise
        except Exception:
            traceback.print_exc()
            raise

    async def _admit(self, request: Request) -> web.StreamResponse:
        self._access.check_site(request.headers)
        parts = [each for each in request.path.split("/") if each]
        if parts[:1] == ["ui"]:
            return self._file(request, parts[1:])
        if not parts:
            return web.Response(status=307, headers={"Location": "/ui/"})
        self._access.check_token(token_of(request.headers))
        if len(self._requests) >= MAX_REQUESTS:
            raise too_many(f"{MAX_REQUESTS} requests are in progress; close some pages")
        task = asyncio.create_task(self._route(request, parts), name="ui.request")
        self._requests.add(task)
        task.add_done_callback(self._requests.discard)
        return await task

    def _file(self, request: Request, parts: Sequence[str]) -> web.StreamResponse:
        """Serve the application's files, which contain nothing about the cluster."""
        _require(request, "GET")
        response = files.serve(request, parts)
        # The API server's cookie would be sent to every other port.
        response.headers.popall("Set-Cookie", None)
        if "token" in request.connection.query:
            response.headers["Cache-Control"] = "no-store"
        return response

    async def _route(self, request: Request, parts: Sequence[str]) -> web.StreamResponse:
        cluster = self._source.cluster
        match parts:
            case _ if request.path == MAP_PATH:
                _require(request, "GET")
                return await live_map.serve(request, self._routes.frames)
            case _ if request.path == TOPOLOGY_PATH:
                _require(request, "GET")
                return await topology.serve(request, functools.partial(events_of, cluster))
            case ["livez", "ping"]:
                # The page checks its token here, also while the API server is down.
                return web.Response(text="ok")
            case ["podwire", "actions"]:
                return await self._run(request, functools.partial(act, cluster))
            case ["podwire", "probes"]:
                return await self._run(request, self._routes.probes.send)
            case ["api" | "apis" | "version", *_]:
                return await self._proxy.forward(request)
        raise no_such_path()

    async def _run(
        self, request: Request, work: Callable[[bytes], Coroutine[Any, Any, object]]
    ) -> web.Response:
        _require(request, "POST")
        return web.json_response(await self._routes.run(work, await request.read()))


def _require(request: Request, method: str) -> None:
    if request.method != method:
        raise StatusError(405, "MethodNotAllowed", f"{request.path} accepts only {method}")


def _failure(error: StatusError) -> web.Response:
    headers = {"X-Content-Type-Options": "nosniff"}
    return web.json_response(error.to_status(), status=error.code, headers=headers)


@contextlib.asynccontextmanager
async def serving(
    cluster: str, port: int, address: str = ADDRESS, published: tuple[str, int] | None = None
) -> AsyncGenerator[Access]:
    """Serve on a port, 0 for a free one; raises PodwireError if it is unavailable.

    ``published`` is the address that browsers use, if it is forwarded to this port.
    """
    try:
        listener = socket.create_server((address, port))
    except OSError as error:
        option = "--address" if error.errno == errno.EADDRNOTAVAIL else "--port"
        raise PodwireError(
            f"cannot listen on {address}:{port}: {os.strerror(error.errno or 0)}; "
            f"choose another {option}, or omit it"
        ) from None
    host, port = published or listener.getsockname()
    access = Access(port, token_for(cluster, host, port), host)
    handler = Handler(cluster, access)
    # aiohttp quotes malformed requests in its log, and they may contain the token.
    silent = logging.getLogger(__name__)
    silent.disabled = True
    server = web.Server(handler.handle, handler_cancellation=True, access_log=None, logger=silent)
    runner = web.ServerRunner(server, shutdown_timeout=SHUTDOWN_TIMEOUT_S)
    try:
        await runner.setup()
        await web.SockSite(runner, listener).start()
        yield access
    finally:
        await handler.aclose()  # first, because aiohttp would interrupt the streams' cleanup
        await runner.cleanup()
        listener.close()
