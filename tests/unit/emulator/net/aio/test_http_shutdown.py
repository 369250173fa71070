"""A request may end in any iteration of the loop around the end of its server's shutdown."""

from __future__ import annotations

import asyncio
import contextlib
import socket

import pytest
from aiohttp import web

from podwire.emulator.net.aio.stack_http import (
    PodServer,
    ProxyAppRunner,
    ProxyServer,
    StoppableServer,
)
from podwire.emulator.userland.workloads.httpd import plain_error
from podwire.testing.serving.programs import started

# More iterations of the loop than a shutdown takes to begin waiting, or to give up.
ITERATIONS = 8
# These timeouts expire in the next iteration, and never during a test.
SHORTEST_S = 1e-9
LONG_S = 3600.0


def application(handler, **options) -> web.Application:
    app = web.Application(**options)
    app.router.add_get("/", handler)
    return app


@contextlib.asynccontextmanager
async def serving(kind: str, handler, timeout: float):
    """Give the block a protocol factory, and then shut its server down."""
    if kind == "served code":
        async with started(application(handler)) as factory:
            yield factory
        return
    if kind == "proxy application":
        runner = ProxyAppRunner(application(handler), shutdown_timeout=timeout)
    else:
        servers = {
            "pod": PodServer(handler, plain_error),
            "proxy": ProxyServer(handler),
            "plain": StoppableServer(handler),
        }
        runner = web.ServerRunner(servers[kind], shutdown_timeout=timeout)
    await runner.setup()
    yield runner.server
    await runner.cleanup()


@contextlib.asynccontextmanager
async def requesting(factory):
    """Send a request on a new connection, and give the block the stream of its response."""
    near, far = socket.socketpair()
    transport, _ = await asyncio.get_running_loop().connect_accepted_socket(factory, far)
    reader, writer = await asyncio.open_connection(sock=near)
    with contextlib.closing(transport), contextlib.closing(writer):
        writer.write(b"GET / HTTP/1.1\r\nHost: pod\r\n\r\n")
        yield reader


async def iterations(count: int) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


async def stop_during_request(kind: str, ending: str, request_iterations: int) -> bytes:
    """Return the response to a request that lasts some iterations into the shutdown."""
    handling, stopping = asyncio.Event(), asyncio.Event()

    async def handle(request: web.BaseRequest) -> web.Response:
        handling.set()
        await stopping.wait()
        await iterations(request_iterations)
        return web.Response(text="done")

    server = contextlib.AsyncExitStack()
    timeout = SHORTEST_S if ending == "timeout" else LONG_S
    factory = await server.enter_async_context(serving(kind, handle, timeout))
    async with requesting(factory) as response:
        await handling.wait()
        shutdown = asyncio.create_task(server.aclose())
        stopping.set()
        if ending == "cancellation":
            await iterations(ITERATIONS)
            shutdown.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await shutdown
        received = await response.read(1024)
        await iterations(ITERATIONS)
        return received


KINDS = ["pod", "proxy", "proxy application", "plain"]


@pytest.mark.parametrize("kind", KINDS)
async def test_a_request_may_end_as_the_shutdown_times_out(kind, caplog) -> None:
    responses = [await stop_during_request(kind, "timeout", n) for n in range(2 * ITERATIONS)]
    assert responses[0].endswith(b"done")
    assert responses[-1] == b""
    assert "Traceback" not in caplog.text


@pytest.mark.parametrize("ending", ["cancellation", "completion"])
@pytest.mark.parametrize("kind", [*KINDS, "served code"])
async def test_a_request_is_answered_before_the_timeout(kind, ending, caplog) -> None:
    for count in range(2 * ITERATIONS):
        assert (await stop_during_request(kind, ending, count)).endswith(b"done")
    assert "Traceback" not in caplog.text


async def test_unknown_handler_arguments_are_ignored_with_a_warning(caplog) -> None:
    async def handle(request: web.Request) -> web.Response:
        return web.Response(text="done")

    app = application(handle, handler_args={"no_such_option": 1})
    async with started(app) as factory, requesting(factory) as response:
        assert await response.readline() == b"HTTP/1.1 200 OK\r\n"
    assert "no_such_option" in caplog.text
