"""Served code that uses the test's addresses or clients, and the kr8s clients of pods."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import socket
import subprocess
import sys
import threading
import time
import urllib.request
import warnings
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import aiohttp
import httpx
import pytest
from aiohttp import web

import podwire
from podwire import Cluster
from podwire.testing.instances.errors import ServedCodeWarning

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Generator, Iterator

    Check = Callable[[Cluster], Awaitable[None]]
    Run = Callable[[Check], None]

pytestmark = [
    pytest.mark.e2e,
    # kr8s does not close the temporary files of its certificates, which Python 3.14 reports.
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


@contextlib.contextmanager
def user_warnings() -> Generator[list[str]]:
    """Collect the warnings about served code, with a filter that would raise them."""
    texts: list[str] = []
    with warnings.catch_warnings(record=True) as seen:
        warnings.simplefilter("error", ServedCodeWarning)
        yield texts
    texts += [str(each.message) for each in seen if each.category is ServedCodeWarning]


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


async def test_each_client_of_a_host_url_warns_once_in_a_pod_only(running: Cluster) -> None:
    async def twice(client: Callable[[str], Awaitable[None]], url: str) -> None:
        await client(url)
        await client(url)

    async with running.serve(create_bank, name="bank", port=80):
        url = await running.url("bank")
        for client in (with_aiohttp, with_httpx, with_urllib, with_udp):
            with user_warnings() as texts:
                await running.call(twice, client, url)
            (text,) = texts
            assert text.startswith("served code in pod default/")
            assert f"sends to {urlsplit(url).netloc}, the address from url()" in text
            assert "faults, NetworkPolicies and service account do not apply" in text
            assert "bank.default:80" in text
        with user_warnings() as texts:
            async with running.serve(asyncio.Event().wait, name="idle"):
                await with_aiohttp(url)
                await with_urllib(url)
        assert texts == []


async def test_a_connection_that_the_test_has_opened_warns(running: Cluster) -> None:
    async with running.serve(create_bank, name="bank", port=80):
        url = urlsplit(await running.url("bank"))
        reader, writer = await asyncio.open_connection(url.hostname, url.port)

        async def request() -> bytes:
            writer.write(b"GET / HTTP/1.0\r\n\r\n")
            return await reader.read()

        with user_warnings() as texts, contextlib.closing(writer):
            assert (await running.call(request)).endswith(b"open")
    (text,) = texts
    assert url.netloc in text


async def test_the_api_clients_of_the_test_warn_in_a_pod(running: Cluster, admin: Any) -> None:
    from kubernetes_asyncio.client import VersionApi

    async def use(request: Callable[[], Awaitable[object]]) -> None:
        await request()

    async with await running.api_client() as official:
        for request in (admin.version, VersionApi(official).get_code):
            await request()  # leaves a connection in the pool
            with user_warnings() as texts:
                await running.call(use, request)
            (text,) = texts
            assert "the test's address of the API server" in text


async def test_the_cluster_object_acts_for_the_test_without_a_warning(running: Cluster) -> None:
    async def store() -> None:
        await running.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}})

    with user_warnings() as texts:
        await running.call(store)
    assert texts == []


async def test_a_fault_that_served_code_injects_draws_no_warning(running: Cluster) -> None:
    async def inject() -> None:
        async with running.hang("bank"):
            pass

    async with running.serve(create_bank, name="bank", port=80):
        with user_warnings() as texts:
            await running.call(inject)
    assert not texts


def test_a_sync_cluster_acts_for_the_test_in_the_thread_of_a_pod(running: Cluster) -> None:
    def read_host_name() -> str:
        async def read() -> str:
            return socket.gethostname()

        with cluster.hang("bank"):
            return cluster._do(read())

    with (
        user_warnings() as texts,
        podwire.SyncCluster(cluster=running) as cluster,
        cluster.serve(create_bank, name="bank", port=80),
    ):
        assert cluster.call(asyncio.to_thread, read_host_name) == socket.gethostname()
    assert not texts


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

    with user_warnings() as texts:
        async with running.serve(operator, name="operator"):
            await running.until(lambda: errors, timeout=60)
            assert (await kr8s.asyncio.objects.Pod.get("operator")).api is admin
    assert "system:serviceaccount:default:default" in errors[0]
    assert texts == []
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

    with user_warnings() as texts:
        run(check)
    assert (len(set(map(id, clients))), texts) == (3, [])
    assert clients[0].auth.token != clients[1].auth.token


def test_a_kr8s_client_with_arguments_is_the_default_of_its_pod_or_warns(run: Run) -> None:
    import kr8s.asyncio

    clients: list[Any] = []

    async def operator() -> Any:
        clients.append(await kr8s.asyncio.api(namespace="shop"))
        return await kr8s.asyncio.api()

    async def check(cluster: Cluster) -> None:
        with user_warnings() as texts:
            assert await cluster.call(operator) is clients[0]
        assert texts == []
        with user_warnings() as texts:
            await cluster.call(operator)
        (text,) = texts
        assert "shares a kr8s client" in text
        assert "run()" in text

    run(check)


async def test_replicas_get_separate_synchronous_kr8s_clients(running: Cluster) -> None:
    import kr8s

    clients: list[Any] = []
    versions: list[object] = []

    def operator() -> None:
        clients.append(kr8s.api())
        versions.extend([kr8s.version() for _ in range(5)])
        time.sleep(3600)

    with user_warnings() as texts:
        # The second block needs the background thread that a pod of the first one has started.
        for count in (10, 20):
            async with running.serve(operator, name=f"sync-{count}", replicas=2):
                await running.until(lambda count=count: len(versions) == count, timeout=60)
    assert (len(set(map(id, clients))), texts) == (4, [])
    clients.clear()
    gc.collect()  # reports connections that are still open


async def test_a_hang_that_stops_the_thread_of_kr8s_warns(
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

    with user_warnings() as texts:
        async with running.serve(operator, name="busy"):
            try:
                await running.until(has_begun.is_set, timeout=60)
                async with running.hang("busy"):
                    await running.until(lambda: "is frozen" in caplog.text, timeout=60)
            finally:
                may_end.set()
    assert any("is frozen in a call of kr8s" in text and "run()" in text for text in texts)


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


def test_kr8s_is_imported_by_a_pod_and_its_synchronous_api_warns_in_virtual_time() -> None:
    command = [sys.executable, "-c", LATE_IMPORT]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert result.returncode == 0, result.stderr
    assert "default/operator uses kr8s's synchronous API" in result.stderr
    assert "shares a kr8s client" not in result.stderr
