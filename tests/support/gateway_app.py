"""A backend for Gateways that records requests, delays responses and echoes on a WebSocket."""

from __future__ import annotations

import asyncio
import contextlib

from aiohttp import web


class App:
    """Records its requests, and responds after ``delay_s`` or the parameter ``wait``."""

    def __init__(self, delay_s: float = 0) -> None:
        self.requests: list[tuple[str, str, bytes]] = []
        self.delay_s = delay_s
        self._recorded = asyncio.Event()
        self.app = web.Application()
        self.app.router.add_get("/stream", self._stream)
        self.app.router.add_get("/socket", self._socket)
        self.app.router.add_route("*", "/{path:.*}", self._record)

    async def received(self, count: int) -> None:
        """Wait until so many requests are recorded."""
        while len(self.requests) < count:
            self._recorded.clear()
            await self._recorded.wait()

    async def _record(self, request: web.Request) -> web.Response:
        self.requests.append((request.method, request.path_qs, await request.read()))
        self._recorded.set()
        await asyncio.sleep(float(request.query.get("wait", self.delay_s)))
        return web.Response(text="done")

    async def _stream(self, request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        with contextlib.suppress(ConnectionResetError):  # after a timeout of the Gateway
            for _ in range(int(request.query["parts"])):
                await response.write(b"x")
                await asyncio.sleep(0.4)
        return response

    async def _socket(self, request: web.Request) -> web.StreamResponse:
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        async for message in socket:
            await socket.send_str(message.data.upper())
        return socket
