"""Runs a test's own program in a pod's network: what ``Cluster.serve`` accepts."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
from collections.abc import Awaitable, Callable, MutableMapping
from typing import TYPE_CHECKING, Any, Final, Protocol

from aiohttp import web

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.net.aio.stack_tls import TlsAccepting
from podwire.emulator.testing.serving.connections import Connection

if TYPE_CHECKING:
    import ssl
    from collections.abc import AsyncGenerator

    from podwire.emulator.testing.serving.instance import Instance

Message = MutableMapping[str, Any]
# Starlette, FastAPI, Django and others.
AsgiApp = Callable[
    [Message, Callable[[], Awaitable[Message]], Callable[[Message], Awaitable[None]]],
    Awaitable[None],
]
StreamHandler = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]
Program = web.Application | AsgiApp | StreamHandler


class Server(Protocol):
    """A listening socket in a pod, which is closed when its container exits."""

    def is_serving(self) -> bool: ...

    def close(self) -> None: ...

    async def wait_closed(self) -> None: ...


# How long requests may continue when the test has left the program.
SHUTDOWN_S: Final = 0.5
# How often to look whether a restarted container runs.
RETRY_S: Final = 0.05


@contextlib.asynccontextmanager
async def serving(
    program: Program, instance: Instance, port: int, tls: ssl.SSLContext | None = None
) -> AsyncGenerator[None]:
    """Serve a program at a port of a pod, and again whenever the pod's container has restarted.

    Raises UsageError for what is no program, and OSError if the port is taken.
    """
    network, context = instance.network, instance.context()
    async with contextlib.AsyncExitStack() as stack:
        handler: Any = program
        if _parameter_count(handler) == 3:
            from podwire.emulator.testing.serving.asgi import asgi_application

            handler = asgi_application(handler)
        if isinstance(handler, web.Application):
            runner = web.AppRunner(handler, handler_cancellation=True, shutdown_timeout=SHUTDOWN_S)
            await asyncio.create_task(runner.setup(), context=context)
            stack.push_async_callback(
                lambda: asyncio.create_task(runner.cleanup(), context=context)
            )
            assert runner.server is not None
            factory: Callable[[], asyncio.Protocol] = runner.server
        elif _parameter_count(handler) == 2:

            def factory() -> asyncio.Protocol:
                reader = asyncio.StreamReader(loop=network.loop)
                return asyncio.StreamReaderProtocol(reader, handler, network.loop)

        else:
            raise UsageError(
                f"{program!r} cannot be served: expected an aiohttp application, an ASGI "
                "application or 'async def handler(reader, writer)'"
            )
        if tls is not None:
            factory = functools.partial(TlsAccepting, factory, tls, network.loop)

        def accept() -> Connection:
            return Connection(instance, context.copy().run(factory), context)

        listen = functools.partial(network.create_server, accept, None, port)
        server = await listen()
        keeping = asyncio.create_task(_keep_listening(server, listen), name="serving")
        try:
            yield
        finally:
            keeping.cancel()
            await asyncio.wait({keeping})


async def _keep_listening(server: Server, listen: Callable[[], Awaitable[Server]]) -> None:
    """Listen again after the container was restarted, until cancelled."""
    try:
        while True:
            await server.wait_closed()
            while not server.is_serving():
                # Until the container runs again there is nothing to listen in.
                with contextlib.suppress(OSError, PodwireError):
                    server = await listen()
                    break
                await asyncio.sleep(RETRY_S)
    finally:
        server.close()


def _parameter_count(program: object) -> int:
    """How many arguments a call needs; 0 for what cannot be called."""
    if not callable(program):
        return 0
    try:
        parameters = inspect.signature(program).parameters.values()
    except (TypeError, ValueError):
        return 0
    return sum(
        each.default is each.empty
        and each.kind in (each.POSITIONAL_ONLY, each.POSITIONAL_OR_KEYWORD)
        for each in parameters
    )
