"""ASGI applications that start and stop with the cluster's pods."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest
from aiohttp import web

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
