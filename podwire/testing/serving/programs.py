"""Starts a test's own program: what ``Cluster.serve`` accepts."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import re
from collections.abc import Awaitable, Callable, Iterable, MutableMapping
from typing import TYPE_CHECKING, Any, Final

from aiohttp import web

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.aio.stack_http import stoppable_protocol
from podwire.testing.instances.errors import failed_assertions
from podwire.testing.instances.instance import CURRENT, is_dead, is_terminating
from podwire.testing.patches.installer import assign

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Generator

Message = MutableMapping[str, Any]
# Starlette, FastAPI, Django and others.
AsgiApp = Callable[
    [Message, Callable[[], Awaitable[Message]], Callable[[Message], Awaitable[None]]],
    Awaitable[None],
]
# Flask, Django and others.
WsgiApp = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]
StreamHandler = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]
_Application = web.Application | AsgiApp | WsgiApp | StreamHandler
Program = str | _Application | Callable[[], object]
ProtocolFactory = Callable[[], asyncio.Protocol]

# The name of the task that runs the lifespan of an ASGI application.
LIFESPAN_TASK: Final = "asgi.lifespan"
# How long requests may continue when the test has left the program.
SHUTDOWN_S: Final = 0.5
# How long ``aiohttp.web.run_app`` lets them continue after SIGTERM.
RUN_APP_SHUTDOWN_S: Final = 60.0


def check_program(program: object, port: int | None, *, overlaps: bool) -> None:
    """Raise UsageError if ``program`` cannot be served, or not in pods that run concurrently."""
    if isinstance(program, str) or is_function(program):
        return
    _check_application(program)
    if port is None:
        raise UsageError(f"{program!r} is an application: pass port=")
    if isinstance(program, web.Application) and overlaps:
        raise UsageError(
            "one aiohttp application cannot run in several pods: pass a function without "
            "arguments that creates it, as in serve(create_app, …)"
        )


def is_application(program: object) -> bool:
    """Return whether Podwire has a server for ``program``."""
    return isinstance(program, web.Application) or len(_parameters(program) or ()) in (2, 3)


def _check_application(program: object) -> None:
    if not is_application(program):
        raise UsageError(
            f"{program!r} cannot be served: expected an aiohttp application, an ASGI or WSGI "
            "application, 'async def handler(reader, writer)', or a function without arguments "
            "that returns one of these, listens on the port, or is a worker without a port"
        )


def started(application: Any) -> contextlib.AbstractAsyncContextManager[ProtocolFactory]:
    """Run an application's startup and shutdown hooks around a block, which gets its protocol."""
    _check_application(application)
    if isinstance(application, web.Application):
        return _started_on_aiohttp(application, is_wsgi=False)
    if len(_parameters(application) or ()) == 3:
        from podwire.testing.serving.uvicorn_server import started_on_uvicorn

        return started_on_uvicorn(application)
    if _is_wsgi(application):
        from podwire.testing.serving.wsgi import wsgi_application

        return _started_on_aiohttp(wsgi_application(application), is_wsgi=True)
    return contextlib.nullcontext(functools.partial(_stream_protocol, application))


@contextlib.asynccontextmanager
async def _started_on_aiohttp(
    application: web.Application, *, is_wsgi: bool
) -> AsyncGenerator[ProtocolFactory]:
    runner = web.AppRunner(application, shutdown_timeout=SHUTDOWN_S)
    parts = _applications(application)
    with _reopened(parts):
        await runner.setup()
    assert runner.server is not None
    busy: dict[object, asyncio.Event] = {}
    handler = functools.partial(_handle, runner.server.request_handler, busy)
    assign("aiohttp.web.Server: request_handler", runner.server, handler)
    entered = [each.cleanup_ctx._exits for each in parts]
    try:
        yield functools.partial(stoppable_protocol, runner.server)
        if is_terminating():
            assign("aiohttp.web.AppRunner: _shutdown_timeout", runner, RUN_APP_SHUTDOWN_S)
            if is_wsgi:
                await _drain(runner, runner.server, busy)
    finally:
        if is_dead():
            await _discard([context for contexts in entered for context in contexts])
        else:
            for each, contexts in zip(parts, entered, strict=True):
                assign("aiohttp.web_app.CleanupContext: _exits", each.cleanup_ctx, contexts)
            await runner.cleanup()


