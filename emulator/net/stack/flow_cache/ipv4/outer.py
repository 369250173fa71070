"""Outer IPv4 headers of tunnels on the fast path: removed and written a batch at a time.

What differs between the outer headers of one flow is the total length, the identification and the
checksum; the rest is the same for a whole flow and part of its key.  VXLAN has outer headers here
only if it passes a router; they end with the inner Ethernet header, and have a second length.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack import gso
from podwire.emulator.net.stack.flow_cache.rewrite import (
    MAX_STRUCTS,
    OuterReader,
    OuterWriter,
    sum_of,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.stack.devices.tunnel import Ipip, Vxlan

OUTER_LEN: Final = 20
_VARIABLE = struct.Struct("!2sHH4sH8s")


def _with_length(udp: bytes, length: int) -> bytes:
    return udp[:4] + length.to_bytes(2, "big") + udp[6:]


class Ipv4OuterReader(OuterReader):
    """See ``OuterReader``."""

    def __init__(self, header: bytes) -> None:
        self._first = header[:2]
        self._middle = header[6:10]
        self._tail = header[12:20]
        self._constant = (sum_of(self._first) + sum_of(self._middle) + sum_of(self._tail)) % 0xFFFF
        self._udp = header[OUTER_LEN:]
        self._structs: dict[int, struct.Struct] = {}

    def strip(self, batch: bytes, size: int) -> bytes:
        inner_size = size - OUTER_LEN - len(self._udp)
        if inner_size < 0:
            return b""
        unpacker = self._structs.get(size)
        if unpacker is None:
            if len(self._structs) >= MAX_STRUCTS:
                self._structs.clear()
            unpacker = struct.Struct(f"!2sHH4sH{8 + len(self._udp)}s{inner_size}s")
            self._structs[size] = unpacker
        first, middle, tail = self._first, self._middle, self._tail
        if self._udp:
            tail += _with_length(self._udp, size - OUTER_LEN)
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


class Ipv4OuterWriter(OuterWriter):
    """Takes the identifications from the flow's tunnel, one for each segment."""

    def __init__(self, header: bytes, tunnel: Ipip | Vxlan) -> None:
        super().__init__(len(header))
        self._first = header[:2]
        self._middle = header[6:10]
        self._tail = header[12:20]
        self._constant = (sum_of(self._first) + sum_of(self._middle) + sum_of(self._tail)) % 0xFFFF
        self._tunnel = tunnel
        self._udp = header[OUTER_LEN:]

    def wrap(self, packets: Sequence[bytes]) -> list[bytes]:
        first, middle, tail, const = self._first, self._middle, self._tail, self._constant
        number, pack = self._tunnel.next_ident, _VARIABLE.pack
        out: list[bytes] = []
        for data in packets:
            total = self.length + len(data)
            if self._udp:
                data = _with_length(self._udp, total - OUTER_LEN) + data
            ident = number()
            check = ((const + total + ident) % 0xFFFF or 0xFFFF) ^ 0xFFFF
            out.append(pack(first, total, ident, middle, check, tail) + data)
        return out

    def wrap_gso(self, data: bytes, gso_size: int) -> bytes:
        (packet,) = self.wrap((data,))
        if gso_size:
            for _ in range(gso.further_segments(data, gso_size)):
                self._tunnel.next_ident()
        return packet
