"""Hands the URL of a published dashboard to later ``podwire ui`` commands.

A published server runs as a service, whose output is a log and so no place for the token.  It
sends the URL to each client of a Unix socket, which only the cluster's user can open.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.client.status import HANGING_AFTER_S
from podwire.emulator.cluster.state.directory import ClusterDirectory
from podwire.emulator.host.sockets.listener import UnixListener

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

SOCKET: Final = "ui.url"


@contextlib.asynccontextmanager
async def offering(cluster: str, url: str) -> AsyncGenerator[None]:
    """Offer the URL; raises UsageError if the cluster already has a published dashboard."""

    def send(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(url.encode())
        writer.close()

    listener = UnixListener(str(ClusterDirectory(cluster).sockets / SOCKET), 0o600)
    server = await asyncio.start_unix_server(send, sock=listener.socket)
    try:
        yield
    finally:
        listener.unlink()
        server.close()


async def find_url(cluster: str) -> str:
    """Return the URL of the cluster's published dashboard, or "" if it has none."""
    path = ClusterDirectory(cluster).sockets / SOCKET
    try:
        async with asyncio.timeout(HANGING_AFTER_S):
            reader, writer = await asyncio.open_unix_connection(path)
            with contextlib.closing(writer):
                return (await reader.read()).decode()
    except TimeoutError:
        raise PodwireError(
            f"the published dashboard has not responded for {HANGING_AFTER_S:.0f} s; restart its "
            "container, or start another dashboard with --port"
        ) from None
    except OSError:
        return ""
