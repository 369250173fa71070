"""Outer headers of tunnels on the fast path: removed and written a batch at a time.

What differs between the outer headers of one flow is the total length, the identification and the
checksum; the rest is the same for a whole flow and part of its key.  VXLAN has outer headers here
only if it passes a router; they end with the inner Ethernet header, and have a second length.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.gso import VXLAN_OUTER, has_vxlan_layout
from podwire.emulator.net.stack.packet import IPIP

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.stack.devices.tunnel import Ipip, Vxlan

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


def has_vxlan_outer(data: bytes, at: int, port: int) -> bool:
    """True for a VXLAN packet to ``port`` that contains IPv4."""
    return has_vxlan_layout(data, at) and data[at + 22] << 8 | data[at + 23] == port


def outer_key(data: bytes, at: int, length: int) -> bytes:
    """The bytes of an outer header that are the same for every packet of a flow."""
    start = data[at : at + 2] + data[at + 6 : at + 10]
    if length == OUTER_LEN:
        return start + data[at + 12 : at + 20]
    return start + data[at + 12 : at + 24] + data[at + 26 : at + VXLAN_OUTER]


def _sum(data: bytes) -> int:
    return int.from_bytes(data, "big")


def _with_length(udp: bytes, length: int) -> bytes:
    return udp[:4] + length.to_bytes(2, "big") + udp[6:]


class OuterReader:
    """Removes the outer headers from packets of one flow."""

    __slots__ = ("_constant", "_first", "_middle", "_structs", "_tail", "_udp")

    def __init__(self, header: bytes) -> None:
        self._first = header[:2]
        self._middle = header[6:10]
        self._tail = header[12:20]
        self._constant = (_sum(self._first) + _sum(self._middle) + _sum(self._tail)) % 0xFFFF
        self._udp = header[OUTER_LEN:]
        self._structs: dict[int, struct.Struct] = {}

    def strip(self, batch: bytes, size: int) -> bytes:
        """The inner packets of the datagrams up to the first that is another flow's or corrupt."""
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


class OuterWriter:
    """Writes outer headers before packets of one flow, with identifications of their tunnel."""

    __slots__ = ("_constant", "_first", "_middle", "_tail", "_tunnel", "_udp", "length")

    def __init__(self, header: bytes, tunnel: Ipip | Vxlan) -> None:
        self._first = header[:2]
        self._middle = header[6:10]
        self._tail = header[12:20]
        self._constant = (_sum(self._first) + _sum(self._middle) + _sum(self._tail)) % 0xFFFF
        self._tunnel = tunnel
        self._udp = header[OUTER_LEN:]
        self.length = len(header)

    def wrap(self, packets: Sequence[bytes]) -> list[bytes]:
        """Prepend an outer header to each packet."""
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
        """Prepend an outer header; a super-segment reserves an identification per segment."""
        (packet,) = self.wrap((data,))
        if gso_size:
            for _ in range((len(data) - 21 - (data[32] >> 4) * 4) // gso_size):
                self._tunnel.next_ident()
        return packet
