"""ASGI applications that start and stop with the cluster's pods."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer

from podwire.emulator.base.errors import PodwireError
from podwire.testing.serving.asgi import asgi_application

if TYPE_CHECKING:
    from podwire.testing.serving.programs import AsgiApp


def refusing(ended: asyncio.Event) -> AsgiApp:
    async def app(scope: Any, receive: Any, send: Any) -> None:
        assert scope["type"] == "lifespan"
        await receive()
        await send({"type": "lifespan.startup.failed", "message": "no database"})
        try:
            await asyncio.Event().wait()
        finally:
            ended.set()

    return app


async def test_an_application_that_cannot_start_is_stopped() -> None:
    ended = asyncio.Event()
    runner = web.AppRunner(asgi_application(refusing(ended)))
    with pytest.raises(PodwireError, match="startup failed: no database"):
        await runner.setup()
    assert ended.is_set()


async def test_the_message_with_the_end_of_a_body_is_the_last() -> None:
    messages = []

    async def app(scope: Any, receive: Any, send: Any) -> None:
        if scope["type"] == "http":
            messages.append(await receive())
            await send({"type": "http.response.start", "status": 204})
            await send({"type": "http.response.body"})

    async with TestClient(TestServer(asgi_application(app))) as client:
        assert (await client.post("/", data=b"x")).status == 204
    assert messages == [{"type": "http.request", "body": b"x", "more_body": False}]
