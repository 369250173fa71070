"""BGP over a node's emulated network, where its firewall and broken links stop it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.bird.core.config import BGP_PORT
from podwire.emulator.host.sockets.listener import BACKLOG
from podwire.emulator.net.addr import V6, format_ip

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable

    from podwire.agents.bird.core.events import Dial
    from podwire.agents.bird.transport import TcpConnection
    from podwire.emulator.net.aio.stack import StackNetwork, StackServer
    from podwire.emulator.net.stack.sock.listener import TcpListener


class EmulatedTcp:
    """Listens at BGP's port from the start, and connects to neighbours that ``reaches`` accepts.

    TCP's MD5 signatures and TTL security are the host's: sessions with these do not come this way.
    """

    def __init__(
        self,
        network: StackNetwork,
        reaches: Callable[[int], bool],
        *,
        listens: bool = True,
        version: int = 4,
    ) -> None:
        """``version`` is the only IP version that it accepts connections of."""
        self._version = version
        self._listens = listens
        self._network = network
        self._reaches = reaches
        self._port = BGP_PORT
        # Connections wait here until a speaker runs.
        self._listener: TcpListener | None = self._listen() if listens else None
        self._server: StackServer | None = None

    def _listen(self) -> TcpListener:
        if self._version == 4:
            return self._network.listen(self._port, BACKLOG)
        return self._network.listen(self._port, BACKLOG, ip=V6, v6only=True)

    def start(self, factory: Callable[[], asyncio.BaseProtocol], port: int) -> None:
        """Accept connections at ``port``; ``factory`` makes the protocol of each."""
        if port != self._port:
            self.close()
            self._port = port
        if self._server is None and self._listens:
            listener, self._listener = self._listener or self._listen(), None
            self._server = self._network.serve(listener, factory, port)

    def close(self) -> None:
        """Refuse further connections."""
        if self._server is not None:
            self._server.close()
            self._server = None
        if self._listener is not None:
            self._listener.close()
            self._listener = None

    def can_dial(self, dial: Dial) -> bool:
        """True if the connection goes through the emulated network."""
        return self._reaches(dial.neighbor) and not (dial.password or dial.min_ttl)

    async def connect(self, dial: Dial, factory: Callable[[], TcpConnection]) -> TcpConnection:
        """Connect to a neighbour; raises OSError."""
        local = (format_ip(dial.source_address), 0) if dial.source_address else None
        _, tcp = await self._network.create_connection(
            factory, format_ip(dial.neighbor), dial.port or BGP_PORT, local_addr=local
        )
        return tcp
