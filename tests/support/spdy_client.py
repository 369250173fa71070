"""The client side of SPDY/3.1, frame by frame, and an in-memory connection to a server."""

from __future__ import annotations

import asyncio
import struct
import zlib
from collections import defaultdict
from typing import Any, cast

from podwire.emulator.kube.streaming.spdy import DICTIONARY


class SpdyClient:
    """Builds the client's frames, and collects the data of the server's by stream."""

    def __init__(self) -> None:
        self._deflate = zlib.compressobj(zdict=DICTIONARY)
        self._unparsed = b""
        self.accepted: list[int] = []
        self.data: defaultdict[int, bytes] = defaultdict(bytes)
        self.ended: list[int] = []
        self.pings: list[bytes] = []
        # While it is clear, the server's ``drain`` waits.
        self.is_reading = asyncio.Event()
        self.is_reading.set()

    def open(self, stream: int, **headers: str) -> bytes:
        block = struct.pack("!I", len(headers))
        for text in (text for header in headers.items() for text in header):
            block += struct.pack("!I", len(text)) + text.encode()
        compressed = self._deflate.compress(block) + self._deflate.flush(zlib.Z_SYNC_FLUSH)
        return _control(1, struct.pack("!IIH", stream, 0, 0) + compressed)

    def send(self, stream: int, data: bytes, *, end: bool = False) -> bytes:
        return struct.pack("!II", stream, end << 24 | len(data)) + data

    def reset(self, stream: int) -> bytes:
        return _control(3, struct.pack("!II", stream, 5))

    def ping(self, number: int) -> bytes:
        return _control(6, struct.pack("!I", number))

    def receive(self, data: bytes) -> None:
        self._unparsed += data
        while len(self._unparsed) >= 8:
            first, second = struct.unpack_from("!II", self._unparsed)
            end = 8 + (second & 0xFFFFFF)
            if len(self._unparsed) < end:
                return
            payload, self._unparsed = self._unparsed[8:end], self._unparsed[end:]
            if first == 0x80030002:
                self.accepted.append(int.from_bytes(payload[:4], "big"))
            elif first == 0x80030006:
                self.pings.append(payload)
            else:
                assert first not in self.ended, f"data after the end of stream {first}"
                self.data[first] += payload
                if second >> 24 & 1:
                    self.ended.append(first)


def _control(kind: int, payload: bytes) -> bytes:
    return struct.pack("!HHI", 0x8003, kind, len(payload)) + payload


class _Writer:
    def __init__(self, client: SpdyClient) -> None:
        self.write = client.receive
        self._client = client

    def is_closing(self) -> bool:
        return False

    async def drain(self) -> None:
        await self._client.is_reading.wait()


def connection_of(client: SpdyClient) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Return the server's end of a connection; feed the client's frames to its reader."""
    return asyncio.StreamReader(), cast("Any", _Writer(client))
