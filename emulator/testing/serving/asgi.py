"""An ASGI 3 application (Starlette, FastAPI, Django …) as an aiohttp application."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import unquote

from aiohttp import WSCloseCode, WSMsgType, web

from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Iterable

    from podwire.emulator.testing.serving.programs import AsgiApp, Message

VERSION: Final = {"version": "3.0", "spec_version": "2.4"}
READ_BYTES: Final = 64 * 1024
LIFESPAN_TASK: Final = "asgi.lifespan"
# What an application without lifespan support raises when it takes the event for a request.
UNSUPPORTED: Final = (AssertionError, KeyError, NotImplementedError)


def asgi_application(app: AsgiApp) -> web.Application:
    """Requests, WebSockets and the lifespan of ``app``."""
    state: dict[str, Any] = {}

    async def with_state(scope: Message, receive: Any, send: Any) -> None:
        scope["state"] = dict(state)
        await app(scope, receive, send)

    async def handle(request: web.Request) -> web.StreamResponse:
        upgrade = request.headers.get("Upgrade", "").lower()
        return await (_websocket if upgrade == "websocket" else _http)(with_state, request)

    found = web.Application()
    found.router.add_route("*", "/{path:.*}", handle)
    found.cleanup_ctx.append(lambda _: _lifespan(app, state))
    return found


async def _lifespan(app: AsgiApp, state: dict[str, Any]) -> AsyncGenerator[None]:
    """Start the application and stop it; those that do not know the protocol need neither."""
    events: asyncio.Queue[Message] = asyncio.Queue()
    answers: asyncio.Queue[Message] = asyncio.Queue()
    scope = {"type": "lifespan", "asgi": VERSION, "state": state}

    async def run() -> None:
        await app(scope, events.get, answers.put)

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
        "asgi": VERSION,
        "http_version": f"{request.version.major}.{request.version.minor}",
        "method": request.method,
        "scheme": request.scheme if kind == "http" else request.scheme.replace("http", "ws"),
        "path": unquote(raw),
        "raw_path": raw.encode(),
        "query_string": query.encode(),
        "root_path": "",
        "headers": [(name.lower(), value) for name, value in request.raw_headers],
        "client": peer,
        "server": server,
    }


def _headers(pairs: Iterable[tuple[bytes, bytes]]) -> list[tuple[str, str]]:
    return [(name.decode("latin-1"), value.decode("latin-1")) for name, value in pairs]


async def _http(app: AsgiApp, request: web.Request) -> web.StreamResponse:
    response: web.StreamResponse | None = None
    is_complete = asyncio.Event()

    async def receive() -> Message:
        data = await request.content.read(READ_BYTES)
        if data or not request.content.at_eof():
            return {"type": "http.request", "body": data, "more_body": not request.content.at_eof()}
        if receive_state["ended"]:
            await is_complete.wait()
            return {"type": "http.disconnect"}
        receive_state["ended"] = True
        return {"type": "http.request", "body": b"", "more_body": False}

    receive_state = {"ended": False}

    async def send(message: Message) -> None:
        nonlocal response
        if message["type"] == "http.response.start":
            response = web.StreamResponse(status=message["status"])
            for name, value in _headers(message.get("headers") or ()):
                response.headers.add(name, value)
            await response.prepare(request)
        elif message["type"] == "http.response.body" and response is not None:
            if message.get("body"):
                await response.write(message["body"])
            if not message.get("more_body"):
                await response.write_eof()
                is_complete.set()

    await app(_scope(request, "http"), receive, send)
    if response is None:
        raise PodwireError("the ASGI application sent no response")
    return response


async def _websocket(app: AsgiApp, request: web.Request) -> web.StreamResponse:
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
        return {"type": "websocket.disconnect", "code": socket.close_code or 1005}

    async def send(message: Message) -> None:
        nonlocal socket
        if message["type"] == "websocket.accept":
            chosen = message.get("subprotocol")
            socket = web.WebSocketResponse(protocols=(chosen,) if chosen else ())
            socket.headers.extend(_headers(message.get("headers") or ()))
            await socket.prepare(request)
        elif message["type"] == "websocket.close":
            if socket is not None:
                code = message.get("code") or WSCloseCode.OK
                await socket.close(code=code, message=(message.get("reason") or "").encode())
        elif socket is not None:
            if message.get("bytes") is not None:
                await socket.send_bytes(message["bytes"])
            else:
                await socket.send_str(message["text"])

    with contextlib.suppress(ConnectionResetError):
        await app(scope, receive, send)
    return refused if socket is None else socket
