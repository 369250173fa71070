"""ASGI applications run on Uvicorn."""

from __future__ import annotations

import asyncio
import contextlib
import email.utils
import logging
import ssl
import time
from typing import TYPE_CHECKING, Any

import aiohttp
import pytest

import podwire
from podwire import Cluster, PodwireError
from tests.support.apiserver.api_servers import make_pki
from tests.support.certificates import trusting

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable
    from pathlib import Path

pytestmark = pytest.mark.slow

REQUEST = b"GET / HTTP/1.1\r\nHost: app\r\n\r\n"


def simulate[T](check: Callable[[Cluster], Awaitable[T]]) -> T:
    async def main() -> T:
        async with Cluster(nodes=1, time="virtual") as cluster, asyncio.timeout(600):
            return await check(cluster)

    return podwire.run(main, time="virtual", seed=1)


async def respond(send: Any, text: str) -> None:
    headers = [(b"content-length", b"%d" % len(text))]
    await send({"type": "http.response.start", "status": 200, "headers": headers})
    await send({"type": "http.response.body", "body": text.encode()})


async def report_scheme(scope: Any, receive: Any, send: Any) -> None:
    assert scope["type"] != "lifespan"
    if scope["type"] == "http":
        await respond(send, scope["scheme"])
        return
    await receive()
    await send({"type": "websocket.accept"})
    await send({"type": "websocket.send", "text": scope["scheme"]})
    await receive()


@pytest.fixture
def tls(tmp_path: Path) -> ssl.SSLContext:
    pki = make_pki(tmp_path)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pki.cert, pki.key)
    return context


def test_an_idle_connection_is_closed_after_five_seconds() -> None:
    async def check(cluster: Cluster) -> None:
        async with cluster.serve(report_scheme, name="app", port=80), cluster.session():
            reader, writer = await cluster.network("client").open_connection("app", 80)
            writer.write(REQUEST)
            assert b"\r\nserver: uvicorn\r\n" in await reader.readuntil(b"\r\n\r\nhttp")
            idle_since = time.monotonic()
            assert await reader.read() == b""
            assert time.monotonic() - idle_since == pytest.approx(5, abs=0.05)
            writer.close()

    simulate(check)


def test_a_request_that_crosses_the_end_of_keep_alive_is_lost() -> None:
    async def check(cluster: Cluster) -> None:
        async with (
            cluster.serve(report_scheme, name="app", port=80),
            cluster.session() as http,
            cluster.impair("client", "app", delay="100ms"),
        ):
            for idle_s in (4.5, 4.95):
                assert await (await http.post("http://app/")).text() == "http"
                await asyncio.sleep(idle_s)
            with pytest.raises(aiohttp.ServerDisconnectedError):
                await http.post("http://app/")

    simulate(check)


def test_the_date_header_follows_the_virtual_clock() -> None:
    async def check(cluster: Cluster) -> None:
        async with cluster.serve(report_scheme, name="app", port=80), cluster.session() as http:
            for _ in range(2):
                async with http.get("http://app/") as response:
                    date = email.utils.parsedate_to_datetime(response.headers["Date"])
                assert 0 <= time.time() - date.timestamp() <= 2
                await asyncio.sleep(30)

    simulate(check)


def test_a_seed_repeats_requests_pings_and_the_order_of_a_shutdown() -> None:
    async def check(cluster: Cluster) -> list[tuple[object, ...]]:
        events: list[tuple[object, ...]] = []

        def note(*facts: object) -> None:
            events.append((*facts, time.time()))

        async def app(scope: Any, receive: Any, send: Any) -> None:
            assert scope["type"] != "lifespan"
            try:
                await report_scheme(scope, receive, send)
                note("responded", scope["client"], podwire.current_pod())
                if scope["type"] == "http" and podwire.current_pod() == "app-1":
                    await asyncio.Event().wait()
            except asyncio.CancelledError:
                note("cancelled", scope["client"])
                raise

        async def listen(http: aiohttp.ClientSession, number: int) -> None:
            async with http.ws_connect("http://app/", autoping=False) as websocket:
                while not websocket.closed:
                    message = await websocket.receive()
                    note(message.type.name, message.data, number)

        async with cluster.session(headers={"Connection": "close"}) as http:
            async with cluster.serve(app, name="app", port=80, replicas=2):
                listeners = asyncio.gather(*(listen(http, number) for number in range(16)))
                for _ in range(16):
                    async with http.get("http://app/") as response:
                        note("date", response.headers["Date"])
                await cluster.until(lambda: any(each[0] == "PING" for each in events))
                await cluster.delete("pod/app-0")
                await cluster.until(lambda: any(each[:2] == ("CLOSE", 1012) for each in events))
            await listeners
        return events

    first = simulate(check)
    assert sum(each[0] == "cancelled" for each in first) >= 4
    assert simulate(check) == first


