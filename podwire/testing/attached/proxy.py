"""The server of an attached test's kubeconfigs: a proxy that records the clients' writes.

The API server cannot distinguish a test's kubectl from the user's.  The proxy has a separate
thread, so that it works while a client blocks the test's event loop.  A connection carries one
request.  Except for writes, it is then relayed as bytes, which covers watches, WebSockets and SPDY.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import contextvars
import datetime
import hmac
import http.client
import os
import socket
import ssl
import threading
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import parse_qsl, urlsplit

from podwire.cluster.state.authority import Authority
from podwire.cluster.state.kubeconfig import render_kubeconfig
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.base.warning_filters import cluster_filters
from podwire.emulator.kube.client.rest import RestClient
from podwire.testing.attached.recorder import failure
from podwire.testing.attached.requests import with_field_manager, write_of
from podwire.testing.serving.network.entrances import ENTRANCES, api_entrance

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from pathlib import Path

    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.kube.client.rest import RawResponse
    from podwire.testing.attached.recorder import ChildRecorder, Recorder

HOST: Final = "127.0.0.1"
# More than the API server accepts.
MAX_BODY_BYTES: Final = 16 << 20
MAX_CONNECTIONS: Final = 512
READ_BYTES: Final = 64 << 10
# The headers about a message's framing and encoding, which differ on the two sides of the proxy.
_FRAMING: Final = frozenset(
    ("connection", "content-length", "transfer-encoding", "content-encoding", "expect", "host")
)


class _Request(NamedTuple):
    """A request without its body; the names of the headers are in lower case."""

    method: str
    target: str
    headers: list[tuple[str, str]]

    def header(self, name: str) -> str:
        return dict(self.headers).get(name, "")

    def without(self, *names: str) -> _Request:
        return self._replace(headers=[each for each in self.headers if each[0] not in names])


class Proxy:
    """Listens on a free loopback port until it is closed; its files are in ``directory``."""

    def __init__(
        self,
        cluster: str,
        config: KubeConfig,
        directory: Path,
        create_recorder: Callable[[RestClient], Recorder | ChildRecorder],
    ) -> None:
        self._cluster, self._config, self._create_recorder = cluster, config, create_recorder
        self._token = os.urandom(16).hex()
        self._authority = Authority(directory, datetime.datetime.now(datetime.UTC))
        pair = self._authority.issue("proxy", "podwire-attached", names=[HOST])
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._tls.load_cert_chain(pair.cert, pair.key)
        listener = socket.create_server((HOST, 0))
        self.port: int = listener.getsockname()[1]
        self.kubeconfig = directory / "kubeconfig"
        replace_file(self.kubeconfig, self.kubeconfig_text(self.port).encode())
        ENTRANCES.append(api_entrance(HOST, self.port))
        self._connections: set[asyncio.Task[None]] = set()
        self._closed: concurrent.futures.Future[None] = concurrent.futures.Future()
        self._thread = threading.Thread(
            target=contextvars.Context().run,
            args=(asyncio.run, self._serve(listener)),
            name="podwire-api-proxy",
            daemon=True,
        )
        self._thread.start()

    def kubeconfig_text(self, port: int) -> str:
        """Return a kubeconfig for clients that reach the proxy at this loopback port."""
        server, ca = f"https://{HOST}:{port}", self._authority.ca.cert
        return render_kubeconfig(cluster=self._cluster, server=server, ca=ca, token=self._token)

    def close(self) -> None:
        """Close the port and its connections."""
        ENTRANCES.remove(api_entrance(HOST, self.port))
        self._closed.set_result(None)
        self._thread.join()

    async def _serve(self, listener: socket.socket) -> None:
        async with RestClient(self._config) as client:
            self._recorder = self._create_recorder(client)
            server = await asyncio.start_server(self._accept, sock=listener, ssl=self._tls)
            await asyncio.wrap_future(self._closed)
            server.close()
            for task in self._connections:
                task.cancel()
            await asyncio.gather(*self._connections, return_exceptions=True)

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if len(self._connections) >= MAX_CONNECTIONS:
            writer.transport.abort()
            return
        with cluster_filters():
            task = asyncio.create_task(self._handle(reader, writer), name="api-proxy")
        self._connections.add(task)
        task.add_done_callback(self._connections.discard)

    async def _handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        transport = writer.transport
        # The client sees a closed connection, as it would without the proxy.
        with contextlib.suppress(OSError, EOFError):
            try:
                try:
                    await self._forward(await _read_head(reader), reader, writer)
                except (ValueError, asyncio.LimitOverrunError) as error:
                    _respond(writer, failure(400, "BadRequest", f"invalid request: {error}"))
                except PodwireError as error:
                    _respond(writer, failure(503, "ServiceUnavailable", str(error)))
                if not transport.is_closing():
                    writer.close()
                await writer.wait_closed()
            finally:
                transport.abort()

    async def _forward(
        self, request: _Request, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        given = request.header("authorization")
        # Clients with any other token, such as a service account's, have only its permissions.
        config = replace(self._config, token="", client_cert_pem="", client_key_pem="")
        is_admin = hmac.compare_digest(given.encode(), f"Bearer {self._token}".encode())
        if is_admin:
            config, request = replace(self._config, token=""), request.without("authorization")
            if self._config.token:
                request.headers.append(("authorization", f"Bearer {self._config.token}"))
        url = urlsplit(request.target)
        query = dict(parse_qsl(url.query))
        write = write_of(request.method, url.path, query)
        if write is None or not (is_admin or await _is_authenticated(config, given)):
            await _relay(config, request, reader, writer)
            return

        if request.header("expect"):
            writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        body = await _read_body(request, reader)
        # The recorder reads the response, and all clients accept JSON.
        headers = request.without(*_FRAMING, "accept", "accept-encoding", "user-agent").headers
        agent = request.header("user-agent")
        async with RestClient(config, user_agent=agent, headers=headers) as client:

            async def send(extra: Mapping[str, str]) -> RawResponse:
                params = {**with_field_manager(write, query, agent), **extra}
                return await client.raw(request.method, url.path, params=params, body=body or None)

            _respond(writer, await self._recorder.record(write, query, body, send))


async def _is_authenticated(config: KubeConfig, authorization: str) -> bool:
    """Check a client's own token, before the recorder reads objects as the administrator for it."""
    if not authorization:
        return False
    async with RestClient(config, headers=[("Authorization", authorization)]) as client:
        return (await client.raw("GET", "/api")).status == 200


