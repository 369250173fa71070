"""Connections from the API server to Services of the cluster.

The API server is a process of the host, so it tunnels through a kubelet
(agents/kubelet/api/tunnel.py).
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.agents.apiserver.proxy.routes import kubelet_address, service_endpoint
from podwire.agents.apiserver.proxy.tunnel import open_tunnel
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.apimachinery.status import StatusError
from podwire.emulator.net.aio.asyncio_network import start_tls

if TYPE_CHECKING:
    import ssl as ssl_module
    from collections.abc import Callable

    from podwire.agents.apiserver.proxy.nodeproxy import NodeProxy
    from podwire.emulator.net.aio.relay import Stream


DOMAIN: Final = "svc"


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

    async def create_connection[P: asyncio.BaseProtocol](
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
            endpoint = service_endpoint(self._nodes, service, str(port))
            kubelet = kubelet_address(self._nodes, endpoint.node)
        except StatusError as error:
            raise ConnectionError(str(error)) from None
        assert ssl is not None, "extension servers speak TLS"
        transport = await open_tunnel(kubelet, endpoint, self._nodes.tls, self._nodes.authorization)
        return await start_tls(transport, factory(), ssl, server_hostname or host)

    async def open_connection(self, host: str, port: int, ssl: ssl_module.SSLContext) -> Stream:
        """As asyncio's, for what is no HTTP."""
        reader = asyncio.StreamReader()
        transport, protocol = await self.create_connection(
            lambda: asyncio.StreamReaderProtocol(reader), host, port, ssl=ssl
        )
        return reader, asyncio.StreamWriter(transport, protocol, reader, self.loop)
