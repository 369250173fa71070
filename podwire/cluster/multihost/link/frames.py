"""The frames of a link: a kind, a stream's number and a length, followed by the payload.

This is not HTTP/2.  It has no frame that may be dropped, so datagrams would need a window and a
second framing inside a stream, and only one of its sides may open streams.
"""

from __future__ import annotations

import struct
from enum import IntEnum
from typing import TYPE_CHECKING, Any, Final

import msgpack

from podwire.emulator.base.errors import WireError

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

HEADER: Final = struct.Struct("!BII")
MAX_DATAGRAM_HEADER_BYTES: Final = 255
# 64 KiB, and room for the headers of encapsulations.
MAX_DATAGRAM_BYTES: Final = 65 * 1024
MAX_DATA_BYTES: Final = 64 * 1024
MAX_NOTE_BYTES: Final = 8 * 1024 * 1024
MAX_SMALL_BYTES: Final = 16 * 1024
MAX_TEXT_CHARS: Final = 500


class Kind(IntEnum):
    """A frame's type.  The values up to WELCOME are fixed, so any release can reject any other."""

    GOODBYE = 1
    HELLO = 2
    NONCE = 3
    PROOF = 4
    APPLICATION = 5
    WELCOME = 6
    PING = 7
    PONG = 8
    NOTE = 9
    DATAGRAM = 10
    OPEN = 11
    ACCEPT = 12
    DATA = 13
    CREDIT = 14
    # The sender writes no more.
    END = 15
    # The sender neither writes nor reads any more.
    CLOSE = 16
    RESET = 17


# The smallest and the largest payload of the frames of an established link.
_SIZES: Final[dict[int, tuple[int, int]]] = {
    Kind.GOODBYE: (1, MAX_SMALL_BYTES),
    Kind.PING: (8, 8),
    Kind.PONG: (8, 8),
    Kind.NOTE: (1, MAX_NOTE_BYTES),
    Kind.DATAGRAM: (1, 1 + MAX_DATAGRAM_HEADER_BYTES + MAX_DATAGRAM_BYTES),
    Kind.OPEN: (1, MAX_SMALL_BYTES),
    Kind.ACCEPT: (0, 0),
    Kind.DATA: (1, MAX_DATA_BYTES),
    Kind.CREDIT: (4, 4),
    Kind.END: (0, 0),
    Kind.CLOSE: (0, 0),
    Kind.RESET: (1, MAX_SMALL_BYTES),
}


def encode(kind: Kind, stream: int = 0, payload: bytes | bytearray = b"") -> bytes:
    return HEADER.pack(kind, stream, len(payload)) + payload


def encode_datagram(header: bytes, payload: bytes | bytearray | memoryview) -> bytes:
    start = HEADER.pack(Kind.DATAGRAM, 0, 1 + len(header) + len(payload))
    return b"".join((start, len(header).to_bytes(), header, payload))


def decode_datagram(payload: memoryview) -> tuple[bytes, memoryview]:
    """Return the header and the payload."""
    end = 1 + payload[0]
    if end > len(payload):
        raise WireError("a datagram is shorter than its header")
    return bytes(payload[1:end]), payload[end:]


def pack(document: Mapping[str, Any], limit: int = MAX_SMALL_BYTES) -> bytes:
    """Encode a document as MessagePack; raise ValueError if it exceeds ``limit`` bytes."""
    data: bytes = msgpack.packb(document)
    if len(data) > limit:
        raise ValueError(f"a message of {len(data)} bytes exceeds the limit of {limit}")
    return data


def unpack(payload: bytes | memoryview, **types: Any) -> dict[str, Any]:
    """Return a document, which must have the fields in ``types``, or raise WireError."""
    try:
        document = msgpack.unpackb(payload, strict_map_key=False)
    except ValueError, TypeError:
        raise WireError("a message is not valid MessagePack") from None
    if not isinstance(document, dict):
        raise WireError("a message is not a map")
    check_fields(document, **types)
    return document


def check_fields(document: Mapping[str, Any], /, **types: Any) -> None:
    """Raise WireError unless each of the fields has its type."""
    for name, expected in types.items():
        if name not in document or not isinstance(document[name], expected):
            raise WireError(f"the field {name!r} of a message is missing or invalid")


def one_line(text: str) -> str:
    """Make a peer's text safe for logs and terminals."""
    return "".join(each if each.isprintable() else " " for each in text[:MAX_TEXT_CHARS])


def encode_goodbye(reason: str, *, is_final: bool = False) -> bytes:
    """The last frame of a connection; ``is_final`` if another attempt would fail too."""
    return encode(Kind.GOODBYE, 0, pack({"reason": one_line(reason), "final": is_final}))


def decode_goodbye(payload: bytes | memoryview) -> tuple[str, bool]:
    document = unpack(payload, reason=str, final=bool)
    return one_line(document["reason"]), document["final"]


class Decoder:
    """Splits the bytes of an established link into frames.  It holds at most one frame."""

    def __init__(self) -> None:
        self._parts: list[bytes | memoryview] = []
        self._missing = 0

    def feed(self, data: bytes) -> Iterator[tuple[int, int, memoryview]]:
        """Yield kind, stream and payload; raises WireError as soon as a header is invalid."""
        if self._parts:
            self._parts.append(data)
            self._missing -= len(data)
            if self._missing > 0:
                return
            data = b"".join(self._parts)
            self._parts.clear()
        view = memoryview(data)
        start, end = 0, HEADER.size
        while end <= len(view):
            kind, stream, length = HEADER.unpack_from(view, start)
            if kind not in _SIZES:
                raise WireError(f"a frame has the unexpected kind {kind}")
            least, most = _SIZES[kind]
            if not least <= length <= most:
                name = Kind(kind).name
                raise WireError(f"a {name} frame has {length} bytes, not {least} to {most}")
            end += length
            if end > len(view):
                break
            yield kind, stream, view[end - length : end]
            start, end = end, end + HEADER.size
        if start < len(view):
            self._parts.append(view[start:])
            self._missing = end - len(view)
