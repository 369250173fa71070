"""The client of a kubelet's tunnel into the emulated network (agents/kubelet/api/tunnel.py)."""

from __future__ import annotations

import asyncio
import ssl
from typing import TYPE_CHECKING, Final, cast

from podwire.emulator.base.http_head import encode_head, split_message
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from podwire.agents.apiserver.proxy.routes import Endpoint

# Of a kubelet's response, which has one sentence if it cannot connect.
MAX_RESPONSE_BYTES: Final = 4096


def kubelet_tls(ca: str) -> ssl.SSLContext:
    """Return the context for connections to kubelets; ``ca`` is the path of the cluster's CA."""
    context = ssl.create_default_context(cafile=ca)
    # A kubelet's certificate names its node, and it is reached at an underlay address.
    context.check_hostname = False
    return context


async def open_tunnel(
    kubelet: tuple[str, int],
    endpoint: Endpoint,
    tls: ssl.SSLContext,
    authorization: str,
    protocol: asyncio.Protocol | None = None,
) -> asyncio.Transport:
    """Have a kubelet connect to an endpoint, and return the transport that carries the bytes.

    ``protocol`` gets all that the endpoint sends; without one, the caller has to speak first.
    Raises OSError, with the kubelet's reason if it could not connect.
    """
    transport, response = await asyncio.get_running_loop().create_connection(
        lambda: _ResponseReader(protocol), *kubelet, ssl=tls
    )
    headers = {
        "Host": join_host_port(*kubelet),
        "Connection": "Upgrade",
        "Upgrade": "tcp",
        "Authorization": authorization,
    }
    try:
        request = f"GET /tunnel/{endpoint.ip}/{endpoint.port} HTTP/1.1"
        transport.write(encode_head(request, headers.items()))
        await response.complete
    except BaseException:
        transport.abort()
        raise
    return transport


class _ResponseReader(asyncio.Protocol):
    """Waits until a kubelet reports that the tunnel is open, then hands the connection over."""

    def __init__(self, successor: asyncio.Protocol | None) -> None:
        self.complete: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._successor = successor
        self._received = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        if self.complete.done():
            return
        self._received += data
        head, body = split_message(self._received)
        if head.status == 101 and body is not None:
            self.complete.set_result(None)
            self._hand_over(body)
        elif body or len(self._received) > MAX_RESPONSE_BYTES:
            reason = (body or self._received)[:MAX_RESPONSE_BYTES].decode("utf-8", "replace")
            self.complete.set_exception(ConnectionError(reason))

    def _hand_over(self, early: bytes) -> None:
        if self._successor is None:
            return
        self._transport.set_protocol(self._successor)
        self._successor.connection_made(self._transport)
        if early:
            self._successor.data_received(early)

    def connection_lost(self, exc: Exception | None) -> None:
        if not self.complete.done():
            text = f"the node's kubelet has closed the connection: {exc or 'EOF'}"
            self.complete.set_exception(ConnectionError(text))
