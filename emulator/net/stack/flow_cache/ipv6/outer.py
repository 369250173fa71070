"""The outer headers of VXLAN over IPv6, which end with the inner Ethernet header.

Within a flow they differ in the two lengths and in the UDP checksum, which covers the inner packet.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack.flow_cache.rewrite import OuterReader, OuterWriter, sum_of
from podwire.emulator.net.stack.gso import VXLAN_OUTER6
from podwire.emulator.net.stack.packet import UDP
from podwire.emulator.net.wire.checksum import checksum

if TYPE_CHECKING:
    from collections.abc import Sequence

# First, length, up to the ports' end, length, checksum, VXLAN and Ethernet.
_HEADERS: Final = struct.Struct("!4sH38sHH22s")


class Ipv6OuterReader(OuterReader):
    """See ``OuterReader``."""

    def __init__(self, header: bytes) -> None:
        self._first, self._ends, self._frame = header[:4], header[6:44], header[48:]
        self._pseudo = (sum_of(header[8:40]) + UDP) % 0xFFFF

    def strip(self, batch: bytes, size: int) -> bytes:
        if size < VXLAN_OUTER6:
            return b""
        length = size - 40
        out: list[bytes] = []
        for at in range(0, len(batch), size):
            first, payload_length, ends, udp_length, check, frame = _HEADERS.unpack_from(batch, at)
            if (
                first != self._first
                or ends != self._ends
                or frame != self._frame
                or payload_length != length
                or udp_length != length
                or not check
                or checksum(batch[at + 40 : at + size], self._pseudo + length)
            ):
                break
            out.append(batch[at + VXLAN_OUTER6 : at + size])
        return b"".join(out)

    def strip_segments(self, batch: bytes, size: int) -> bytes:
        """Intact segments of one flow and size have the same sum, and so the same UDP checksum."""
        out = [self.strip(batch[:size], size)]
        header = batch[:VXLAN_OUTER6]
        for at in range(size, len(batch) if out[0] else 0, size):
            if not batch.startswith(header, at):
                break
            out.append(batch[at + VXLAN_OUTER6 : at + size])
        return b"".join(out)


class Ipv6OuterWriter(OuterWriter):
    """See ``OuterWriter``."""

    def __init__(self, header: bytes) -> None:
        super().__init__(len(header))
        self._first, self._ends, self._frame = header[:4], header[6:44], header[48:]
        self._constant = (sum_of(header[8:44]) + sum_of(self._frame) + UDP) % 0xFFFF

    def wrap(self, packets: Sequence[bytes]) -> list[bytes]:
        return [self.wrap_gso(data, 0) for data in packets]

    def wrap_gso(self, data: bytes, gso_size: int) -> bytes:
        length = VXLAN_OUTER6 - 40 + len(data)
        check = 0 if gso_size else checksum(data, self._constant + 2 * length) or 0xFFFF
        return _HEADERS.pack(self._first, length, self._ends, length, check, self._frame) + data