def test_tls_changes_the_schemes(tls: ssl.SSLContext) -> None:
    async def check(cluster: Cluster) -> None:
        async with (
            cluster.serve(report_scheme, name="app", port=443, tls=tls),
            cluster.session() as http,
        ):
            assert await (await http.get("https://app/", ssl=trusting())).text() == "https"
            async with http.ws_connect("wss://app/", ssl=trusting()) as websocket:
                assert await websocket.receive_str() == "wss"

    simulate(check)


def test_bodies_are_streamed_in_both_directions() -> None:
    async def echo(scope: Any, receive: Any, send: Any) -> None:
        assert scope["type"] == "http"
        await send({"type": "http.response.start", "status": 200})
        while (message := await receive())["type"] == "http.request":
            await send(message | {"type": "http.response.body"})

    async def check(cluster: Cluster) -> None:
        async with cluster.serve(echo, name="app", port=80), cluster.session():
            reader, writer = await cluster.network("client").open_connection("app", 80)
            writer.write(b"POST / HTTP/1.1\r\nHost: app\r\nContent-Length: 10\r\n\r\nfirst")
            await reader.readuntil(b"5\r\nfirst\r\n")
            writer.write(b"later")
            assert await reader.readuntil(b"0\r\n\r\n") == b"5\r\nlater\r\n0\r\n\r\n"
            writer.close()

    simulate(check)


@pytest.mark.parametrize("phase", ["startup", "shutdown"])
def test_a_failed_phase_of_the_lifespan_is_raised_and_stopped(phase: str) -> None:
    ended = []

    async def app(scope: Any, receive: Any, send: Any) -> None:
        while (event := (await receive())["type"]) != f"lifespan.{phase}":
            await send({"type": f"{event}.complete"})
        await send({"type": f"{event}.failed", "message": "no database"})
        try:
            await asyncio.Event().wait()
        finally:
            ended.append(phase)

    async def check(cluster: Cluster) -> None:
        with pytest.raises(PodwireError, match=f"{phase} failed: no database"):
            async with cluster.serve(app, name="app", port=80):
                pass
        assert ended == [phase]

    simulate(check)


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_unfinished_requests_end_with_the_block_and_log_nothing(
    scheme: str, tls: ssl.SSLContext, caplog: pytest.LogCaptureFixture
) -> None:
    events = []

    async def app(scope: Any, receive: Any, send: Any) -> None:
        assert scope["type"] == "http"
        events.append("request")
        try:
            await asyncio.Event().wait()
        finally:
            events.append("ended")

    async def check(cluster: Cluster) -> None:
        options = {"tls": tls} if scheme == "https" else {}
        async with cluster.session() as http:
            for is_frozen in (False, True):
                events.clear()
                async with (
                    contextlib.AsyncExitStack() as faults,
                    cluster.serve(app, name="app", port=80, **options),
                ):
                    request = asyncio.ensure_future(
                        http.post(f"{scheme}://app:80/", ssl=trusting())
                    )
                    await cluster.until(lambda: events)
                    if is_frozen:
                        await faults.enter_async_context(cluster.hang("pod/app", may_miss=True))
                assert events == ["request", "ended"]
                with pytest.raises(aiohttp.ClientError):
                    await request

    simulate(check)
    assert [each.getMessage() for each in caplog.records if each.name == "uvicorn.error"] == []


def test_the_test_decides_what_uvicorn_logs(caplog: pytest.LogCaptureFixture) -> None:
    async def check(cluster: Cluster) -> None:
        async with cluster.serve(report_scheme, name="app", port=80), cluster.session() as http:
            await (await http.get("http://app/quiet")).read()
            with caplog.at_level(logging.INFO, "uvicorn.access"):
                await (await http.get("http://app/logged")).read()
            log = await cluster.until(lambda: cluster.logs("app"))
            assert log.endswith('"GET /logged HTTP/1.1" 200\n')
            assert log.count("\n") == 1

    simulate(check)
    assert "/logged" in caplog.text
    assert logging.getLogger("uvicorn").handlers == []
