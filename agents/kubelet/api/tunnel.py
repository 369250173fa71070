"""``/tunnel/HOST/PORT``: a connection into the emulated network, for the API server.

The tunnel relays opaque bytes, mostly TLS, between the API server and the target program.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from aiohttp import web

from podwire.agents.kubelet.api.http_proxy import CONNECT_TIMEOUT_S, cause_of
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.aio.relay import join
from podwire.emulator.net.aio.taken_over import taken_over

if TYPE_CHECKING:
    from podwire.emulator.net.aio.stack_connector import Dialer

# The only protocol other than WebSocket that aiohttp lets a connection change to.
PROTOCOL: Final = "tcp"
_ACCEPTED: Final = (
    b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
)


async def serve_tunnel(request: web.Request, network: Dialer) -> web.StreamResponse:
    """Connect, and relay bytes until one side closes; 503 with the reason if it fails."""
    if request.headers.get("Upgrade", "").lower() != PROTOCOL:
        raise web.HTTPBadRequest(text=f"a tunnel requires the header Upgrade: {PROTOCOL}")
    host, port = request.match_info["host"], int(request.match_info["port"])
    reader = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(reader)
    try:
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            transport, _ = await network.create_connection(lambda: protocol, host, port)
    except OSError as error:
        raise web.HTTPServiceUnavailable(text=cause_of(error, join_host_port(host, port))) from None
    writer = asyncio.StreamWriter(transport, protocol, reader, network.loop)
    try:
        async with taken_over(request, _ACCEPTED) as near:
            await join(near, (reader, writer))
    finally:
        writer.close()
    raise AssertionError("the connection is no longer HTTP")
