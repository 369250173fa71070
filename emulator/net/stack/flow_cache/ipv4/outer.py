"""Outer IPv4 headers of IP in IP on the fast path: removed and written a batch at a time.

What differs between the outer headers of one flow is the total length, the identification and the
checksum; the rest is the same for a whole flow and part of its key.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.packet import IPIP

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.stack.devices.tunnel import Ipip

OUTER_LEN: Final = 20
# Packet sizes a reader keeps structs for, as in entry.py.
MAX_STRUCTS: Final = 64
_VARIABLE = struct.Struct("!2sHH4sH8s")


def has_outer(data: bytes, at: int) -> bool:
    """True for an unfragmented IP-in-IP packet without IP options."""
    return (
        len(data) >= at + 2 * OUTER_LEN
        and data[at] == 0x45
        and data[at + 9] == IPIP
        and not (data[at + 6] & 0x3F or data[at + 7])
    )


def outer_key(data: bytes, at: int) -> bytes:
    """The bytes of an outer header that are the same for every packet of a flow."""
    return data[at : at + 2] + data[at + 6 : at + 10] + data[at + 12 : at + 20]


def _sum(data: bytes) -> int:
    return int.from_bytes(data, "big")


class OuterReader:
    """Removes the outer headers from packets of one flow."""

    __slots__ = ("_constant", "_first", "_middle", "_structs", "_tail")

    def __init__(self, header: bytes) -> None:
        self._first = header[:2]
        self._middle = header[6:10]
        self._tail = header[12:20]
        self._constant = (_sum(self._first) + _sum(self._middle) + _sum(self._tail)) % 0xFFFF
        self._structs: dict[int, struct.Struct] = {}

    def strip(self, batch: bytes, size: int) -> bytes:
        """The inner packets of the datagrams up to the first that is another flow's or corrupt."""
        unpacker = self._structs.get(size)
        if unpacker is None:
            if len(self._structs) >= MAX_STRUCTS:
                self._structs.clear()
            unpacker = struct.Struct(f"!2sHH4sH8s{size - OUTER_LEN}s")
            self._structs[size] = unpacker
        first, middle, tail = self._first, self._middle, self._tail
        const = self._constant + size
        out: list[bytes] = []
        for one, total, ident, two, check, three, inner in unpacker.iter_unpack(batch):
            if (
                one != first
                or two != middle
                or three != tail
                or total != size
                or (const + ident + check) % 0xFFFF
            ):
                break
            out.append(inner)
        return b"".join(out)


class OuterWriter:
    """Writes outer headers before packets of one flow, with identifications of their tunnel."""

    __slots__ = ("_constant", "_first", "_middle", "_tail", "_tunnel")

    def __init__(self, header: bytes, tunnel: Ipip) -> None:
        self._first = header[:2]
        self._middle = header[6:10]
        self._tail = header[12:20]
        self._constant = (_sum(self._first) + _sum(self._middle) + _sum(self._tail)) % 0xFFFF
        self._tunnel = tunnel

    def wrap(self, packets: Sequence[bytes]) -> list[bytes]:
        """Prepend an outer header to each packet."""
        first, middle, tail, const = self._first, self._middle, self._tail, self._constant
        number, pack = self._tunnel.next_ident, _VARIABLE.pack
        out: list[bytes] = []
        for data in packets:
            total = OUTER_LEN + len(data)
            ident = number()
            check = ((const + total + ident) % 0xFFFF or 0xFFFF) ^ 0xFFFF
            out.append(pack(first, total, ident, middle, check, tail) + data)
        return out

    def wrap_gso(self, data: bytes, gso_size: int) -> bytes:
        """Prepend an outer header; a super-segment reserves an identification per segment."""
        (packet,) = self.wrap((data,))
        if gso_size:
            for _ in range((len(data) - 21 - (data[32] >> 4) * 4) // gso_size):
                self._tunnel.next_ident()
        return packet
