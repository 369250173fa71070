"""A client of Redis for programs in pods: one connection, one command at a time."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PeerError

if TYPE_CHECKING:
    from podwire.emulator.net.aio.stack import StackNetwork

PORT: Final = 6379
# The longest text in an answer; Redis' own limit is 512 MB, but all pods of a node share a process.
MAX_TEXT_BYTES: Final = 4 * 1024 * 1024

type Reply = bytes | int | None


class RedisError(PeerError):
    """The server refused a command; the text is its own: ``READONLY You can't write …``."""


class _Protocol(asyncio.StreamReaderProtocol):
    """Closes the connection when the server does, and reports it."""

    def __init__(self, reader: asyncio.StreamReader, lost: asyncio.Event) -> None:
        super().__init__(reader)
        self._lost = lost

    def eof_received(self) -> bool:
        super().eof_received()
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._lost.set()


class RedisClient:
    """A connection; ``lost`` is set as soon as it closes."""

    def __init__(
        self, reader: asyncio.StreamReader, transport: asyncio.Transport, lost: asyncio.Event
    ) -> None:
        """See ``connect``."""
        self._reader = reader
        self._transport = transport
        self._turn = asyncio.Lock()
        self.lost = lost

    @classmethod
    async def connect(cls, network: StackNetwork, host: str, port: int = PORT) -> RedisClient:
        """Connect; raises socket.gaierror, or OSError as ``connect(2)``."""
        reader, lost = asyncio.StreamReader(), asyncio.Event()
        transport, _ = await network.create_connection(lambda: _Protocol(reader, lost), host, port)
        return cls(reader, transport, lost)

    async def call(self, *words: str | bytes | int) -> Reply:
        """Send a command and return the answer: text, a number, or None.

        Raises RedisError if the server rejects it, ConnectionError if the connection closes.
        """
        request = bytearray(b"*%d\r\n" % len(words))
        for word in words:
            data = word if isinstance(word, bytes) else str(word).encode()
            request += b"$%d\r\n%b\r\n" % (len(data), data)
        async with self._turn:
            if self.lost.is_set():
                raise ConnectionResetError("the connection is closed")
            self._transport.write(bytes(request))
            try:
                answer = await self._read_reply()
            except BaseException:
                # A cancelled call leaves its reply unread, and the next call would receive it.
                self.close()
                raise
        if isinstance(answer, RedisError):
            raise answer
        return answer

    async def _read_reply(self) -> Reply | RedisError:
        try:
            line = (await self._reader.readuntil(b"\r\n"))[:-2]
            kind, text = line[:1], line[1:]
            if kind == b"+":
                return text
            if kind == b"-":
                return RedisError(text.decode("utf-8", "replace"))
            if kind == b":":
                return int(text)
            if kind == b"$" and -1 <= (size := int(text)) <= MAX_TEXT_BYTES:
                if size < 0:
                    return None
                return (await self._reader.readexactly(size + 2))[:-2]
        except asyncio.IncompleteReadError:
            raise ConnectionResetError("the server closed the connection") from None
        except ValueError, asyncio.LimitOverrunError:
            raise ConnectionAbortedError("the response is not a Redis reply") from None
        raise ConnectionAbortedError(f"the response is not a Redis reply: {line[:40]!r}")

    def close(self) -> None:
        """Close the connection; a command that waits fails."""
        self._transport.close()
        self.lost.set()
