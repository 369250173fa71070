"""Served code opens its connections and looks up names in its pod, in both time modes."""

from __future__ import annotations

import _socket
import asyncio
import contextlib
import http.client
import importlib
import multiprocessing
import multiprocessing.pool
import select
import selectors
import socket
import ssl
import sys
import time
import types
import urllib.request
from socket import gethostbyname
from typing import TYPE_CHECKING, Any

import aiohttp
import anyio
import httpx
import pytest
import requests
from aiohttp import web

import podwire
from podwire import Cluster
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator
    from pathlib import Path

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
async def pod(
    cluster: Cluster, name: str, may_fail: Any = ()
) -> AsyncGenerator[tuple[Inside, str]]:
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
    async with cluster.serve(app, name=name, port=80, may_fail=may_fail):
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


def test_servers_and_plain_sockets_are_in_the_pod(run: Callable[[Check], None]) -> None:
    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(await reader.readexactly(300_000))
        writer.close()

    class Mirror(asyncio.DatagramProtocol):
        def connection_made(self, transport: Any) -> None:
            self.transport = transport

        def datagram_received(self, data: bytes, addr: Any) -> None:
            self.transport.sendto(addr[0].encode(), addr)

    async def listen() -> None:
        await asyncio.start_server(echo, port=7)
        await asyncio.get_running_loop().create_datagram_endpoint(Mirror, ("0.0.0.0", 7))

    async def use(address: str) -> tuple[bytes, str]:
        loop = asyncio.get_running_loop()
        with socket.socket() as sock:
            sock.setblocking(False)
            await loop.sock_connect(sock, (address, 7))
            assert sock.getpeername() == (address, 7)
            await loop.sock_sendall(sock, bytes(300_000))
            received = b""
            while data := await loop.sock_recv(sock, 65536):
                received += data
        async with await anyio.create_connected_udp_socket(address, 7) as udp:
            await udp.send(b"?")
            return received, (await udp.receive()).decode()

    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a") as (in_a, a), pod(cluster, "b") as (in_b, b):
            await in_a(listen)
            assert await in_b(lambda: use(a)) == (bytes(300_000), b)

    run(check)


def test_a_shared_client_never_crosses_pods(run: Callable[[Check], None]) -> None:
    async def check(cluster: Cluster) -> None:
        async with (
            aiohttp.ClientSession() as session,
            httpx.AsyncClient() as client,
            pod(cluster, "a", UsageError) as (in_a, a),
            pod(cluster, "b", UsageError) as (in_b, b),
        ):
            for inside, address in [(in_a, a), (in_b, b), (in_a, a)]:
                assert await inside(lambda: fetch(session, f"http://{b}/")) == address
                assert (await inside(lambda: client.get(f"http://{b}/"))).text == address
            _, writer = await in_a(lambda: asyncio.open_connection("b", 80))

            async def write() -> None:
                writer.write(b"GET")

            with pytest.raises(UsageError, match=r"default/b cannot send .* pod default/a opened"):
                await in_b(write)

    run(check)


def test_what_would_reach_the_host_is_rejected(run: Callable[[Check], None]) -> None:
    async def attempts(listener: socket.socket, pooled: socket.socket) -> None:
        address = listener.getsockname()
        with socket.socket(type=socket.SOCK_DGRAM) as udp, socket.socket() as tcp:
            calls: list[Callable[[], object]] = [
                lambda: socket.create_connection(address),
                lambda: socket.getaddrinfo("a.invalid", 80),
                lambda: gethostbyname("a.invalid"),
                lambda: udp.sendto(b"?", address),
                lambda: (udp.bind(("127.0.0.1", 0)), udp.recvfrom(1)),
                lambda: udp.sendto(b"?", address),
                lambda: (udp.connect(address), udp.send(b"?")),
                lambda: _socket.socket.bind(tcp, ("127.0.0.1", 0)),
                listener.listen,
                listener.accept,
                lambda: pooled.sendall(b"?"),
            ]
            for call in calls:
                with pytest.raises(UsageError, match=r"run\(\)"), contextlib.suppress(OSError):
                    call()

    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a", UsageError) as (inside, _):
            with (
                socket.create_server(("127.0.0.1", 0)) as listener,
                socket.create_connection(listener.getsockname()) as pooled,
            ):
                await inside(lambda: attempts(listener, pooled))

    run(check)


def read(url: str) -> str:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(url, timeout=30) as response:
        return str(response.read().decode())


