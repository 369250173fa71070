"""Numbers and octets, the parts of all values."""

from __future__ import annotations

from typing import Final

from podwire.emulator.base.errors import WireError

# The limit of elements in all slices and maps of one stream, because one octet can decode to an
# object of hundreds.  The topology of 500 peers has 250,000 connections.  Go has no limit.
MAX_ELEMENTS: Final = 1 << 19


class GobError(WireError):
    """A stream that is not gob, or has other types than expected."""


class Cursor:
    """Reads the parts of values from octets."""

    __slots__ = ("data", "elements", "end", "position")

    def __init__(self, data: bytes, end: int | None = None) -> None:
        self.data = data
        self.position = 0
        self.end = len(data) if end is None else end
        self.elements = 0

    def pull_uint(self) -> int:
        position = self.position
        if position >= self.end:
            raise GobError("gob: unexpected end of data in a value")
        first = self.data[position]
        self.position = position + 1
        if first < 128:
            return first
        if first < 248:
            raise GobError(f"gob: a number has {256 - first} bytes, at most 8 are allowed")
        return int.from_bytes(self.pull_octets(256 - first), "big")

    def pull_int(self) -> int:
        number = self.pull_uint()
        return ~(number >> 1) if number & 1 else number >> 1

    def pull_octets(self, count: int) -> bytes:
        position = self.position
        if count > self.end - position:
            raise GobError(f"gob: {count} bytes declared, {self.end - position} available")
        self.position = position + count
        return self.data[position : position + count]

    def pull_count(self) -> int:
        """The number of elements that follow, each of at least one octet."""
        count = self.pull_uint()
        if count > self.end - self.position:
            raise GobError(f"gob: {count} elements in {self.end - self.position} bytes")
        self.elements += count
        if self.elements > MAX_ELEMENTS:
            raise GobError(f"gob: more than {MAX_ELEMENTS} elements")
        return count


def push_uint(out: bytearray, number: int) -> None:
    """Append an unsigned number."""
    if 0 <= number < 128:
        out.append(number)
    else:
        size = (number.bit_length() + 7) // 8
        out.append(256 - size)
        out += number.to_bytes(size, "big")


def push_int(out: bytearray, number: int) -> None:
    """Append a signed number."""
    push_uint(out, (~number << 1) | 1 if number < 0 else number << 1)


def push_octets(out: bytearray, value: bytes | bytearray) -> None:
    """Append octets after their number."""
    push_uint(out, len(value))
    out += value


def pull_octets(cursor: Cursor) -> bytes:
    """Read octets after their number."""
    return cursor.pull_octets(cursor.pull_uint())
