"""Responses passing through the API server's proxy."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from yarl import URL

from podwire.agents.apiserver.proxy.httpproxy import forward
from podwire.emulator.kube.apimachinery.proxiedlinks import Behind

if TYPE_CHECKING:
    from collections.abc import AsyncIterator


@contextlib.asynccontextmanager
async def breaking_off(kind: str) -> AsyncIterator[URL]:
    """Run a server that closes the connection in the middle of its response."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        head = f"HTTP/1.1 200 OK\r\nContent-Type: {kind}\r\nContent-Length: 100\r\n\r\n"
        writer.write(head.encode() + b"<html>")
        await writer.drain()
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        host, port = server.sockets[0].getsockname()
        yield URL(f"http://{host}:{port}/")


@pytest.mark.parametrize("kind", ["text/html", "text/plain"])
async def test_a_truncated_response_is_an_error_if_nothing_was_sent_yet(kind: str) -> None:
    """Pages are buffered first, for their links; everything else is streamed."""
    async with breaking_off(kind) as url, aiohttp.ClientSession() as session:

        async def serve(request: web.BaseRequest) -> web.StreamResponse:
            behind = Behind("/proxy", "pod:80", "api")
            try:
                return await forward(request, session, url, (), behind=behind)
            except aiohttp.ClientError as error:
                return web.Response(status=503, text=str(error))

        proxy = TestServer(web.Application())
        proxy.app.router.add_get("/", serve)
        async with proxy, session.get(proxy.make_url("/")) as answer:
            if kind == "text/html":
                assert (answer.status, "payload" in await answer.text()) == (503, True)
                return
            assert answer.status == 200
            with pytest.raises(aiohttp.ClientError):
                await answer.read()