async def _read_head(reader: asyncio.StreamReader) -> _Request:
    first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1").strip().split("\r\n")
    method, target, _ = first.split(" ")
    fields = (line.partition(":") for line in lines)
    return _Request(method, target, [(name.lower(), value.strip()) for name, _, value in fields])


async def _read_body(request: _Request, reader: asyncio.StreamReader) -> bytes:
    body = bytearray()

    async def take(size: int) -> None:
        if len(body) + size > MAX_BODY_BYTES:
            raise ValueError(f"the body exceeds {MAX_BODY_BYTES} bytes")
        body.extend(await reader.readexactly(size))

    if request.header("transfer-encoding"):
        while size := int((await reader.readline()).partition(b";")[0], 16):
            await take(size)
            await reader.readline()
        await reader.readline()
    else:
        await take(int(request.header("content-length") or 0))
    return bytes(body)


def _head(first: str, headers: list[tuple[str, str]]) -> str:
    return "\r\n".join((first, *(f"{name}: {value}" for name, value in headers), "", ""))


def _respond(writer: asyncio.StreamWriter, response: RawResponse) -> None:
    headers = [each for each in response.headers.items() if each[0].lower() not in _FRAMING]
    headers += [("Content-Length", str(len(response.body))), ("Connection", "close")]
    first = f"HTTP/1.1 {response.status} {http.client.responses.get(response.status, '')}"
    writer.write(_head(first, headers).encode(errors="replace") + response.body)


async def _relay(
    config: KubeConfig,
    request: _Request,
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
) -> None:
    """Send a request to the API server, and copy bytes both ways until one side closes."""
    url = urlsplit(config.server)
    try:
        responses, requests = await asyncio.open_connection(
            url.hostname, url.port, ssl=config.ssl_context()
        )
    except OSError as error:
        raise PodwireError(f"API server {config.server}: {error}") from None
    connection = "Upgrade, close" if request.header("upgrade") else "close"
    headers = [*request.without("connection").headers, ("connection", connection)]
    requests.write(_head(f"{request.method} {request.target} HTTP/1.1", headers).encode("latin-1"))
    copies = [
        asyncio.create_task(_copy(*ends), name="api-proxy.copy")
        for ends in ((reader, requests), (responses, writer))
    ]
    try:
        await asyncio.wait(copies, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in copies:
            task.cancel()
        requests.transport.abort()


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError):
        while data := await reader.read(READ_BYTES):
            writer.write(data)
            await writer.drain()
