"""Served code that uses the test's addresses or clients, and the kr8s clients of pods."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import select
import socket
import subprocess
import sys
import threading
import time
import urllib.request
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import aiohttp
import httpx
import pytest
from aiohttp import web

import podwire
from podwire import Cluster, UsageError

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Iterator

    Check = Callable[[Cluster], Awaitable[None]]
    Run = Callable[[Check], None]

pytestmark = [
    pytest.mark.e2e,
    # kr8s does not close the temporary files of its certificates, which Python reports.
    pytest.mark.filterwarnings(
        "ignore:Implicitly cleaning up <_TemporaryFileWrapper:ResourceWarning"
    ),
    # If its pod stops while kr8s opens the token in a thread, no task is left to close the file.
    pytest.mark.filterwarnings("ignore:unclosed file .*/proc/self/fd/:ResourceWarning"),
]


@pytest.fixture(scope="module")
def running() -> Iterator[Cluster]:
    cluster = Cluster(nodes=1, dns=False, rbac=True).start()
    yield cluster
    cluster.stop()


@pytest.fixture(autouse=True)
def no_kubeconfig(monkeypatch: pytest.MonkeyPatch, tmp_path: Any) -> None:
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "missing"))


@pytest.fixture
async def admin(running: Cluster) -> AsyncIterator[Any]:
    client = await running.kr8s()
    yield client
    await client._session.aclose()  # kr8s has no method for this


@pytest.fixture(params=["real", "virtual"])
def run(request: pytest.FixtureRequest) -> Run:
    async def simulated(check: Check) -> None:
        async with Cluster(nodes=1, dns=False, rbac=True, time="virtual") as cluster:
            await check(cluster)

    if request.param == "virtual":
        return lambda check: podwire.run(lambda: simulated(check), time="virtual", seed=1)
    cluster = request.getfixturevalue("running")
    return lambda check: podwire.run(lambda: check(cluster))


def create_bank() -> web.Application:
    async def page(_: web.Request) -> web.Response:
        return web.Response(text="open")

    app = web.Application()
    app.router.add_get("/", page)
    return app


async def with_aiohttp(url: str) -> None:
    async with aiohttp.ClientSession() as http, http.get(url) as response:
        assert await response.text() == "open"


async def with_httpx(url: str) -> None:
    async with httpx.AsyncClient(trust_env=False) as http:
        assert (await http.get(url)).text == "open"


async def with_urllib(url: str) -> None:
    def read() -> None:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url) as response:
            assert response.read() == b"open"

    await asyncio.to_thread(read)


async def with_udp(url: str) -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        assert sock.sendto(b"x", ("127.0.0.1", urlsplit(url).port)) == 1


async def quietly(function: Callable[..., Awaitable[object]], *args: object) -> None:
    """Hide an error, as a program with a fallback does."""
    with contextlib.suppress(Exception):
        await function(*args)


async def test_each_client_of_a_host_url_is_rejected_in_a_pod_only(running: Cluster) -> None:
    async with running.serve(create_bank, name="bank", port=80):
        url = await running.url("bank")
        for client in (with_aiohttp, with_httpx, with_urllib, with_udp):
            with pytest.raises(UsageError, match=r"bank\.default:80, or .* run\(\)") as raised:
                await running.call(quietly, client, url)
            assert f"use {urlsplit(url).netloc}, the address from url()" in str(raised.value)
        async with running.serve(asyncio.Event().wait, name="idle"):
            await with_aiohttp(url)
            await with_urllib(url)


def test_a_server_of_the_test_is_rejected_and_other_ports_are_refused(run: Run) -> None:
    async def check(cluster: Cluster) -> None:
        for client in (with_aiohttp, with_httpx, with_urllib):
            for host in ("127.0.0.1", "localhost"):
                with pytest.raises(UsageError, match=rf":{port}, a server of the test.* run\(\)"):
                    await cluster.call(quietly, client, f"http://{host}:{port}/")
        with pytest.raises(ConnectionRefusedError):
            await cluster.call(asyncio.open_connection, *unused.getsockname())

    with socket.create_server(("127.0.0.1", 0)) as listener, socket.socket() as unused:
        port = listener.getsockname()[1]
        unused.bind(("127.0.0.1", 0))
        run(check)
        assert not select.select([listener], [], [], 0)[0]


async def test_a_connection_that_the_test_has_opened_is_rejected(running: Cluster) -> None:
    async with running.serve(create_bank, name="bank", port=80):
        url = urlsplit(await running.url("bank"))
        reader, writer = await asyncio.open_connection(url.hostname, url.port)

        async def request() -> bytes:
            writer.write(b"GET / HTTP/1.0\r\n\r\n")
            return await reader.read()

        with contextlib.closing(writer), pytest.raises(UsageError, match=url.netloc):
            await running.call(quietly, request)


async def test_the_api_clients_of_the_test_are_rejected(running: Cluster, admin: Any) -> None:
    from kubernetes_asyncio.client import VersionApi

    async with await running.api_client() as official:
        for request in (admin.version, VersionApi(official).get_code):
            await request()  # leaves a connection in the pool
            with pytest.raises(UsageError, match="the test's address of the API server"):
                await running.call(quietly, request)
            await request()


async def test_the_cluster_object_acts_for_the_test(running: Cluster) -> None:
    async def use_cluster() -> None:
        await running.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}})
        async with running.hang("bank", may_miss=True):
            pass
        async with running.capture("node-0"):  # starts a process
            pass

    async with running.serve(create_bank, name="bank", port=80):
        await running.call(use_cluster)
    assert (await running.get("configmap/a"))["metadata"]["name"] == "a"


def test_a_sync_cluster_acts_for_the_test_in_the_thread_of_a_pod(running: Cluster) -> None:
    def read_host_name() -> str:
        async def read() -> str:
            return socket.gethostname()

        with cluster.hang("bank", may_miss=True):
            return cluster._do(read())

    with (
        podwire.SyncCluster(cluster=running) as cluster,
        cluster.serve(create_bank, name="bank", port=80),
    ):
        assert cluster.call(asyncio.to_thread, read_host_name) == socket.gethostname()


async def test_an_operator_and_the_test_keep_their_kr8s_accounts(
    running: Cluster, admin: Any
) -> None:
    import kr8s.asyncio

    errors: list[str] = []

    async def operator() -> None:
        api = await kr8s.asyncio.api()
        with pytest.raises(kr8s.ServerError, match="forbidden") as raised:
            _ = [each async for each in api.get("secrets", namespace="kube-system")]
        errors.append(str(raised.value))
        await asyncio.Event().wait()

    async with running.serve(operator, name="operator"):
        await running.until(lambda: errors, timeout=60)
        assert (await kr8s.asyncio.objects.Pod.get("operator")).api is admin
    assert "system:serviceaccount:default:default" in errors[0]
    assert await kr8s.asyncio.api() is admin


def test_each_kr8s_client_belongs_to_one_instance(run: Run) -> None:
    import kr8s.asyncio

    clients: list[Any] = []
    results: dict[str | None, str] = {}

    async def operator() -> None:
        api = await kr8s.asyncio.api()
        assert await kr8s.asyncio.api() is api
        clients.append(api)  # only now, so that the block does not end while kr8s reads its token
        while True:
            try:
                await asyncio.wait_for(api.version(), 1)
                results[podwire.current_pod()] = "ok"
            except TimeoutError:
                results[podwire.current_pod()] = "timeout"
            await asyncio.sleep(0.05)

    async def check(cluster: Cluster) -> None:
        async with cluster.serve(operator, name="op", replicas=2):
            await cluster.until(lambda: len(results) == 2, timeout=60)
            async with cluster.cut("op-0"):
                expected = {"op-0": "timeout", "op-1": "ok"}
                await cluster.until(lambda: results == expected, timeout=60)
            async with cluster.crash("op-1"):
                pass
            await cluster.until(lambda: len(clients) == 3, timeout=60)

    run(check)
    assert len(set(map(id, clients))) == 3
    assert clients[0].auth.token != clients[1].auth.token


def test_a_kr8s_client_with_arguments_is_the_default_of_one_program(run: Run) -> None:
    import kr8s.asyncio

    clients: list[Any] = []

    async def operator() -> Any:
        clients.append(await kr8s.asyncio.api(namespace="shop"))
        return await kr8s.asyncio.api()

    async def check(cluster: Cluster) -> None:
        assert await cluster.call(operator, pod="shop-0") is clients[0]
        await cluster.call(operator, pod="shop-1")
        with pytest.raises(UsageError, match=r"shares a kr8s client.* default/shop.* run\(\)"):
            await cluster.call(operator, pod="mail")

    run(check)


async def test_replicas_get_separate_synchronous_kr8s_clients(running: Cluster) -> None:
    import kr8s

    clients: list[Any] = []
    versions: list[object] = []

    def operator() -> None:
        clients.append(kr8s.api())
        versions.extend([kr8s.version() for _ in range(5)])
        time.sleep(3600)

    # The second block needs the background thread that a pod of the first one has started.
    for count in (10, 20):
        async with running.serve(operator, name=f"sync-{count}", replicas=2):
            await running.until(lambda count=count: len(versions) == count, timeout=60)
    assert len(set(map(id, clients))) == 4
    clients.clear()
    gc.collect()  # reports connections that are still open


async def test_a_hang_that_stops_other_calls_of_kr8s_fails(
    running: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    from kr8s._async_utils import Portal

    has_begun, may_end = threading.Event(), threading.Event()

    # A real request mostly awaits its response, and a hang then leaves the thread free.
    async def busy_call() -> None:
        has_begun.set()
        while not may_end.is_set():
            time.sleep(0.01)  # noqa: ASYNC251

    def operator() -> None:
        Portal().call(busy_call)
        time.sleep(3600)

    async def block() -> None:
        async with running.serve(operator, name="busy"):
            await running.until(has_begun.is_set, timeout=60)
            async with running.hang("busy"):
                other = asyncio.create_task(asyncio.to_thread(Portal().call, asyncio.sleep, 0))
                try:
                    await running.until(lambda: "is frozen" in caplog.text, timeout=60)
                finally:
                    may_end.set()
            await other

    with pytest.raises(UsageError, match=r"is frozen in a call of kr8s.* run\(\)"):
        await block()


LATE_IMPORT = """
import asyncio, contextlib, time, podwire

async def asynchronous():
    import kr8s.asyncio
    return await kr8s.asyncio.api()

def synchronous():
    import kr8s
    with contextlib.suppress(Exception):  # the outcome depends on real time
        kr8s.api()
    time.sleep(3600)

async def main():
    async with podwire.Cluster(nodes=1, dns=False, time="virtual") as cluster:
        first = await cluster.call(asynchronous)
        assert await cluster.call(asynchronous) is not first
        async with cluster.serve(synchronous, name="operator"):
            await asyncio.sleep(1)

podwire.run(main, time="virtual")
"""


def test_kr8s_is_imported_by_a_pod_and_its_synchronous_api_fails_in_virtual_time() -> None:
    command = [sys.executable, "-c", LATE_IMPORT]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert result.returncode == 1, result.stderr
    assert (
        "UsageError: served code in pod default/operator uses kr8s's synchronous API"
        in result.stderr
    )
    assert "shares a kr8s client" not in result.stderr
