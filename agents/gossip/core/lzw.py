"""Reads LZW as Go's compress/lzw has it for GIF: least significant bit first, literals of 8 bits.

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


def decompress(data: bytes, limit: int) -> bytes:
    """Decode; GossipMessageError for invalid data and for more than ``limit`` octets."""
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