def test_threads_use_the_pod_and_its_faults(run: Callable[[Check], None]) -> None:
    def blocking() -> str:
        with socket.create_connection(("a", 80)) as sock:
            assert sock.getpeername() == (socket.gethostbyname("a"), 80)
            sock.settimeout(0.05)
            with pytest.raises(TimeoutError):
                sock.recv(1)
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("localhost", 81))
        with pytest.raises(socket.gaierror):
            socket.getaddrinfo("missing.invalid", 80)
        return read("http://a/")

    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a") as (_, a), pod(cluster, "b") as (inside, address):
            assert await inside(lambda: asyncio.to_thread(blocking)) == address
            async with cluster.cut("a", "b"):
                with pytest.raises(TimeoutError):
                    await inside(lambda: asyncio.wait_for(asyncio.open_connection(a, 80), 0.2))
                with pytest.raises(TimeoutError):
                    await inside(lambda: asyncio.to_thread(socket.create_connection, (a, 80), 0.2))

    run(check)


def test_threads_wait_for_readiness(run: Callable[[Check], None]) -> None:
    async def slow(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while await reader.read(1):
            await asyncio.sleep(0.1)
            writer.write(b"!")
        writer.close()

    def wait() -> None:
        kinds = selectors.SelectSelector, selectors.PollSelector, selectors.DefaultSelector
        with socket.create_connection(("slow", 7)) as sock:
            for kind in kinds:
                with kind() as selector:
                    selector.register(sock, selectors.EVENT_READ)
                    began = time.monotonic()
                    assert not selector.select(0.05)
                    assert time.monotonic() - began > 0.049
                    for timeout in (30, None):
                        sock.sendall(b"?")
                        assert selector.select(timeout)
                        assert select.select([sock], [sock], [], 0) == ([sock], [sock], [])
                        assert sock.recv(1) == b"!"
                    assert time.monotonic() - began < 30

    async def check(cluster: Cluster) -> None:
        async with cluster.serve(slow, name="slow", port=7), pod(cluster, "a") as (inside, _):
            await inside(lambda: asyncio.to_thread(wait))
            await inside(lambda: asyncio.to_thread(asyncio.run, asyncio.sleep(0.1)))

    run(check)


async def test_url_serves_blocking_clients(running: Cluster) -> None:
    async with pod(running, "a"):
        # The API server's Service does not need this event loop.
        port = int((await running.url("kubernetes")).rpartition(":")[2])
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        with context.wrap_socket(socket.create_connection(("127.0.0.1", port), 30)) as sock:
            assert sock.version()
        url = await running.url("a")
        with pytest.raises(http.client.BadStatusLine, match=r"asyncio\.to_thread"):
            read(url)
        assert await asyncio.to_thread(read, url)


def in_virtual_time(check: Check, **options: Any) -> None:
    async def main() -> None:
        async with Cluster(nodes=1, time="virtual", **options) as cluster:
            await check(cluster)

    podwire.run(main, time="virtual", seed=1)


@pytest.mark.parametrize("kind", ["aiohttp", "asgi"])
def test_a_handler_outlives_its_client(kind: str, caplog: pytest.LogCaptureFixture) -> None:
    events = []

    async def pay(_: web.Request) -> web.Response:
        await asyncio.sleep(1)
        events.append("paid")
        return web.Response()

    async def asgi(scope: Any, receive: Any, send: Any) -> None:
        assert scope["type"] == "http"
        await receive()
        assert await receive() == {"type": "http.disconnect"}
        await asyncio.sleep(1)
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body", "body": b"paid"})
        events.append("paid")

    async def check(cluster: Cluster) -> None:
        app = web.Application()
        app.router.add_get("/", pay)
        async with (
            cluster.serve(asgi if kind == "asgi" else app, name="a", port=80),
            cluster.session(timeout=aiohttp.ClientTimeout(0.4)) as session,
        ):
            with pytest.raises(TimeoutError):
                await session.get("http://a/")
            await asyncio.sleep(2)
            assert events == ["paid"]

    in_virtual_time(check)
    assert not [each for each in caplog.records if each.exc_info]


def test_background_work_and_resets_do_not_affect_the_next_request() -> None:
    async def asgi(scope: Any, _: Any, send: Any) -> None:
        assert scope["type"] == "http"
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body", "body": b"%d" % scope["client"][1]})
        await asyncio.sleep(30)

    async def check(cluster: Cluster) -> None:
        async with (
            cluster.serve(asgi, name="a", port=80),
            cluster.session(pod="client"),
            httpx.AsyncClient(transport=cluster.httpx_transport("client"), timeout=1) as client,
        ):
            port = (await client.get("http://a/")).text
            assert (await client.get("http://a/")).text == port
            await cluster.reset("client", "a")
            await asyncio.sleep(1)
            assert (await client.get("http://a/")).text != port
            with pytest.raises(UsageError, match="crash takes one name"):
                async with cluster.crash("a,client"):
                    pass

    in_virtual_time(check)


def test_shared_blocking_clients_use_the_calling_pod(
    run: Callable[[Check], None],
) -> None:
    session, client = requests.Session(), httpx.Client(trust_env=False)
    session.trust_env = False

    def addresses() -> set[object]:
        assert socket.gethostname() == socket.getfqdn() == podwire.current_pod()
        own = socket.gethostbyname(socket.gethostname())
        return {own, session.get("http://a/").text, client.get("http://a/").text}

    async def check(cluster: Cluster) -> None:
        async with (
            pod(cluster, "a") as (in_a, a),
            pod(cluster, "b") as (in_b, b),
        ):
            with session, client:
                for inside, address in [(in_a, a), (in_b, b), (in_a, a)]:
                    assert await inside(lambda: asyncio.to_thread(addresses)) == {address}

    run(check)


def test_policies_and_captures_apply_to_outgoing_connections() -> None:
    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a") as (_, a), pod(cluster, "b") as (inside, b):
            async with cluster.capture("b") as packets:
                assert await inside(lambda: asyncio.to_thread(read, f"http://{a}/")) == b
            assert any(each.outbound and b"GET / HTTP" in each.data for each in packets)
            await cluster.apply(
                {
                    "apiVersion": "networking.k8s.io/v1",
                    "kind": "NetworkPolicy",
                    "metadata": {"name": "no-egress"},
                    "spec": {
                        "podSelector": {"matchLabels": {"app": "b"}},
                        "policyTypes": ["Egress"],
                    },
                }
            )
            await asyncio.sleep(5)
            with pytest.raises(TimeoutError):
                await inside(lambda: asyncio.wait_for(asyncio.open_connection(a, 80), 3))
            with pytest.raises(TimeoutError):
                await inside(lambda: asyncio.to_thread(socket.create_connection, (a, 80), 3))

    in_virtual_time(check, network="calico")


def test_a_native_client_is_rejected_if_imported_late(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "psycopg2.py").write_text(
        "def _connect(): return 'host'\nconnect = lambda: _connect()"
    )
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setitem(sys.modules, "psycopg2", None)  # so that the stand-in is removed afterwards
    del sys.modules["psycopg2"]

    async def connect() -> Any:
        return importlib.import_module("psycopg2").connect()

    async def check(cluster: Cluster) -> None:
        finders = [*sys.meta_path]
        async with pod(cluster, "a", UsageError) as (inside, _):
            with pytest.raises(UsageError, match="psycopg2, whose C code"):
                await inside(connect)
            assert await connect() == "host"
        assert sys.meta_path == finders

    in_virtual_time(check)


def test_a_reverse_lookup_with_aiodns_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    methods = ("getaddrinfo", "gethostbyname", "gethostbyaddr", "query", "query_dns", "getnameinfo")
    resolver: Any = type("DNSResolver", (), dict.fromkeys(methods, lambda *_: asyncio.sleep(0)))
    monkeypatch.setitem(sys.modules, "aiodns", types.SimpleNamespace(DNSResolver=resolver))

    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a", UsageError) as (inside, address):
            with pytest.raises(UsageError, match="aiodns, whose C code"):
                await inside(lambda: resolver().getnameinfo((address, 80)))

    in_virtual_time(check)


async def test_a_thread_pool_of_the_test_works_for_the_calling_pod(running: Cluster) -> None:
    with multiprocessing.pool.ThreadPool(1) as pool:
        async with pod(running, "a") as (inside, _):
            assert await inside(lambda: asyncio.to_thread(pool.apply, podwire.current_pod)) == "a"
            assert pool.apply(podwire.current_pod) is None


def test_asgi_bodies_failures_and_websocket_disconnects() -> None:
    events = []

    async def asgi(scope: Any, receive: Any, send: Any) -> None:
        assert scope["type"] != "lifespan"
        body, message = b"", await receive()
        if scope["type"] == "websocket":
            await send({"type": "websocket.accept"})
            await send({"type": "websocket.send", "text": "hello"})
            events.append((await receive())["type"])
            return
        if scope["path"] == "/fail":
            raise TimeoutError("no database")
        while message["more_body"]:
            body, message = body + message["body"], await receive()
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body", "body": body + message["body"]})

    async def check(cluster: Cluster) -> None:
        async with cluster.serve(asgi, name="a", port=80), cluster.session() as session:
            assert await (await session.post("http://a/", data=bytes(200_000))).read() == bytes(
                200_000
            )
            assert (await session.get("http://a/fail")).status == 500
            async with session.ws_connect("http://a/") as websocket:
                assert await websocket.receive_str() == "hello"
                await cluster.reset("a")
                await asyncio.sleep(1)
                assert events == ["websocket.disconnect"]
            assert "TimeoutError: no database" in await cluster.logs("a")

    in_virtual_time(check)
