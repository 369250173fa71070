"""Rewrites IPv6 packets without extension headers, whose headers differ in the length alone."""

from __future__ import annotations

import struct
from typing import Any, Final

from podwire.emulator.net.stack.flow_cache.keys import PLAIN_FLAGS
from podwire.emulator.net.stack.flow_cache.rewrite import Layout, Rewrite, sum_of
from podwire.emulator.net.stack.packet import TCP

_LAYOUT: Final = Layout(40, 4, 8, 8, 40, struct.Struct("!4xH2s36sI5sB2s"))
# First, length, middle with the addresses, ports, numbers, flags, window, checksum.
_SEGMENT: Final = struct.Struct("!4s2s34sHH9sBHH")


class Ipv6Rewrite(Rewrite):
    """See ``Rewrite``."""

    def __init__(self, before: bytes, after: bytes, in_prefix: bytes, out_prefix: bytes) -> None:
        super().__init__(_LAYOUT, before, after, in_prefix, out_prefix)
        self._new_header_end = after[6:40]
        self._pseudo_delta = (sum_of(before[8:40]) - sum_of(after[8:40])) % 0xFFFF
        # The header has the length and the addresses of the pseudo header.
        self._complement = (TCP - sum_of(before[:4]) - sum_of(self.middle)) % 0xFFFF

    def _up_to_tail(self, data: bytes) -> bytes:
        return b"".join((self._new_first, data[4:6], self._new_middle))

    def is_intact(self, data: bytes) -> bool:
        return data[4] << 8 | data[5] == len(data) - 40

    def complement(self, length: int) -> int:
        return self._complement

    def batch(self, batch: bytes, size: int, prefix: int) -> list[bytes]:
        head = self.first + (size - prefix - 40).to_bytes(2, "big") + self.middle + self.tail
        out: list[bytes] = []
        for at in range(0, len(batch), size):
            data = batch[at + prefix : at + size]
            if not batch.startswith(head, at) or (self.is_tcp and data[53] not in PLAIN_FLAGS):
                break
            out.append(self._out_prefix + self.packet(data))
        return out

    def with_ports(self, data: bytes, fields: tuple[Any, ...], sport: int, dport: int) -> bytes:
        sport0, dport0, numbers, flags, window, l4 = fields[8:]
        delta = (self._pseudo_delta + sport0 + dport0 - sport - dport) % 0xFFFF
        if delta:
            l4 = (l4 + delta) % 0xFFFF or 0xFFFF
        start = (self._new_first, data[4:6], self._new_header_end)
        return _SEGMENT.pack(*start, sport, dport, numbers, flags, window, l4) + data[58:]
