"""Tests a retrying client against server errors, 30% packet loss and a partition."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

import aiohttp
import pytest
from aiohttp import web

if TYPE_CHECKING:
    from podwire import Cluster


async def fetch(http: aiohttp.ClientSession, url: str, *, tries: int) -> dict[str, int]:
    """Fetch JSON, and retry if the server is busy or unreachable.  This is the code under test."""
    for left in reversed(range(tries)):
        try:
            async with http.get(url) as response:
                if response.status == 200:
                    found: dict[str, int] = await response.json()
                    return found
        except aiohttp.ClientError, TimeoutError:
            if not left:
                raise
    raise RuntimeError(f"{url} was busy {tries} times")


@pytest.mark.asyncio
@pytest.mark.podwire(nodes=2)
async def test_client_retries_after_errors_and_packet_loss(podwire_cluster: Cluster) -> None:
    requests = itertools.count(1)

    async def stock(request: web.Request) -> web.Response:
        number = next(requests)
        if number % 2:
            return web.Response(status=503)
        return web.json_response({"apples": 3})

    app = web.Application()
    app.router.add_get("/stock", stock)
    timeout = aiohttp.ClientTimeout(total=3)
    async with (
        podwire_cluster.serve(app, name="warehouse", port=80, node="node-0"),
        podwire_cluster.session(pod="shop", node="node-1", timeout=timeout) as http,
    ):
        assert await fetch(http, "http://warehouse/stock", tries=2) == {"apples": 3}
        with pytest.raises(RuntimeError, match="busy 1 times"):
            await fetch(http, "http://warehouse/stock", tries=1)
        async with podwire_cluster.impair("shop", "warehouse", loss=30):
            assert await fetch(http, "http://warehouse/stock", tries=20) == {"apples": 3}
        async with podwire_cluster.cut("shop", "warehouse"):
            with pytest.raises(TimeoutError):
                await fetch(http, "http://warehouse/stock", tries=1)
