"""Served code binds and connects plain sockets in its pod, as unchanged libraries do."""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import errno
import http.server
import select
import socket
import ssl
import sys
import threading
import time
import urllib.request
from typing import TYPE_CHECKING, Any

import anyio
import hypercorn.asyncio
import pytest
import tornado.httpclient
import tornado.web
from aiohttp import web
from anyio.abc import SocketAttribute

import podwire
from podwire import Cluster
from podwire.cluster.state.authority import Authority
from podwire.emulator.base.errors import PodwireError, UsageError
from tests.e2e.testing.test_served_network import in_virtual_time, pod, run, running

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable
    from pathlib import Path

    from tests.e2e.testing.test_served_network import Check

__all__ = ["run", "running"]
pytestmark = pytest.mark.e2e

PORT = 8000
# More than the buffers between a program and its connection hold.
PADDING = b" " * 600_000


def reply(client: str) -> bytes:
    return f"{podwire.current_pod()} {client}".encode() + PADDING


@contextlib.asynccontextmanager
async def with_hypercorn() -> AsyncGenerator[None]:
    async def app(scope: Any, receive: Any, send: Any) -> None:
        if scope["type"] == "http":
            await send({"type": "http.response.start", "status": 200})
            await send({"type": "http.response.body", "body": reply(scope["client"][0])})

    config, stop = hypercorn.Config.from_mapping(bind=f"0.0.0.0:{PORT}"), asyncio.Event()
    task = asyncio.create_task(hypercorn.asyncio.serve(app, config, shutdown_trigger=stop.wait))
    while not task.done():
        with contextlib.suppress(ConnectionRefusedError):
            (await asyncio.open_connection("localhost", PORT))[1].close()
            break
        await asyncio.sleep(0.01)
    yield
    stop.set()
    await task


@contextlib.asynccontextmanager
async def with_tornado(**options: Any) -> AsyncGenerator[None]:
    class Handler(tornado.web.RequestHandler):
        def get(self) -> None:
            self.write(reply(str(self.request.remote_ip)))

    server = tornado.web.Application([("/", Handler)]).listen(PORT, **options)
    yield
    server.stop()
    await server.close_all_connections()


@contextlib.asynccontextmanager
async def with_anyio() -> AsyncGenerator[None]:
    async def handle(stream: Any) -> None:
        async with stream:
            await stream.receive()
            client = stream.extra(SocketAttribute.remote_address)[0]
            await stream.send(b"HTTP/1.0 200 OK\r\n\r\n" + reply(client))

    async with await anyio.create_tcp_listener(local_port=PORT) as listener:
        task = asyncio.create_task(listener.serve(handle))
        yield
        task.cancel()
        await asyncio.wait({task})


