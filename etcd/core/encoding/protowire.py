"""Protobuf encoding by hand, for hot paths where building a message would dominate the cost."""

from __future__ import annotations

from typing import Final

_SMALL: Final = tuple(bytes((value,)) for value in range(0x80))


def varint(value: int) -> bytes:
    """Return a protobuf varint (negative numbers as 64-bit two's complement)."""
    # Most are lengths.
    if 0 <= value < 0x80:
        return _SMALL[value]
    if 0 <= value < 0x4000:
        return bytes((value & 0x7F | 0x80, value >> 7))
    if value < 0:
        value += 1 << 64
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)
