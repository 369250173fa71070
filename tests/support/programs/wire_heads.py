"""Generated request targets and headers, and a backend that records the bytes that reach it."""

from __future__ import annotations

import asyncio
import contextlib
import random
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Collection

    from podwire.emulator.net.aio.stack import StackNetwork

    Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]

Headers = list[tuple[bytes, bytes]]
DEADLINE_S: Final = 60.0
NOT_ASCII: Final = ("Łódź".encode(), "名".encode(), b"\xe9", b"\xff\xfe", b"\xc2\xa0", b"\xc2\x85")
_PUNCTUATION: Final = tuple(bytes([each]) for each in b"!\"$&'()*+,-:;<=>@[\\]^_`{|}~")
_ESCAPES: Final = (b"%41", b"%20", b"%2F", b"%2f", b"%3F", b"%25", b"%2e", b"%c5%81", b"%FF")
_SEGMENTS: Final = (b"a", b"shop", b".", b"..", b"", b"http://b.test", b"://", b"...")
_END_TO_END: Final = (b"X-A", b"x-a", b"X-B", b"X_C", b"X.D", b"Cookie", b"Set-Cookie", b"Accept")
_HOP_BY_HOP: Final = (
    *(b"Keep-Alive", b"Proxy-Authenticate", b"Proxy-Authorization", b"Proxy-Connection"),
    *(b"TE", b"Upgrade"),
)


class Message(NamedTuple):
    """A head: its request line or status line, and its headers."""

    start: bytes
    headers: Headers

    @classmethod
    def parse(cls, data: bytes) -> Message:
        start, *lines = data.partition(b"\r\n\r\n")[0].split(b"\r\n")
        fields = (line.partition(b":") for line in lines)
        return cls(start, [(name, value.strip(b" \t")) for name, _, value in fields])

    def encode(self) -> bytes:
        lines = (name + b": " + value for name, value in self.headers)
        return b"\r\n".join((self.start, *lines, b"", b""))

    def by_name(self, *, without: Collection[bytes] = ()) -> dict[bytes, list[bytes]]:
        """Return the values by lowercase name, for programs that sort or respell headers."""
        found: dict[bytes, list[bytes]] = {}
        for name, value in self.headers:
            if name.lower() not in without:
                found.setdefault(name.lower(), []).append(value)
        return found


class Generator:
    """Draws targets and headers that are valid for real servers, but rarely plain."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)

    def _word(self, *groups: tuple[bytes, ...]) -> bytes:
        parts = (self.rng.choice(self.rng.choice(groups)) for _ in range(self.rng.randint(1, 3)))
        return b"".join(parts)

    def target(self) -> bytes:
        groups = (_SEGMENTS, NOT_ASCII, _PUNCTUATION, _ESCAPES)
        target = b""
        for _ in range(self.rng.randint(1, 4)):
            is_plain = self.rng.random() < 0.6
            target += b"/" + (self.rng.choice(_SEGMENTS) if is_plain else self._word(*groups))
        if self.rng.random() < 0.5:
            target += b"?" + self.rng.choice((b"", b"next=http://c.test/../d", self._word(*groups)))
        return target

    def value(self) -> bytes:
        if self.rng.random() < 0.2:
            return b""
        return self._word(NOT_ASCII, _PUNCTUATION, (b"a b", b"a\tb", b"http://b.test/", b"1"))

    def headers(self, *more_names: bytes) -> Headers:
        """Return headers that end with a Connection, which has ``close`` and may name others."""
        names = (*_END_TO_END, *_END_TO_END, *_HOP_BY_HOP, *more_names)
        headers = [(self.rng.choice(names), self.value()) for _ in range(self.rng.randint(0, 6))]
        named = self.rng.sample(_END_TO_END, self.rng.choice((0, 0, 1, 2)))
        return [*headers, (b"Connection", b", ".join((*named, b"close")))]


class Backend:
    """Records the head of each request, and sends ``responses`` in turn; the last one repeats."""

    def __init__(self) -> None:
        self.port = 0
        self.received: list[bytes] = []
        self.responses: list[Message] = []

    def expect(self, *responses: Message) -> None:
        self.received, self.responses = [], [*responses]

    async def handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError):
            self.received.append(await reader.readuntil(b"\r\n\r\n"))
            number = min(len(self.received), len(self.responses)) - 1
            start, headers = self.responses[number]
            writer.write(Message(start, [(b"Content-Length", b"0"), *headers]).encode())


@contextlib.asynccontextmanager
async def listening(
    network: StackNetwork | None = None, host: str = "127.0.0.1", port: int = 0
) -> AsyncIterator[Backend]:
    """Run a backend in an emulated network, or else on the host's loopback."""
    backend = Backend()
    if network is None:
        with contextlib.closing(await asyncio.start_server(backend.handle, host, port)) as real:
            backend.port = real.sockets[0].getsockname()[1]
            yield backend
    else:
        with contextlib.closing(await network.start_server(backend.handle, host, port)):
            backend.port = port
            yield backend


async def exchange(connecting: Awaitable[Streams], request: Message) -> bytes:
    """Send a request without a body, and return all bytes until the server closes."""
    async with asyncio.timeout(DEADLINE_S):
        reader, writer = await connecting
        with contextlib.closing(writer):
            writer.write(request.encode())
            return await reader.read()
