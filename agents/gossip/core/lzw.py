"""LZW as Go's compress/lzw has it for GIF: least significant bit first, literals of 8 bits.

Codes have 9 to 12 bits; 256 clears the table and 257 ends the data.
"""

from __future__ import annotations

from typing import Final

from podwire.agents.gossip.core.errors import GossipMessageError

CLEAR: Final = 256
END: Final = 257
FIRST_FREE: Final = 258
FIRST_WIDTH: Final = 9
MAX_WIDTH: Final = 12
# Go's writer clears its table instead of giving out the last code.
LAST_CODE: Final = (1 << MAX_WIDTH) - 1
_LITERALS: Final = tuple(bytes((value,)) for value in range(256))


def compress(data: bytes) -> bytes:
    """The same octets as Go's writer gives."""
    bits = _BitWriter()
    bits.write(CLEAR, FIRST_WIDTH)
    if not data:
        bits.write(END, FIRST_WIDTH)
        return bits.to_bytes()
    table: dict[tuple[int, int], int] = {}
    newest, width = END, FIRST_WIDTH
    code = data[0]
    # None marks the end: the last code also counts as one that adds to the table.
    for value in (*data[1:], None):
        if value is not None:
            longer = table.get((code, value))
            if longer is not None:
                code = longer
                continue
        bits.write(code, width)
        newest += 1
        if newest == 1 << width:
            width += 1
        if newest == LAST_CODE:
            bits.write(CLEAR, width)
            table.clear()
            newest, width = END, FIRST_WIDTH
        elif value is not None:
            table[code, value] = newest
        if value is not None:
            code = value
    bits.write(END, width)
    return bits.to_bytes()


def decompress(data: bytes, limit: int) -> bytes:
    """Undo ``compress``; GossipMessageError for other data and for more than ``limit`` octets."""
    out = bytearray()
    table: list[bytes] = []
    width, previous = FIRST_WIDTH, b""
    waiting = held = 0
    for octet in data:
        waiting |= octet << held
        held += 8
        if held < width:
            continue
        code = waiting & ((1 << width) - 1)
        waiting >>= width
        held -= width
        if code == END:
            return bytes(out)
        if code == CLEAR:
            table.clear()
            width, previous = FIRST_WIDTH, b""
            continue
        place = code - FIRST_FREE
        if code < CLEAR:
            entry = _LITERALS[code]
        elif place < len(table):
            entry = table[place]
        elif place == len(table) and previous:
            entry = previous + previous[:1]
        else:
            raise GossipMessageError(f"compressed data: code {code} is not in the table yet")
        if len(out) + len(entry) > limit:
            raise GossipMessageError(f"compressed data: more than {limit} bytes when decompressed")
        out += entry
        if previous and FIRST_FREE + len(table) <= LAST_CODE:
            table.append(previous + entry[:1])
        if width < MAX_WIDTH and FIRST_FREE + len(table) == 1 << width:
            width += 1
        previous = entry
    raise GossipMessageError("compressed data: no end code")


class _BitWriter:
    def __init__(self) -> None:
        self._out = bytearray()
        self._waiting = self._held = 0

    def write(self, code: int, width: int) -> None:
        self._waiting |= code << self._held
        self._held += width
        while self._held >= 8:
            self._out.append(self._waiting & 0xFF)
            self._waiting >>= 8
            self._held -= 8

    def to_bytes(self) -> bytes:
        if self._held:
            self._out.append(self._waiting)
            self._waiting = self._held = 0
        return bytes(self._out)
