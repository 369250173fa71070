"""Runs an ASGI application (Starlette, FastAPI, Django …) on Uvicorn, with its default settings.

Podwire listens on the pod's port and handles signals, so it calls the steps of ``Server.serve``
itself.  Only ``programs.started`` imports this module, on demand.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
from collections.abc import MutableSet
from typing import TYPE_CHECKING, Any, Final, cast

import uvicorn
from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.server import ServerState

from podwire.testing.instances.instance import is_dead, is_terminating
from podwire.testing.serving.asgi_errors import WatchedApp
from podwire.testing.serving.programs import SHUTDOWN_S

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Iterator

    from podwire.testing.serving.programs import AsgiApp, ProtocolFactory

# How often Uvicorn renews the Date header.  Its own loop also polls for signals ten times as often,
# which would slow down long runs in virtual time.
DATE_INTERVAL_S: Final = 1.0


class _Config(uvicorn.Config):
    def configure_logging(self) -> None:
        """Leave levels and handlers to the test, and keep the servers of dead pods silent."""
        logging.getLogger("uvicorn.error").addFilter(_is_from_living_code)


def _is_from_living_code(_: logging.LogRecord) -> bool:
    """Uvicorn would report each request that Podwire cancels after the program's end."""
    return not is_dead()


class _OrderedSet[T](MutableSet[T]):
    """A set in the order of insertion; that of a ``set`` depends on memory addresses."""

    def __init__(self) -> None:
        self._members: dict[T, None] = {}

    def __contains__(self, value: object) -> bool:
        return value in self._members

    def __iter__(self) -> Iterator[T]:
        return iter(self._members)

    def __len__(self) -> int:
        return len(self._members)

    def add(self, value: T) -> None:
        self._members[value] = None

    def discard(self, value: T) -> None:
        self._members.pop(value, None)


class _State(ServerState):
    def __init__(self) -> None:
        super().__init__()
        self.connections = cast("set[Any]", _OrderedSet())


class _Server(uvicorn.Server):
    """A server whose runs depend neither on optional packages nor on memory addresses."""

    def __init__(self, app: WatchedApp) -> None:
        config = _Config(app, http=H11Protocol, ws="websockets-sansio", workers=1)
        config.load()
        super().__init__(config)
        self.server_state = _State()
        self.lifespan = config.lifespan_class(config)


@contextlib.asynccontextmanager
async def started_on_uvicorn(application: AsgiApp) -> AsyncGenerator[ProtocolFactory]:
    """Run the lifespan of an application around a block, which gets Uvicorn's protocol."""
    app = WatchedApp(application)
    server = _Server(app)
    try:
        with contextlib.suppress(SystemExit):  # Uvicorn's response to a failed startup
            await server.startup(sockets=[])
        app.check_lifespan("startup")
        async with _renewing_date(server):
            yield functools.partial(
                H11Protocol, server.config, server.server_state, server.lifespan.state
            )
        if is_terminating():
            await server.shutdown()
        else:
            await _end_requests(server.server_state, app)
            await server.lifespan.shutdown()
        app.check_lifespan("shutdown")
    finally:
        if not is_dead():
            await app.end_lifespan()


@contextlib.asynccontextmanager
async def _renewing_date(server: uvicorn.Server) -> AsyncGenerator[None]:
    async def renew() -> None:
        while True:
            await asyncio.sleep(DATE_INTERVAL_S)
            await server.on_tick(0)

    await server.on_tick(0)
    task = asyncio.create_task(renew(), name="asgi.date")
    try:
        yield
    finally:
        task.cancel()


async def _end_requests(state: ServerState, app: WatchedApp) -> None:
    """Stop serving when the test has left the program; unlike Uvicorn's shutdown, log no errors."""

    async def wait_for_requests() -> None:
        if state.tasks:
            await asyncio.wait(state.tasks, timeout=SHUTDOWN_S)

    connections: list[Any] = [*state.connections]
    for connection in connections:
        if not connection.transport.is_closing():
            connection.shutdown()
    await wait_for_requests()
    connections = [*state.connections]
    for connection in connections:
        connection.transport.abort()
    await wait_for_requests()
    app.is_abandoned = True
    for task in state.tasks:
        task.cancel()
    await wait_for_requests()
