"""Hands the URL of a published dashboard to later ``podwire ui`` commands.

A published server runs as a service, whose output is a log and so no place for the token.  It
sends the URL to each client of a Unix socket, which only the cluster's user can open.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.status import HANGING_AFTER_S
from podwire.cluster.state.directory import ClusterDirectory
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.sockets.listener import UnixListener

if TYPE_CHECKING:
    from pathlib import Path

SOCKET: Final = "ui.url"


class Offer:
    """The socket at which a published dashboard offers its URL."""

    def __init__(self, cluster: str, url: str) -> None:
        self._cluster = cluster
        self._url = url
        self._listening = contextlib.ExitStack()

    @property
    def is_missing(self) -> bool:
        """Whether the socket is gone; a cluster that restarts may remove all its sockets."""
        return not _socket_of(self._cluster).exists()

    async def open(self) -> None:
        """Create the socket; raises UsageError if the cluster has another published dashboard."""
        self.close()
        listener = UnixListener(str(_socket_of(self._cluster)), 0o600)
        server = await asyncio.start_unix_server(self._send, sock=listener.socket)
        self._listening.callback(server.close)
        self._listening.callback(listener.unlink)

    def close(self) -> None:
        """Remove the socket."""
        self._listening.close()

    def _send(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(self._url.encode())
        writer.close()


def _socket_of(cluster: str) -> Path:
    return ClusterDirectory(cluster).sockets / SOCKET


async def find_url(cluster: str) -> str:
    """Return the URL of the cluster's published dashboard, or "" if it has none."""
    path = _socket_of(cluster)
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
