"""Connects only to servers that the current user owns.

While such a server is down, another user of the host could bind its address and receive the
clients' data.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.emulator.host.sockets.peer_uid import name_of

if TYPE_CHECKING:
    import ssl as ssl_module
    from collections.abc import Callable

    from podwire.emulator.host.sockets.peer_uid import PeerUidCheck


class OwnServers:
    """The host's network, for clients that take one, such as ``EtcdClient``."""

    def __init__(self, guard: PeerUidCheck) -> None:
        self._guard = guard

    async def create_connection[P: asyncio.BaseProtocol](
        self,
        factory: Callable[[], P],
        host: str,
        port: int,
        *,
        ssl: ssl_module.SSLContext | None = None,
    ) -> tuple[asyncio.Transport, P]:
        """As of an event loop; OSError if the server is another user's."""
        loop = asyncio.get_running_loop()
        transport, protocol = await loop.create_connection(factory, host, port, ssl=ssl)
        verdict = self._guard.authorize_server(host, port)
        if not verdict.admitted:
            transport.abort()
            if verdict.uid is None:
                raise OSError("the server has exited, or belongs to another user")
            raise OSError(f"the address is now in use by user {name_of(verdict.uid)}")
        return transport, protocol
