"""Connections from the API server to Services of the cluster.

The API server has no address in the emulated network, so it tunnels through the kubelet of the
endpoint's node (agents/kubelet/api/tunnel.py).
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final, TypeVar
from urllib.parse import urlsplit

from podwire.agents.apiserver.proxy.httpproxy import service_endpoint
from podwire.emulator.base.http_head import split_message
from podwire.emulator.kube.apimachinery.kinds.apiregistration.apiservice import HTTPS_PORT
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.net.aio.asyncio_network import start_tls

if TYPE_CHECKING:
    import ssl as ssl_module
    from collections.abc import Callable

    from podwire.agents.apiserver.proxy.nodeproxy import NodeProxy
    from podwire.emulator.net.aio.relay import Stream

P = TypeVar("P", bound=asyncio.BaseProtocol)

DOMAIN: Final = "svc"
# Of the answer of a kubelet that cannot connect, which has a sentence.
MAX_REASON_BYTES: Final = 4096


def host_of(namespace: str, name: str) -> str:
    """The name of a Service, which its certificate has to be for."""
    return f"{name}.{namespace}.{DOMAIN}"


class ServiceNetwork:
    """Connects to hosts ``NAME.NAMESPACE.svc``; a network for ``StackConnector``."""

    def __init__(self, nodes: NodeProxy) -> None:
        self._nodes = nodes

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    async def create_connection(
        self,
        factory: Callable[[], P],
        host: str,
        port: int,
        *,
        ssl: ssl_module.SSLContext | None = None,
        server_hostname: str | None = None,
    ) -> tuple[asyncio.Transport, P]:
        """As asyncio's; ConnectionError with the reason if no endpoint is reachable."""
        name, namespace, _ = host.split(".")
        service = self._nodes.peek("services", namespace, name)
        if service is None:
            raise ConnectionError(f'service "{name}" not found')
        if outside := dig(service, "spec", "externalName"):
            # A program of this machine or another one.
            return await self.loop.create_connection(
                factory, str(outside), port, ssl=ssl, server_hostname=host
            )
        try:
            kubelet, ip, number = service_endpoint(self._nodes, service, namespace, name, str(port))
        except StatusError as error:
            raise ConnectionError(str(error)) from None
        assert ssl is not None, "extension servers speak TLS"
        transport = await self._tunnel(kubelet, f"/tunnel/{ip}/{number}")
        return await start_tls(transport, factory(), ssl, server_hostname or host)

    async def open_connection(self, host: str, port: int, ssl: ssl_module.SSLContext) -> Stream:
        """As asyncio's, for what is no HTTP."""
        reader = asyncio.StreamReader()
        transport, protocol = await self.create_connection(
            lambda: asyncio.StreamReaderProtocol(reader), host, port, ssl=ssl
        )
        return reader, asyncio.StreamWriter(transport, protocol, reader, self.loop)

    async def _tunnel(self, kubelet: str, path: str) -> asyncio.Transport:
        """Have a kubelet connect, and give the connection to it, which carries the bytes."""
        parts = urlsplit(kubelet)
        transport, response = await self.loop.create_connection(
            _ResponseReader, parts.hostname or "", parts.port or HTTPS_PORT, ssl=self._nodes.tls
        )
        try:
            transport.write(
                f"GET {path} HTTP/1.1\r\nHost: {parts.netloc}\r\nConnection: Upgrade\r\n"
                f"Upgrade: tcp\r\nAuthorization: {self._nodes.authorization}\r\n\r\n".encode()
            )
            await response.complete
        except BaseException:
            transport.abort()
            raise
        return transport


class _ResponseReader(asyncio.Protocol):
    """Waits until a kubelet says that the tunnel is open."""

    def __init__(self) -> None:
        self.complete: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._received = b""

    def data_received(self, data: bytes) -> None:
        self._received += data
        head, body = split_message(self._received)
        if body is None or self.complete.done():
            return
        if head.status == 101:
            self.complete.set_result(None)
        elif body:
            reason = body[:MAX_REASON_BYTES].decode("utf-8", "replace")
            self.complete.set_exception(ConnectionError(reason))

    def connection_lost(self, exc: Exception | None) -> None:
        if not self.complete.done():
            text = f"the node's kubelet has closed the connection: {exc or 'EOF'}"
            self.complete.set_exception(ConnectionError(text))