@contextlib.asynccontextmanager
async def with_http_server() -> AsyncGenerator[None]:
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(reply(self.client_address[0]))

    with http.server.ThreadingHTTPServer(("", PORT), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        yield
        await asyncio.to_thread(server.shutdown)


SERVERS = (with_hypercorn, with_tornado, with_anyio, with_http_server)


async def fetch(url: str, **options: Any) -> list[str]:
    with contextlib.closing(tornado.httpclient.AsyncHTTPClient(force_instance=True)) as client:
        body = (await client.fetch(url, request_timeout=60, **options)).body
    assert len(body.partition(b"  ")[2]) == len(PADDING) - 2
    return body.decode().split()


def test_libraries_listen_in_their_pods(run: Callable[[Check], None]) -> None:
    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a") as (in_a, a), pod(cluster, "b") as (in_b, b):
            for server in SERVERS:
                on_a, on_b = server(), server()
                await in_a(on_a.__aenter__)
                await in_b(on_b.__aenter__)
                assert await in_a(lambda: fetch(f"http://{b}:{PORT}/")) == ["b", a]
                assert await in_b(lambda: fetch(f"http://{a}:{PORT}/")) == ["a", b]
                await in_a(lambda each=on_a: each.__aexit__(None, None, None))
                await in_b(lambda each=on_b: each.__aexit__(None, None, None))
                with pytest.raises(ConnectionRefusedError):
                    await in_a(lambda: fetch(f"http://localhost:{PORT}/"))

    run(check)


def test_main_functions_survive_faults_and_repeat() -> None:
    def main_of(server: Any) -> Any:
        async def main() -> None:
            async with server():
                await asyncio.Event().wait()

        return main

    async def ask(url: str) -> object:
        try:
            return time.monotonic(), (await fetch(url))[0], time.monotonic()
        except OSError as error:
            return error.errno

    async def check(cluster: Cluster) -> None:
        async with (
            cluster.serve(main_of(with_tornado), name="a", port=PORT),
            cluster.serve(main_of(with_http_server), name="b", port=PORT),
            pod(cluster, "client") as (inside, _),
        ):
            urls = [f"http://{name}:{PORT}/" for name in "ab"]
            async with cluster.hang("a"), cluster.hang("b"):
                asking = asyncio.create_task(inside(lambda: asyncio.gather(*map(ask, urls))))
                await asyncio.sleep(2)
                assert not asking.done()
            answers = [*await asking]
            async with cluster.crash("a"), cluster.crash("b"):
                answers += await inside(lambda: asyncio.gather(*map(ask, urls)))
            await asyncio.sleep(5)
            runs.append([*answers, *await inside(lambda: asyncio.gather(*map(ask, urls)))])

    runs: list[list[Any]] = []
    in_virtual_time(check)
    in_virtual_time(check)
    assert runs[0] == runs[1]
    names = [each if isinstance(each, int) else each[1] for each in runs[0]]
    assert names == ["a", "b", errno.ECONNREFUSED, errno.ECONNREFUSED, "a", "b"]


def test_tls_runs_over_plain_sockets(run: Callable[[Check], None], tmp_path: Path) -> None:
    pair = Authority(tmp_path, datetime.datetime.now(datetime.UTC)).issue("a", "a", names=["a"])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.cert, pair.key)
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.check_hostname, client.verify_mode = False, ssl.CERT_NONE

    def blocking() -> bytes:
        direct = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=client)
        with urllib.request.build_opener(*direct).open(f"https://localhost:{PORT}/") as response:
            return bytes(response.read())

    async def exchange() -> None:
        async with with_tornado(ssl_options=context):
            url = f"https://localhost:{PORT}/"
            assert await fetch(url, ssl_options=client) == ["a", "127.0.0.1"]
            assert await asyncio.to_thread(blocking) == reply("127.0.0.1")

    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a") as (inside, _):
            await inside(exchange)

    run(check)


def bind_error(address: tuple[str, int], kind: int = socket.SOCK_STREAM) -> str:
    with socket.socket(type=kind) as sock:
        try:
            sock.bind(address)
        except OSError as error:
            return errno.errorcode[error.errno or 0]
    return ""


def test_ports_belong_to_the_pod(run: Callable[[Check], None]) -> None:
    class Echo(asyncio.DatagramProtocol):
        def connection_made(self, transport: Any) -> None:
            self.transport = transport

        def datagram_received(self, data: bytes, addr: Any) -> None:
            self.transport.sendto(data, addr)

    async def bind(own: str, of_the_host: int) -> None:
        loop = asyncio.get_running_loop()
        assert bind_error((own, 80)) == "EADDRINUSE"  # the port of serve()
        assert bind_error(("192.0.2.1", 0)) == "EADDRNOTAVAIL"
        async with await loop.create_server(asyncio.Protocol, "127.0.0.1", PORT):
            assert [bind_error((each, PORT)) for each in ("", own)] == ["EADDRINUSE", ""]
        with socket.create_server(("127.0.0.1", of_the_host), reuse_port=True) as sock:
            with pytest.raises(OSError, match="address already in use"):
                await loop.create_server(asyncio.Protocol, "0.0.0.0", of_the_host)
            with pytest.raises(UsageError, match="SO_REUSEPORT"):
                socket.create_server(sock.getsockname(), reuse_port=True)
            with pytest.raises(UsageError, match="a blocking socket on the event loop's thread"):
                sock.accept()
            copy = sock.dup()
        with copy:
            assert bind_error(copy.getsockname()) == "EADDRINUSE"
        with pytest.warns(ResourceWarning):
            socket.socket().bind(("", PORT))
        assert bind_error(("", PORT)) == ""

        udp = socket.socket(type=socket.SOCK_DGRAM)
        udp.bind(("", 0))
        transport, _ = await loop.create_datagram_endpoint(Echo, sock=udp)
        address = own, udp.getsockname()[1]
        async with await anyio.create_connected_udp_socket(*address) as peer:
            await peer.send(b"?")
            assert await peer.receive() == b"?"
        assert bind_error(address, socket.SOCK_DGRAM) == "EADDRINUSE"
        transport.close()
        assert udp.fileno() == -1

    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a", may_fail=UsageError) as (inside, address):
            with socket.create_server(("127.0.0.1", 0)) as taken:
                await inside(lambda: bind(address, taken.getsockname()[1]))

    run(check)