async def _drain(
    runner: web.AppRunner, server: web.Server, busy: dict[object, asyncio.Event]
) -> None:
    """Finish requests as Gunicorn does; aiohttp's shutdown stops reading their bodies."""
    for connection in server.connections:
        if connection not in busy:
            connection.force_close()
    await runner.shutdown()
    while busy:
        await next(iter(busy.values())).wait()


async def _handle(
    handler: Callable[[Any], Awaitable[Any]],
    busy: dict[object, asyncio.Event],
    request: web.BaseRequest,
) -> Any:
    """Record a handler's exception, which aiohttp turns into a response."""
    busy[request.protocol] = asyncio.Event()
    try:
        return await handler(request)
    except BaseException as error:
        is_error = isinstance(error, Exception) and not isinstance(error, web.HTTPException)
        assertions = failed_assertions(error)
        if (instance := CURRENT.get()) and (is_error or assertions):
            instance.record(error)
        if assertions and not isinstance(error, Exception):  # aiohttp would send no response
            raise web.HTTPInternalServerError from error
        raise
    finally:
        busy.pop(request.protocol).set()
        if is_terminating():
            request.protocol.close()


def _applications(application: web.Application) -> list[web.Application]:
    return [application, *(each for sub in application._subapps for each in _applications(sub))]


@contextlib.contextmanager
def _reopened(applications: list[web.Application]) -> Generator[None]:
    """Let aiohttp applications start as if they had not run before."""
    frozen = [each for each in applications if each.frozen]
    for each in frozen:
        assign("aiohttp.web.Application: _frozen", each, False)
    for each in applications:
        assign("aiohttp.web_app.CleanupContext: _exits", each.cleanup_ctx, [])
    try:
        yield
    finally:
        for each in frozen:
            assign("aiohttp.web.Application: _frozen", each, True)


async def _discard(contexts: list[Any]) -> None:
    """End aiohttp's cleanup contexts without running the code after their ``yield``."""
    for context in reversed(contexts):
        generator = getattr(context, "gen", context)
        if inspect.isasyncgen(generator):
            with contextlib.suppress(Exception, asyncio.CancelledError):
                await generator.aclose()


def _stream_protocol(handler: Callable[..., Any]) -> asyncio.Protocol:
    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            if inspect.isawaitable(result := handler(reader, writer)):
                await result
        except asyncio.CancelledError:
            # asyncio would close the connection, which is left to the program's exit.
            if not is_dead() and not is_terminating():
                raise
        except BaseException as error:
            if not (isinstance(error, Exception) or failed_assertions(error)):
                raise
            if not is_dead():
                writer.close()
                message = "Unhandled exception in a served handler"
                asyncio.get_running_loop().call_exception_handler(
                    {"message": message, "exception": error}
                )

    return asyncio.StreamReaderProtocol(asyncio.StreamReader(), handle)


def is_function(program: object) -> bool:
    """Return whether ``program`` is a factory or a main function."""
    return not isinstance(program, web.Application) and _parameters(program) == []


def _is_wsgi(program: Any) -> bool:
    """Return whether a two-argument callable is a WSGI application, and not a stream handler."""
    if inspect.iscoroutinefunction(program) or inspect.iscoroutinefunction(type(program).__call__):
        return False
    # A plain function may also return a handler's coroutine, so the names decide.
    first, second = (name.strip("_").lower() for name in _parameters(program) or ())
    if first.startswith("env") or "start" in second or (first, second) == ("e", "s"):
        return True
    if re.search("^r$|read", first) or re.search("^w$|writ", second):
        return False
    return getattr(program, "__name__", "") != "<lambda>"


def _parameters(program: object) -> list[str] | None:
    """Return the names of the arguments that a call needs; None if it cannot be called."""
    if not callable(program):
        return None
    try:
        parameters = inspect.signature(program).parameters.values()
    except TypeError, ValueError:
        return None
    return [
        each.name
        for each in parameters
        if each.default is each.empty
        and each.kind in (each.POSITIONAL_ONLY, each.POSITIONAL_OR_KEYWORD)
    ]
