"""An ASGI 3 application (Starlette, FastAPI, Django …) as an aiohttp application.

An application need not support the lifespan.  It is assumed not to if it raises any exception
before it receives the startup event, or raises ``AssertionError``, ``KeyError`` or
``NotImplementedError`` without reporting a failed startup.

As under uvicorn, ``aiohttp.web.run_app`` and gunicorn, a handler runs to completion if its client
disconnects.  An ASGI application receives ``http.disconnect``, and its background tasks do not
delay the connection's next request.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import unquote

from aiohttp import WSCloseCode, WSMsgType, web

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.waits import shielded
from podwire.testing.instances.errors import failed_assertions
from podwire.testing.instances.instance import CURRENT, is_dead, is_terminating
from podwire.testing.serving.programs import SHUTDOWN_S

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Coroutine, Iterable

    from podwire.testing.serving.programs import AsgiApp, Message

LOG: Final = logging.getLogger("podwire")
VERSION: Final = {"version": "3.0", "spec_version": "2.4"}
# As in uvicorn: send() does not raise after a disconnect, which only receive() reports.
HTTP_VERSION: Final = {"version": "3.0", "spec_version": "2.3"}
READ_BYTES: Final = 64 * 1024
LIFESPAN_TASK: Final = "asgi.lifespan"
# What an application without lifespan support raises when it takes the event for a request.
UNSUPPORTED: Final = (AssertionError, KeyError, NotImplementedError)


def asgi_application(app: AsgiApp) -> web.Application:
    """Requests, WebSockets and the lifespan of ``app``.

    Each call of ``app`` is a separate task, which outlives its response and its connection.  The
    server must cancel the handler when the client disconnects.
    """
    calls: set[asyncio.Task[Any]] = set()
    sockets: dict[object, web.WebSocketResponse] = {}
    state: dict[str, Any] = {}

    async def with_state(scope: Message, receive: Any, send: Any) -> None:
        scope["state"] = dict(state)
        await app(scope, receive, send)

    def start(call: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        task = asyncio.create_task(call, name="asgi.call")
        calls.add(task)
        task.add_done_callback(calls.discard)
        return task

    async def handle(request: web.Request) -> web.StreamResponse:
        if request.headers.get("Upgrade", "").lower() == "websocket":
            call = start(_websocket(with_state, request, sockets))
            call.add_done_callback(lambda _: sockets.pop(request.protocol, None))
            socket: web.StreamResponse = await shielded(call)
            return socket
        exchange = _Exchange(request)
        start(exchange.run(with_state))
        return await exchange.response()

    async def close_sockets(_: web.Application) -> None:
        for socket in [*sockets.values()] if is_terminating() else ():
            await socket.close(code=WSCloseCode.SERVICE_RESTART)

    async def finish_calls(_: web.Application) -> AsyncGenerator[None]:
        yield
        if calls:
            await asyncio.wait(calls, timeout=None if is_terminating() else SHUTDOWN_S)
        for task in calls:
            task.cancel()
        if calls:
            await asyncio.wait(calls, timeout=SHUTDOWN_S)

    found = web.Application()
    found.router.add_route("*", "/{path:.*}", handle)
    found.cleanup_ctx.append(lambda _: _lifespan(app, state))
    found.cleanup_ctx.append(finish_calls)
    found.on_shutdown.append(close_sockets)
    return found


async def _lifespan(app: AsgiApp, state: dict[str, Any]) -> AsyncGenerator[None]:
    """Start the application and stop it; those that do not know the protocol need neither."""
    events: asyncio.Queue[Message] = asyncio.Queue()
    answers: asyncio.Queue[Message] = asyncio.Queue()
    scope = {"type": "lifespan", "asgi": VERSION, "state": state}

    is_supported = False

    async def send(message: Message) -> None:
        nonlocal is_supported
        is_supported |= message["type"] == "lifespan.startup.complete"
        await answers.put(message)

    async def run() -> None:
        try:
            await app(scope, events.get, send)
        except BaseException as error:
            if (
                is_supported
                and failed_assertions(error)
                and (instance := CURRENT.get()) is not None
            ):
                instance.record(error)
            raise

    running = asyncio.create_task(run(), name=LIFESPAN_TASK)

    async def notify(phase: str) -> None:
        await events.put({"type": f"lifespan.{phase}"})
        answer = asyncio.ensure_future(answers.get())
        await asyncio.wait({answer, running}, return_when=asyncio.FIRST_COMPLETED)
        error = running.exception() if running.done() and not running.cancelled() else None
        failed = f"the application's {phase} failed"
        if not answer.done():
            answer.cancel()
            if error is not None and events.empty() and not isinstance(error, UNSUPPORTED):
                raise PodwireError(f"{failed}: {type(error).__name__}: {error}") from error
        elif answer.result()["type"] == f"lifespan.{phase}.failed":
            reason = answer.result().get("message") or "it gave no reason"
            raise PodwireError(f"{failed}: {reason}") from error

    try:
        await notify("startup")
        yield
        if not running.done():
            await notify("shutdown")
    finally:
        running.cancel()
        # An application without lifespan support raises.
        await asyncio.gather(running, return_exceptions=True)


def _scope(request: web.Request, kind: str) -> Message:
    peer = request.transport.get_extra_info("peername") if request.transport else None
    server = request.transport.get_extra_info("sockname") if request.transport else None
    raw, _, query = request.raw_path.partition("?")
    return {
        "type": kind,
        "asgi": HTTP_VERSION if kind == "http" else VERSION,
        "http_version": f"{request.version.major}.{request.version.minor}",
        "method": request.method,
        "scheme": request.scheme if kind == "http" else request.scheme.replace("http", "ws"),
        "path": unquote(raw),
        "raw_path": raw.encode(),
        "query_string": query.encode(),
        "root_path": "",
        "headers": [(name.lower(), value) for name, value in request.raw_headers],
        "client": peer and peer[:2],
        "server": server and server[:2],
    }


def _headers(pairs: Iterable[tuple[bytes, bytes]]) -> list[tuple[str, str]]:
    return [(name.decode("latin-1"), value.decode("latin-1")) for name, value in pairs]


def _report_failure(error: BaseException) -> None:
    """Report the exception of a call, or raise it again if it is a cancellation or an exit."""
    if not (isinstance(error, Exception) or failed_assertions(error)):
        raise error
    if (instance := CURRENT.get()) is not None and not is_dead():
        instance.record(error)
        LOG.exception("Exception in the ASGI application")


def _server_error() -> web.Response:
    response = web.Response(status=500, text="Internal Server Error")
    response.force_close()
    return response


class _Exchange:
    """One HTTP request and its response."""

    def __init__(self, request: web.Request) -> None:
        self._request = request
        self._scope = _scope(request, "http")
        self._response: web.StreamResponse | None = None
        self._has_read_body = False
        # The response is complete, the client has disconnected, or the application has returned.
        self._ended = asyncio.Event()

    async def response(self) -> web.StreamResponse:
        """Wait until the connection is free for the next request."""
        try:
            await self._ended.wait()
        finally:
            self._ended.set()
        return _server_error() if self._response is None else self._response

    async def run(self, app: AsgiApp) -> None:
        """Call the application; its failure closes the connection."""
        has_failed = True
        try:
            await app(self._scope, self._receive, self._send)
            has_failed = not self._ended.is_set()
            if has_failed:
                LOG.error("The ASGI application returned without a complete response")
        except BaseException as error:
            _report_failure(error)
        finally:
            self._ended.set()
            if has_failed and self._response is not None and self._request.transport is not None:
                self._request.transport.close()

    async def _receive(self) -> Message:
        if not self._has_read_body and not self._ended.is_set():
            content = self._request.content
            with contextlib.suppress(OSError):
                data = await content.read(READ_BYTES)
                self._has_read_body = content.at_eof()
                return {"type": "http.request", "body": data, "more_body": not self._has_read_body}
        await self._ended.wait()
        return {"type": "http.disconnect"}

    async def _send(self, message: Message) -> None:
        if self._ended.is_set():
            return
        try:
            if message["type"] == "http.response.start":
                headers = _headers(message.get("headers") or ())
                self._response = web.StreamResponse(status=message["status"], headers=headers)
                await self._response.prepare(self._request)
            elif message["type"] == "http.response.body" and self._response is not None:
                if message.get("body") and self._request.method != "HEAD":
                    await self._response.write(message["body"])
                if not message.get("more_body"):
                    await self._response.write_eof()
                    self._ended.set()
        except OSError:  # the client has disconnected
            self._ended.set()


async def _websocket(
    app: AsgiApp, request: web.Request, accepted: dict[object, web.WebSocketResponse]
) -> web.StreamResponse:
    scope = _scope(request, "websocket")
    wanted = request.headers.get("Sec-WebSocket-Protocol", "")
    scope["subprotocols"] = [each.strip() for each in wanted.split(",") if each.strip()]
    socket: web.WebSocketResponse | None = None
    refused = web.Response(status=403)
    connected = False

    async def receive() -> Message:
        nonlocal connected
        if not connected:
            connected = True
            return {"type": "websocket.connect"}
        assert socket is not None, "accept the WebSocket before receiving"
        message = await socket.receive()
        if message.type is WSMsgType.TEXT:
            return {"type": "websocket.receive", "text": message.data, "bytes": None}
        if message.type is WSMsgType.BINARY:
            return {"type": "websocket.receive", "bytes": message.data, "text": None}
        code = WSCloseCode.SERVICE_RESTART if is_terminating() else socket.close_code
        return {"type": "websocket.disconnect", "code": code or 1005}

    async def send(message: Message) -> None:
        nonlocal socket
        if message["type"] == "websocket.accept":
            chosen = message.get("subprotocol")
            socket = web.WebSocketResponse(protocols=(chosen,) if chosen else ())
            socket.headers.extend(_headers(message.get("headers") or ()))
            await socket.prepare(request)
            accepted[request.protocol] = socket
        elif message["type"] == "websocket.close":
            if socket is not None:
                code = message.get("code") or WSCloseCode.OK
                await socket.close(code=code, message=(message.get("reason") or "").encode())
        elif socket is not None:
            if message.get("bytes") is not None:
                await socket.send_bytes(message["bytes"])
            else:
                await socket.send_str(message["text"])

    try:
        await app(scope, receive, send)
    except ConnectionResetError:
        pass
    except BaseException as error:
        _report_failure(error)
        if socket is None:
            return _server_error()
        if request.transport is not None:
            request.transport.close()
    return refused if socket is None else socket
