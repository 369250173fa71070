"""Tests of an application in the running cluster: ``docker compose run --rm tests``."""

from __future__ import annotations

from typing import TYPE_CHECKING

import aiohttp
import pytest
from aiohttp import web

if TYPE_CHECKING:
    from podwire import Cluster


def prices_app() -> web.Application:
    async def prices(_request: web.Request) -> web.Response:
        return web.json_response({"apple": 3})

    app = web.Application()
    app.router.add_get("/", prices)
    return app


async def test_a_request_crosses_the_pod_network(podwire_cluster: Cluster) -> None:
    async with (
        podwire_cluster.serve(prices_app, name="prices", port=80, node="kube-1"),
        podwire_cluster.session(pod="shopper", node="kube-0") as http,
    ):
        response = await http.get("http://prices/")
        assert await response.json() == {"apple": 3}
        trace = await podwire_cluster.trace("shopper", "prices:80")
        print(trace)  # shown with -s
        assert trace.delivered


async def test_requests_time_out_during_a_partition(podwire_cluster: Cluster) -> None:
    async with (
        podwire_cluster.serve(prices_app, name="prices", port=80, node="kube-1"),
        podwire_cluster.session(pod="shopper", node="kube-0") as http,
    ):
        async with podwire_cluster.cut("shopper", "prices"):
            with pytest.raises(TimeoutError):
                await http.get("http://prices/", timeout=aiohttp.ClientTimeout(total=1))
        assert (await http.get("http://prices/")).status == 200
