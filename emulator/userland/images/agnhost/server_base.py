"""Shared by agnhost's servers: the log, Go's HTTP responses, listening, shutdown."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import replace
from typing import TYPE_CHECKING, Final
from urllib.parse import parse_qs, parse_qsl

from podwire.emulator.base.waits import run_until_set
from podwire.emulator.net.addr import join_host_port, unmapped_host
from podwire.emulator.net.aio.stack_http import MAX_HEAD_BYTES
from podwire.emulator.userland.images.agnhost.core.go_text import log_line
from podwire.emulator.userland.workloads.go_program import listen_host, text_response
from podwire.emulator.userland.workloads.httpd import (
    Response,
    body_of,
    serve_until_stopped,
)
from podwire.emulator.userland.workloads.httpd import client_of as client_of

if TYPE_CHECKING:
    import ssl
    from collections.abc import AsyncIterator, Coroutine
    from typing import Any

    from aiohttp import web

    from podwire.emulator.userland.workloads.context import ContainerContext
    from podwire.emulator.userland.workloads.httpd import Handler

# How a Go program exits as process 1 when it does not handle SIGTERM.
EXIT_SIGTERM: Final = 2
FORM: Final = "application/x-www-form-urlencoded"


def log(ctx: ContainerContext, text: str) -> None:
    """Write a line to the program's log."""
    ctx.print_error(log_line(ctx.clock.time(), text))


def fatal(ctx: ContainerContext, text: str) -> int:
    """Log why the program exits, and return its exit code."""
    log(ctx, text)
    return 1


def query_of(request: web.BaseRequest) -> dict[str, str]:
    """The first value of each parameter in the URL."""
    found = parse_qs(request.raw_path.partition("?")[2], keep_blank_values=True)
    return {name: values[0] for name, values in found.items()}


async def form_of(request: web.BaseRequest) -> dict[str, str]:
    """The parameters of the URL, and those in the body, which go first."""
    found = query_of(request)
    if request.content_type == FORM:
        body = await body_of(request)
        sent = parse_qsl(body.decode("utf-8", "replace"), keep_blank_values=True)
        found |= dict(reversed(sent))
    return found


def go_address(name: tuple[Any, ...]) -> str:
    """A socket's address as Go prints it."""
    return join_host_port(unmapped_host(name[0]), name[1])


def error_response(text: str, status: int) -> web.Response:
    """The answer of Go's ``http.Error``."""
    response = text_response(f"{text}\n", status)
    response.headers["X-Content-Type-Options"] = "nosniff"
    return response


def hang_up(request: web.BaseRequest) -> web.Response:
    """Close the connection without an answer."""
    if request.transport is not None:
        request.transport.close()
    return Response()


def not_found() -> web.Response:
    """The answer of Go's ``http.NotFound``."""
    return error_response("404 page not found", 404)


async def serve(
    ctx: ContainerContext,
    handler: Handler,
    port: int,
    *,
    host: str = "",
    tls: ssl.SSLContext | None = None,
) -> int:
    """Serve HTTP until the container is stopped; 1, with a line in the log, if it cannot listen."""
    try:
        await serve_until_stopped(
            ctx, handler, port, host=listen_host(host), tls=tls, max_line_bytes=MAX_HEAD_BYTES
        )
    except OSError as error:
        return fatal(ctx, listen_failed("tcp", port, error))
    return 0


def listen_failed(network: str, port: int, error: OSError) -> str:
    """The error of Go's ``net.Listen``."""
    reason = (error.strerror or str(error)).lower()
    return f"listen {network} :{port}: bind: {reason.rpartition(': ')[2]}"


@contextlib.asynccontextmanager
async def in_background(work: Coroutine[Any, Any, None]) -> AsyncIterator[None]:
    """Run something while the block runs; it is cancelled at the block's end."""
    async with asyncio.TaskGroup() as group:
        task = group.create_task(work, name="agnhost.in_background")
        try:
            yield
        finally:
            task.cancel()


@contextlib.asynccontextmanager
async def stopping_later(
    ctx: ContainerContext, delay_s: float, message: str
) -> AsyncIterator[ContainerContext]:
    """The same container, whose ``stop`` is set ``delay_s`` after the real one."""
    inner = replace(ctx, stop=asyncio.Event())

    async def wait() -> None:
        await ctx.stop.wait()
        if delay_s > 0:
            log(ctx, message)
            await asyncio.sleep(delay_s)
        inner.stop.set()

    async with in_background(wait()):
        yield inner


async def until_stopped(ctx: ContainerContext, work: Coroutine[Any, Any, int]) -> int:
    """Run something that SIGTERM cuts short; 0 if it did, else the result."""
    return await run_until_set(ctx.stop, work, 0, name="agnhost.subcommand")
