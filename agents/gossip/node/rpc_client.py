"""A client of serf's RPC, over a node's emulated network."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, Self

import msgpack

from podwire.agents.gossip.core.serf.rpc import VERSION
from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    import asyncio

    from podwire.emulator.net.aio.stack import StackNetwork

_READ_SIZE: Final = 1 << 16


class SerfRpcError(PodwireError):
    """What the agent answered, or why it did not."""


class RpcClient:
    """One connection; it can be used for one request after the other."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._unpacker = msgpack.Unpacker(raw=False, strict_map_key=False)
        self._seq = 0

    @classmethod
    async def connect(cls, network: StackNetwork, address: str) -> Self:
        """Connect to ``HOST:PORT``; raises SerfRpcError."""
        host, _, port = address.rpartition(":")
        try:
            client = cls(*await network.open_connection(host or "127.0.0.1", int(port)))
        except (OSError, ValueError) as error:
            reason = getattr(error, "strerror", None) or error
            raise SerfRpcError(f"dial tcp {address}: connect: {str(reason).lower()}") from None
        await client.call("handshake", {"Version": VERSION}, answers=False)
        return client

    def close(self) -> None:
        """Close the connection."""
        self._writer.close()

    async def call(
        self, command: str, arguments: dict[str, Any] | None = None, *, answers: bool = True
    ) -> dict[str, Any]:
        """Send a command; returns the map of its answer if it has one (``answers``).

        Raises SerfRpcError if it fails; ``body`` of the error has the map.
        """
        self._seq += 1
        for value in ({"Command": command, "Seq": self._seq}, arguments):
            if value is not None:
                self._writer.write(msgpack.packb(value))
        error = (await self.receive())["Error"]
        body = await self.receive() if answers else {}
        if error:
            raise SerfCommandError(error, body)
        return body

    async def receive(self) -> dict[str, Any]:
        """The next map; raises SerfRpcError at the end."""
        while True:
            for value in self._unpacker:
                found: dict[str, Any] = value
                return found
            data = await self._reader.read(_READ_SIZE)
            if not data:
                raise SerfRpcError("client closed")
            self._unpacker.feed(data)


class SerfCommandError(SerfRpcError):
    """A command that failed; ``body`` is the map of its answer."""

    def __init__(self, text: str, body: dict[str, Any]) -> None:
        super().__init__(text)
        self.body = body