def test_a_crash_closes_listeners_as_on_linux(run: Callable[[Check], None]) -> None:
    sockets: list[socket.socket] = []

    def accept_one(listener: socket.socket) -> None:
        sockets.append(listener.accept()[0])
        sockets[-1].sendall(b"!")
        select.select([listener], [], [])
        sockets[-1].sendall(b"!")

    async def listen() -> None:
        sockets.append(socket.create_server(("", PORT)))
        threading.Thread(target=accept_one, args=sockets[:]).start()
        with pytest.raises(ConnectionRefusedError):  # by now, the first call has taken effect
            await asyncio.open_connection("localhost", PORT + 1)

    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a") as (inside, address), pod(cluster, "b"):
            await inside(listen)
            accepted, first = await cluster.network("b").open_connection(address, PORT)
            assert await accepted.readexactly(1) == b"!"
            waiting, second = await cluster.network("b").open_connection(address, PORT)
            assert await accepted.readexactly(1) == b"!"
            async with cluster.crash("a"):
                assert await accepted.read() == b""
                with pytest.raises(ConnectionResetError):
                    await waiting.read()
                with pytest.raises(ConnectionRefusedError):
                    await cluster.network("b").open_connection(address, PORT)
            first.close()
            second.close()

    run(check)
    assert [each.fileno() for each in sockets] == [-1, -1]


