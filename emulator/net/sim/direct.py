"""Sockets of simulated nodes without an emulated kernel between them, for clusters of hundreds.

Traffic between the nodes' daemons then takes a tenth of the CPU time.  Firewalls, captures and
packet loss do not apply to it; ``Fabric.sent`` counts it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.emulator.net.aio.stack import StackNetwork

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable, Collection

    from podwire.emulator.net.aio.stack import StackNamespace
    from podwire.emulator.net.sim.loop import SimLoop


class _Unserved:
    """A port without a listener yet."""

    def close(self) -> None:
        """Nothing is open."""


class DirectNetwork(StackNetwork):
    """As ``StackNetwork``, but sockets between ``nodes``, by their addresses, are the fabric's."""

    def __init__(
        self, ns: StackNamespace, loop: SimLoop, address: str, nodes: Collection[str]
    ) -> None:
        """``address`` is this node's own."""
        super().__init__(ns, loop)
        self._direct = loop
        self._address = address
        self._nodes = nodes

    async def create_connection[P: asyncio.BaseProtocol](
        self, factory: Callable[[], P], host: str, port: int, **options: Any
    ) -> tuple[asyncio.Transport, P]:
        """See ``StackNetwork``."""
        if host not in self._nodes:
            return await super().create_connection(factory, host, port, **options)
        connected: tuple[asyncio.Transport, P] = await self._direct.create_connection(
            factory, host, port, local_addr=(self._address, 0)
        )
        return connected

    async def create_server(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        host: str | None,
        port: int,
        **options: Any,
    ) -> Any:
        """See ``StackNetwork``."""
        if host != self._address:
            return await super().create_server(factory, host, port, **options)
        return await self._direct.create_server(factory, host, port)

    def listen(self, port: int, backlog: int, ip: int = 0, *, v6only: bool | None = None) -> Any:
        """See ``StackNetwork``; connections are refused until ``serve`` is called."""
        return _Unserved()

    def serve(self, listener: Any, factory: Callable[[], asyncio.BaseProtocol], port: int) -> Any:
        """See ``StackNetwork``."""
        return self._direct.network.listen([self._address], port).serve(factory)

    async def create_datagram_endpoint[D: asyncio.DatagramProtocol](
        self,
        factory: Callable[[], D],
        local_addr: tuple[str, int] | None = None,
        remote_addr: tuple[str, int] | None = None,
        **options: Any,
    ) -> Any:
        """See ``StackNetwork``."""
        if local_addr is None or local_addr[0] != self._address:
            return await super().create_datagram_endpoint(
                factory, local_addr, remote_addr, **options
            )
        return await self._direct.create_datagram_endpoint(factory, local_addr, remote_addr)
