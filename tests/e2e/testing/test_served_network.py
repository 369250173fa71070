"""Served code opens its connections and looks up names in its pod, in both time modes."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from typing import TYPE_CHECKING, Any

import aiohttp
import httpx
import pytest
from aiohttp import web

import podwire
from podwire import Cluster

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator

    Check = Callable[[Cluster], Awaitable[None]]
    Inside = Callable[[Callable[[], Awaitable[Any]]], Awaitable[Any]]

pytestmark = pytest.mark.e2e


@pytest.fixture(scope="module")
def running() -> Iterator[Cluster]:
    cluster = Cluster(nodes=1).start()
    yield cluster
    cluster.stop()


@pytest.fixture(params=["real", "virtual"])
def run(request: pytest.FixtureRequest) -> Callable[[Check], None]:
    async def simulated(check: Check) -> None:
        async with Cluster(nodes=1, time="virtual") as cluster:
            await check(cluster)

    if request.param == "virtual":
        return lambda check: podwire.run(lambda: simulated(check), time="virtual", seed=1)
    cluster = request.getfixturevalue("running")
    return lambda check: podwire.run(lambda: check(cluster))


def whoami() -> web.Application:
    async def handle(request: web.Request) -> web.Response:
        return web.Response(text=request.remote)

    app = web.Application()
    app.router.add_get("/", handle)
    return app


@contextlib.asynccontextmanager
async def pod(cluster: Cluster, name: str) -> AsyncGenerator[tuple[Inside, str]]:
    """Yield a function that runs code as the served code of a pod, and the pod's address."""
    jobs: asyncio.Queue[Any] = asyncio.Queue()

    async def work() -> None:
        while True:
            job, result = await jobs.get()
            try:
                result.set_result(await job())
            except (Exception, pytest.fail.Exception) as error:
                result.set_exception(error)

    async def lifespan(_: web.Application) -> AsyncGenerator[None]:
        task = asyncio.create_task(work())
        yield
        task.cancel()

    async def inside(job: Callable[[], Awaitable[Any]]) -> Any:
        result = asyncio.get_running_loop().create_future()
        jobs.put_nowait((job, result))
        return await result

    app = whoami()
    app.cleanup_ctx.append(lifespan)
    async with cluster.serve(app, name=name, port=80):
        yield inside, (await cluster.get(f"pod/{name}"))["status"]["podIP"]


async def fetch(session: aiohttp.ClientSession, url: str) -> str:
    async with session.get(url) as response:
        return await response.text()


def test_clients_use_the_pod(run: Callable[[Check], None]) -> None:
    async def clients() -> set[str]:
        async with aiohttp.ClientSession() as session, httpx.AsyncClient() as client:
            seen = {await fetch(session, "http://prices/")}
            seen |= {(await client.get("http://prices.default.svc/")).text for _ in range(2)}
            assert await fetch(session, "http://localhost/") == "127.0.0.1"
        reader, writer = await asyncio.open_connection("prices", 80)
        writer.write(b"GET / HTTP/1.0\r\n\r\n")
        seen.add((await reader.read()).decode().rpartition("\n")[2])
        writer.close()
        with pytest.raises(socket.gaierror):
            await asyncio.open_connection("missing.invalid", 80)
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection("localhost", 81)
        return seen

    async def check(cluster: Cluster) -> None:
        close = socket.socket.close
        async with pod(cluster, "prices"), pod(cluster, "shop") as (inside, address):
            assert await inside(clients) == {address}
            assert (await inside(lambda: cluster.get("pod/shop")))["kind"] == "Pod"
        assert socket.socket.close is close
        assert "create_connection" not in vars(asyncio.get_running_loop())

    run(check)
