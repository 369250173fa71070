"""The few commands of Redis that the programs of other images send, over a pod's network."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import asyncio

    from podwire.emulator.net.aio.stack import StackNetwork, StackServer


class SmallRedis:
    """``values`` and ``wallet`` are what it holds."""

    def __init__(self) -> None:
        self.values: dict[bytes, bytes] = {}
        self.wallet: dict[bytes, bytes] = {}
        self.connections = 0
        self._writers: list[asyncio.StreamWriter] = []
        self._server: StackServer | None = None

    async def start(self, network: StackNetwork) -> None:
        """Listen on port 6379."""
        self._server = await network.start_server(self._serve, None, 6379)

    def stop(self) -> None:
        """Stop, closing all connections."""
        assert self._server is not None
        self._server.close()
        for writer in self._writers:
            writer.close()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        self._writers.append(writer)
        try:
            while line := await reader.readline():
                words = []
                for _ in range(int(line[1:])):
                    size = int((await reader.readline())[1:])
                    words.append((await reader.readexactly(size + 2))[:-2])
                writer.write(self._answer(words))
        finally:
            writer.close()

    def _answer(self, words: list[bytes]) -> bytes:
        match words:
            case [b"GET", key]:
                value = self.values.get(key)
                return b"$-1\r\n" if value is None else b"$%d\r\n%b\r\n" % (len(value), value)
            case [b"SET", key, value]:
                self.values[key] = value
                return b"+OK\r\n"
            case [b"INCRBY", key, value]:
                total = int(self.values.get(key, 0)) + int(value)
                self.values[key] = b"%d" % total
                return b":%d\r\n" % total
            case [b"HSET", b"wallet", key, value]:
                new = key not in self.wallet
                self.wallet[key] = value
                return b":%d\r\n" % new
            case [b"HLEN", b"wallet"]:
                return b":%d\r\n" % len(self.wallet)
        return b"-ERR unknown command '%b'\r\n" % words[0]