@pytest.mark.parametrize("run", ["real"], indirect=True)
@pytest.mark.parametrize("death", ["crash", "exit"])
def test_a_death_during_a_blocked_write_ends_with_fin(
    run: Callable[[Check], None], death: str
) -> None:
    writers: list[asyncio.StreamWriter] = []

    async def flood(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writers.append(writer)
        writer.write(PADDING * 10)
        await reader.readexactly(1)
        sys.exit()

    async def check(cluster: Cluster) -> None:
        async with contextlib.AsyncExitStack() as stack:
            await stack.enter_async_context(cluster.serve(flood, name="a", port=PORT))
            await stack.enter_async_context(pod(cluster, "b"))
            reader, writer = await cluster.network("b").open_connection("a", PORT)
            stack.callback(writer.close)
            await reader.readexactly(1)
            assert writers[0].transport.get_write_buffer_size()
            if death == "crash":
                await stack.enter_async_context(cluster.crash("pod/a"))
            else:
                writer.write(b"!")
            assert len(await reader.read()) > len(PADDING)

    run(check)


def test_what_was_sent_precedes_the_reset_of_a_close(run: Callable[[Check], None]) -> None:
    def reject(listener: socket.socket) -> None:
        with listener.accept()[0] as connection:
            connection.recv(1)
            connection.sendall(b"too long")

    def request() -> None:
        with socket.create_server(("", PORT)) as listener:
            threading.Thread(target=reject, args=(listener,)).start()
            with socket.create_connection(("localhost", PORT)) as sock:
                sock.sendall(b"request")
                assert sock.recv(100) == b"too long"
                with pytest.raises(ConnectionResetError):
                    sock.recv(100)

    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a") as (inside, _):
            await inside(lambda: asyncio.to_thread(request))

    run(check)


def test_a_second_event_loop_listens_and_connects(run: Callable[[Check], None]) -> None:
    async def exchange() -> list[str]:
        async with with_anyio():
            return await fetch(f"http://localhost:{PORT}/")

    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a") as (inside, _):
            result = await inside(lambda: asyncio.to_thread(asyncio.run, exchange()))
            assert result == ["a", "127.0.0.1"]

    run(check)


def test_a_connection_stays_in_progress_during_a_partition() -> None:
    def connect(address: str) -> None:
        with socket.socket() as sock:
            sock.setblocking(False)
            assert sock.connect_ex((address, 80)) == errno.EINPROGRESS
            assert select.select([sock], [sock], [], 10) == ([], [], [])
            assert sock.connect_ex((address, 80)) == errno.EALREADY
            assert select.select([], [sock], [], 300)[1]
            assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == errno.ETIMEDOUT
            sock.setblocking(True)
            sock.connect(("localhost", 80))
            assert sock.getpeername() == ("127.0.0.1", 80)

    async def check(cluster: Cluster) -> None:
        async with (
            pod(cluster, "a") as (inside, _),
            pod(cluster, "b") as (_, b),
            cluster.cut("a", "b"),
        ):
            await inside(lambda: asyncio.to_thread(connect, b))

    in_virtual_time(check)


def test_a_port_of_another_program_fails_accept() -> None:
    async def accept() -> None:
        with socket.create_server(("", PORT)) as sock:
            sock.setblocking(False)
            await asyncio.get_running_loop().sock_accept(sock)

    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a") as (inside, _):
            await cluster.network("a").create_server(asyncio.Protocol, "0.0.0.0", PORT)
            with pytest.raises(PodwireError, match=r"cannot listen on 0\.0\.0\.0:8000 .* in use"):
                await inside(accept)

    in_virtual_time(check)


def test_ipv6_sockets_accept_ipv4_unless_they_opt_out() -> None:
    def peers(hosts: list[str], *, is_dual: bool) -> list[Any]:
        found = []
        with socket.create_server(
            ("::", 0), family=socket.AF_INET6, dualstack_ipv6=is_dual
        ) as sock:
            for host in hosts:
                with (
                    contextlib.suppress(ConnectionRefusedError),
                    socket.create_connection((host, sock.getsockname()[1])) as client,
                ):
                    accepted, address = sock.accept()
                    accepted.close()
                    assert address[1:] == (client.getsockname()[1], 0, 0)
                    found.append(address[0])
        return found

    async def check(cluster: Cluster) -> None:
        async with pod(cluster, "a") as (inside, _), pod(cluster, "b") as (in_b, _):
            v4, v6 = (each["ip"] for each in (await cluster.get("pod/a"))["status"]["podIPs"])
            dual = await inside(lambda: asyncio.to_thread(peers, [v4, v6], is_dual=True))
            assert dual == [f"::ffff:{v4}", v6]
            assert await inside(lambda: asyncio.to_thread(peers, [v4, v6], is_dual=False)) == [v6]
            server = with_tornado()  # one socket for each family
            await inside(server.__aenter__)
            assert ":" in (await in_b(lambda: fetch(f"http://[{v6}]:{PORT}/")))[1]
            await inside(lambda: server.__aexit__(None, None, None))

    in_virtual_time(check, ip_family="dual")


@pytest.mark.filterwarnings("ignore:Sending a large body")
def test_unsent_data_does_not_keep_a_block_from_ending(run: Callable[[Check], None]) -> None:
    async def check(cluster: Cluster) -> None:
        requests: asyncio.Queue[bytes] = asyncio.Queue()

        async def unresponsive(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            requests.put_nowait(await reader.readexactly(1000))
            await asyncio.Future()

        async def lifespan(_: web.Application) -> AsyncGenerator[None]:
            _, writer = await asyncio.open_connection("unresponsive", 80)
            writer.write(bytes(16_000_000))
            yield
            assert writer.transport.get_write_buffer_size()
            writer.close()
            await writer.wait_closed()

        app = web.Application()
        app.cleanup_ctx.append(lifespan)
        async with asyncio.timeout(60), contextlib.AsyncExitStack() as outer:
            await outer.enter_async_context(
                cluster.serve(unresponsive, name="unresponsive", port=80)
            )
            async with (
                cluster.serve(app, name="app", port=80),
                cluster.session(pod="app") as session,
            ):
                upload = asyncio.ensure_future(
                    session.post("http://unresponsive", data="x" * 16_000_000)
                )
                for _ in range(2):
                    await requests.get()
                await outer.enter_async_context(cluster.cut("app", "unresponsive", may_miss=True))
            upload.cancel()
            await asyncio.gather(upload, return_exceptions=True)

    run(check)
