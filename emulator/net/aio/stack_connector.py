"""The adapter to aiohttp's client: connections through the emulated network.

It is separate from ``stack_http.py`` so that a client need not import aiohttp's server.
"""

from __future__ import annotations

import contextlib
import socket
import ssl
from asyncio.trsock import TransportSocket
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from aiohttp import ClientConnectorError
from aiohttp.client_exceptions import ClientConnectorCertificateError, ClientConnectorDNSError
from aiohttp.client_exceptions import ClientConnectorSSLError as ConnectorSSLError
from aiohttp.connector import BaseConnector
from aiohttp.helpers import ceil_timeout

from podwire.emulator.base import linux
from podwire.emulator.base.tls.webhooks import trusting
from podwire.emulator.net.aio.keepalive import enable_keepalive
from podwire.emulator.net.aio.socket_options import BRIDGE

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable
    from typing import Protocol

    from aiohttp.client import ClientTimeout
    from aiohttp.client_proto import ResponseHandler
    from aiohttp.client_reqrep import ClientRequest
    from aiohttp.tracing import Trace

    from podwire.emulator.net.aio.keepalive import Probing

    class Dialer(Protocol):
        """Makes connections as asyncio's event loop does."""

        @property
        def loop(self) -> asyncio.AbstractEventLoop: ...

        async def create_connection[P: asyncio.BaseProtocol](
            self,
            factory: Callable[[], P],
            host: str,
            port: int,
            *,
            ssl: ssl.SSLContext | None = None,
            server_hostname: str | None = None,
        ) -> tuple[asyncio.Transport, P]: ...


class StackConnector(BaseConnector):
    """A connector that dials through an emulated network: ``ClientSession(connector=…)``."""

    allowed_protocol_schema_set = frozenset({"", "http", "https", "ws", "wss"})

    def __init__(
        self,
        network: Dialer,
        *,
        ssl: ssl.SSLContext | None = None,
        probing: Probing | None = None,
        **options: Any,
    ) -> None:
        """``options`` are those of aiohttp's BaseConnector (limit, force_close …).

        ``ssl`` is the context for requests that have none.  ``probing`` enables TCP keepalive.
        """
        super().__init__(loop=network.loop, **options)
        self._network = network
        self._ssl = ssl
        self._probing = probing
        self._tls_sockets: WeakKeyDictionary[ResponseHandler, TransportSocket] = WeakKeyDictionary()

    def _close(self, **options: Any) -> Any:
        closing = super()._close(**options)
        # TLS shuts down in a round trip, which aiohttp does not await for released connections.
        # An event loop that ends meanwhile would leak the host's sockets.
        for each in self._tls_sockets.values():
            with contextlib.suppress(OSError):  # already closed
                each.shutdown(socket.SHUT_RD)
        return closing

    def _context(self, req: ClientRequest) -> ssl.SSLContext | None:
        if not req.is_ssl():
            return None
        if isinstance(req.ssl, ssl.SSLContext):
            return req.ssl
        if self._ssl is not None and req.ssl is True:
            return self._ssl
        return trusting(b"", checks=req.ssl is not False)

    async def _create_connection(
        self, req: ClientRequest, traces: list[Trace], timeout: ClientTimeout
    ) -> ResponseHandler:
        host, port = req.url.raw_host, req.url.port
        assert host is not None
        assert port is not None
        try:
            async with ceil_timeout(timeout.sock_connect, ceil_threshold=timeout.ceil_threshold):
                transport, protocol = await self._network.create_connection(
                    self._factory,
                    host,
                    port,
                    ssl=self._context(req),
                    server_hostname=req.server_hostname,
                )
        except ssl.CertificateError as error:
            raise ClientConnectorCertificateError(req.connection_key, error) from error
        except ssl.SSLError as error:
            raise ConnectorSSLError(req.connection_key, error) from error
        except socket.gaierror as error:
            raise ClientConnectorDNSError(req.connection_key, error) from error
        except OSError as error:
            if not linux.errno_of(error) and isinstance(error, TimeoutError):
                raise
            raise ClientConnectorError(req.connection_key, error) from error
        if (bridge := transport.get_extra_info(BRIDGE)) is not None:
            bridge.close_in_background()  # a session must be able to end during a cut
        if self._probing is not None:
            enable_keepalive(transport, self._probing)
        if req.is_ssl() and isinstance(own := transport.get_extra_info("socket"), TransportSocket):
            self._tls_sockets[protocol] = own
        return protocol
