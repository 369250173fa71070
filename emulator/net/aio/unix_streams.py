"""Streams over a Unix socket, which may be simulated."""

from __future__ import annotations

import asyncio


async def open_unix(path: str, limit: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Like ``asyncio.open_unix_connection``, which exists only if the host has Unix sockets."""
    loop, reader = asyncio.get_running_loop(), asyncio.StreamReader(limit)
    transport, protocol = await loop.create_unix_connection(
        lambda: asyncio.StreamReaderProtocol(reader), path
    )
    return reader, asyncio.StreamWriter(transport, protocol, reader, loop)
