"""Streaming responses, as a chunked HTTP body or as WebSocket messages.

A browser opens at most six HTTP connections to a server across all its windows, but 255 WebSockets.

Source: k8s.io/apiserver pkg/endpoints/handlers/watch.go, k8s.io/streaming wsstream.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from aiohttp import web
from yarl import URL

from podwire.agents.apiserver.config import WATCH_LIVENESS_S
from podwire.agents.apiserver.protocol.dates import set_headers
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.net.addr import is_loopback, parse_address

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    Write = Callable[[bytes], Awaitable[None]]

# The dashboard sets it with SameSite=Strict for ``reject_foreign_origin``; its value is ignored.
SAME_SITE_COOKIE: Final = "podwire-dashboard"
# The dashboard offers this WebSocket subprotocol together with the token of ``podwire ui``.
SUBPROTOCOL: Final = "podwire"
# Clients only listen; a message of theirs is a ping or the end.
MAX_MESSAGE_BYTES: Final = 4096


async def stream(
    request: web.BaseRequest, media: str, produce: Callable[[Write], Awaitable[None]]
) -> web.StreamResponse:
    """Send what ``produce`` writes, until it returns or the client disconnects.

    Raises StatusError 403 for a WebSocket of a foreign web page, before anything is written.
    """
    if request.headers.get("Upgrade", "").lower() == "websocket":
        reject_foreign_origin(request)
        return await _over_websocket(request, produce, is_text=media != "text/plain")
    response = web.StreamResponse(headers={"Cache-Control": "no-cache, private"})
    response.headers["Content-Type"] = media
    set_headers(response)
    response.enable_chunked_encoding()
    with contextlib.suppress(ConnectionError):
        await response.prepare(request)
        await produce(response.write)
        await response.write_eof()
    return response


def reject_foreign_origin(request: web.BaseRequest) -> None:
    """Let no page of another site read through the user's ``kubectl proxy``.

    For HTTP the browser sees to that, for WebSockets the server must.  The proxy replaces the Host
    header, so that Origin cannot be compared with it.  Pages of this machine are let in, and those
    that the server gave a cookie: browsers send it with requests of the same site only.
    """
    origin = request.headers.get("Origin")
    if origin is None or SAME_SITE_COOKIE in request.cookies:
        return
    try:
        host = URL(origin).host or ""
        is_local = host == "localhost" or is_loopback(parse_address(host))
    except ValueError, UsageError:
        is_local = False
    if not is_local:
        text = f'forbidden: a page from "{origin}" cannot open a WebSocket here'
        raise StatusError(403, "Forbidden", text)


async def _over_websocket(
    request: web.BaseRequest, produce: Callable[[Write], Awaitable[None]], *, is_text: bool
) -> web.StreamResponse:
    """One message for each line of text, or for each piece of other data."""
    socket = web.WebSocketResponse(
        heartbeat=WATCH_LIVENESS_S,
        compress=False,
        max_msg_size=MAX_MESSAGE_BYTES,
        protocols=(SUBPROTOCOL,),
    )
    await socket.prepare(request)

    async def write(data: bytes) -> None:
        if not is_text:
            await socket.send_bytes(data)
            return
        for line in data.splitlines(keepends=True):
            await socket.send_str(line.decode())

    async def until_closed() -> None:
        async for _ in socket:
            pass

    producing = asyncio.create_task(_call(produce, write), name="stream.produce")
    closed = asyncio.create_task(until_closed(), name="stream.closed")
    try:
        await asyncio.wait((producing, closed), return_when=asyncio.FIRST_COMPLETED)
        if producing.done():
            with contextlib.suppress(ConnectionError):
                producing.result()
    finally:
        producing.cancel()
        closed.cancel()
        await asyncio.wait((producing, closed))
        await socket.close()
    return socket


async def _call(produce: Callable[[Write], Awaitable[None]], write: Write) -> None:
    await produce(write)
