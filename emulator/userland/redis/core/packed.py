"""The packed encodings that small values have in RDB files: listpack, ziplist, intset, LZF."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import WireError

if TYPE_CHECKING:
    from collections.abc import Iterator

_TRUNCATED: Final = "truncated packed value in an RDB file"


def _part(data: bytes, at: int, size: int) -> bytes:
    part = data[at : at + size]
    if len(part) != size:
        raise WireError(_TRUNCATED)
    return part


def _signed(data: bytes, at: int, size: int) -> bytes:
    return b"%d" % int.from_bytes(_part(data, at, size), "little", signed=True)


def listpack(data: bytes) -> Iterator[bytes]:
    """The entries of a listpack (Redis 7): total size, count, entries, 0xFF."""
    at = 6
    while (head := _part(data, at, 1)[0]) != 0xFF:
        if head < 0x80:
            size, value = 1, b"%d" % head
        elif head < 0xC0:
            size = 1 + (head & 0x3F)
            value = _part(data, at + 1, size - 1)
        elif head < 0xE0:
            number = (head & 0x1F) << 8 | _part(data, at + 1, 1)[0]
            size, value = 2, b"%d" % (number - (1 << 13) if number >= 1 << 12 else number)
        elif head < 0xF0:
            length = (head & 0x0F) << 8 | _part(data, at + 1, 1)[0]
            size, value = 2 + length, _part(data, at + 2, length)
        elif head == 0xF0:
            length = int.from_bytes(_part(data, at + 1, 4), "little")
            size, value = 5 + length, _part(data, at + 5, length)
        elif head <= 0xF4:
            width = (2, 3, 4, 8)[head - 0xF1]
            size, value = 1 + width, _signed(data, at + 1, width)
        else:
            raise WireError(f"unknown listpack entry 0x{head:02x} in an RDB file")
        yield value
        # Each entry ends with its length, in groups of 7 bits, for walking back.
        at += size + (1 + (size.bit_length() - 1) // 7)


def ziplist(data: bytes) -> Iterator[bytes]:
    """The entries of a ziplist (up to Redis 6): size, tail, count, entries, 0xFF."""
    at = 10
    while (before := _part(data, at, 1)[0]) != 0xFF:
        at += 5 if before == 0xFE else 1
        head = _part(data, at, 1)[0]
        if head < 0x40:
            size, length = 1, head
        elif head < 0x80:
            size, length = 2, (head & 0x3F) << 8 | _part(data, at + 1, 1)[0]
        elif head == 0x80:
            size, length = 5, int.from_bytes(_part(data, at + 1, 4), "big")
        elif 0xF1 <= head <= 0xFD:
            yield b"%d" % (head - 0xF1)
            at += 1
            continue
        else:
            width = {0xC0: 2, 0xD0: 4, 0xE0: 8, 0xF0: 3, 0xFE: 1}.get(head)
            if width is None:
                raise WireError(f"unknown ziplist entry 0x{head:02x} in an RDB file")
            yield _signed(data, at + 1, width)
            at += 1 + width
            continue
        yield _part(data, at + size, length)
        at += size + length


def intset(data: bytes) -> Iterator[bytes]:
    """The numbers of an intset: width, count, numbers."""
    width = int.from_bytes(_part(data, 0, 4), "little")
    if width not in (2, 4, 8):
        raise WireError(f"unknown intset width {width} in an RDB file")
    for index in range(int.from_bytes(_part(data, 4, 4), "little")):
        yield _signed(data, 8 + index * width, width)


def unpack_lzf(data: bytes, size: int) -> bytes:
    """Decompress LZF: runs of literal bytes, and references to what came before."""
    out = bytearray()
    at = 0
    while at < len(data):
        control = data[at]
        at += 1
        if control < 32:
            out += _part(data, at, control + 1)
            at += control + 1
            continue
        length = control >> 5
        if length == 7:
            length += _part(data, at, 1)[0]
            at += 1
        start = len(out) - ((control & 0x1F) << 8 | _part(data, at, 1)[0]) - 1
        at += 1
        if start < 0 or len(out) + length + 2 > size:
            raise WireError("invalid compressed value in an RDB file")
        for index in range(start, start + length + 2):
            out.append(out[index])
    if len(out) != size:
        raise WireError(_TRUNCATED)
    return bytes(out)
