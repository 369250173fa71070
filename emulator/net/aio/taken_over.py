"""Takes over the connection of an HTTP request that upgrades to another protocol."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from aiohttp import web

    from podwire.emulator.net.aio.relay import Stream


@contextlib.asynccontextmanager
async def taken_over(request: web.BaseRequest, response: bytes) -> AsyncGenerator[Stream]:
    """Send ``response``, the head of a response 101, and give the connection's bytes from there on.

    The connection closes with the block, and so does the request: asyncio.CancelledError is raised,
    by which aiohttp forgets it.  ConnectionResetError if the client has gone away before.
    """
    transport = request.transport
    if not isinstance(transport, asyncio.Transport):
        raise ConnectionResetError("the client disconnected before the upgrade")
    http, loop = transport.get_protocol(), asyncio.get_running_loop()
    reader = asyncio.StreamReader(loop=loop)
    protocol = asyncio.StreamReaderProtocol(reader, loop=loop)
    transport.write(response)
    transport.set_protocol(protocol)
    protocol.connection_made(transport)
    with contextlib.suppress(RuntimeError):
        transport.resume_reading()
    try:
        yield reader, asyncio.StreamWriter(transport, protocol, reader, loop)
    finally:
        transport.close()
        http.connection_lost(None)
    raise asyncio.CancelledError
