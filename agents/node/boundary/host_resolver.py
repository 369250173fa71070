"""Queries the host's name servers, for ``externalDNS``."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.dns.core.resolv_conf import parse_resolv_conf

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    # Address and port.
    Server = tuple[str, int]

PORT: Final = 53
HOST_CONFIG: Final = Path("/etc/resolv.conf")
# For all servers together: a pod's own attempt times out after five seconds.
TIMEOUT_S: Final = 4.0


def servers_of_host() -> Sequence[Server]:
    """Those of the host's resolv.conf as it is now: a laptop changes its network."""
    try:
        text = HOST_CONFIG.read_text(errors="replace")
    except OSError:
        return ()
    return [(address, PORT) for address in parse_resolv_conf(text).nameservers]


class HostResolver:
    """``servers`` lists the name servers; the last to respond is queried first."""

    def __init__(self, servers: Callable[[], Sequence[Server]]) -> None:
        self._servers = servers
        self._answered: Server | None = None

    @classmethod
    def of(cls, setting: bool | Server) -> HostResolver:
        """The resolver for a cluster file's ``externalDNS``."""
        return cls(servers_of_host if isinstance(setting, bool) else lambda: [setting])

    async def ask(self, query: bytes, *, tcp: bool) -> bytes | None:
        """The answer of the first server that gives one; None if none does."""
        servers = sorted(self._servers(), key=lambda server: server != self._answered)
        for server in servers:
            with contextlib.suppress(OSError, asyncio.IncompleteReadError):
                async with asyncio.timeout(TIMEOUT_S / len(servers)):
                    answer = await (_by_tcp if tcp else _by_udp)(server, query)
                self._answered = server
                return answer
        return None


async def _by_udp(server: Server, query: bytes) -> bytes:
    loop = asyncio.get_running_loop()
    answer: asyncio.Future[bytes] = loop.create_future()
    transport, _ = await loop.create_datagram_endpoint(lambda: _Answer(answer), remote_addr=server)
    try:
        transport.sendto(query)
        return await answer
    finally:
        transport.close()


async def _by_tcp(server: Server, query: bytes) -> bytes:
    reader, writer = await asyncio.open_connection(*server)
    try:
        writer.write(len(query).to_bytes(2) + query)
        return await reader.readexactly(int.from_bytes(await reader.readexactly(2)))
    finally:
        writer.close()


class _Answer(asyncio.DatagramProtocol):
    def __init__(self, answer: asyncio.Future[bytes]) -> None:
        self._answer = answer

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        if not self._answer.done():
            self._answer.set_result(data)

    def error_received(self, exc: Exception) -> None:
        if not self._answer.done():
            self._answer.set_exception(exc)
