"""Rewrites IPv4 packets without options, and adjusts their header checksum."""

from __future__ import annotations

import struct
from typing import Any, Final

from podwire.emulator.net.stack.flow_cache.keys import PLAIN_FLAGS
from podwire.emulator.net.stack.flow_cache.rewrite import MAX_STRUCTS, Layout, Rewrite, sum_of
from podwire.emulator.net.stack.packet import TCP

_LAYOUT: Final = Layout(20, 2, 10, 12, 0, struct.Struct("!2xH2x4s2x12sI5sB2s"))
# Version and TOS, length, identification, fragment, TTL and protocol, checksum, addresses, ports,
# sequence and ACK numbers with the data offset, flags, window, checksum.
SEGMENT_FIELDS: Final[struct.Struct] = struct.Struct("!HHHHHHIIHH9sBHH")
_CONSTANT_FIELDS: Final = struct.Struct("!H4xHH2xII")


class Ipv4Rewrite(Rewrite):
    """See ``Rewrite``."""

    def __init__(self, before: bytes, after: bytes, in_prefix: bytes, out_prefix: bytes) -> None:
        super().__init__(_LAYOUT, before, after, in_prefix, out_prefix)
        old, new = _CONSTANT_FIELDS.unpack_from(before), _CONSTANT_FIELDS.unpack_from(after)
        self._new: tuple[int, int, int, int, int] = (new[0], new[1], new[2], new[3], new[4])
        self._ip_const: int = sum(old) % 0xFFFF
        self._ip_delta: int = (sum(old) - sum(new)) % 0xFFFF
        self._pseudo_delta: int = old[3] + old[4] - new[3] - new[4]
        self._pseudo = (sum_of(before[12:20]) + TCP - 20) % 0xFFFF
        self._structs: dict[int, tuple[struct.Struct, struct.Struct]] = {}

    def _up_to_tail(self, data: bytes) -> bytes:
        check = ((data[10] << 8 | data[11]) + self._ip_delta) % 0xFFFF
        return b"".join((self._new_first, data[2:6], self._new_middle, check.to_bytes(2, "big")))

    def is_intact(self, data: bytes) -> bool:
        return data[2] << 8 | data[3] == len(data) and not int.from_bytes(data[:20], "big") % 0xFFFF

    def complement(self, length: int) -> int:
        return self._pseudo + length

    def _structs_for(self, size: int, prefix: int) -> tuple[struct.Struct, struct.Struct]:
        structs = self._structs.get(size)
        if structs is None:
            # first, length, ident, middle, checksum, tail, [up to the L4 checksum], it, the rest
            before = 12 if self.is_tcp else 2
            rest = size - prefix - 24 - before - 2
            common = f"HH4sH12s{before}sH{rest}s"
            structs = (
                struct.Struct(f"!{len(self.first)}s{common}"),
                struct.Struct(f"!{len(self._out_prefix) + 2}s{common}"),
            )
            if len(self._structs) >= MAX_STRUCTS:
                self._structs.clear()
            self._structs[size] = structs
        return structs

    def batch(self, batch: bytes, size: int, prefix: int) -> list[bytes]:
        reader, writer = self._structs_for(size, prefix)
        first, middle, tail = self.first, self.middle, self.tail
        new_first = self._out_prefix + self._new_first
        new_middle, new_tail = self._new_middle, self._new_tail
        length = size - prefix
        const = self._ip_const + length
        ip_delta, l4_delta = self._ip_delta, self._l4_delta
        tcp = self.is_tcp
        pack = writer.pack
        out: list[bytes] = []
        append = out.append
        for one, total, ident, two, check, three, head, l4_check, rest in reader.iter_unpack(batch):
            if (
                one != first
                or two != middle
                or three != tail
                or total != length
                or (const + ident + check) % 0xFFFF
                or (tcp and head[9] not in PLAIN_FLAGS)
            ):
                break
            if l4_delta and (l4_check or tcp):
                l4_check = (l4_check + l4_delta) % 0xFFFF or 0xFFFF
            append(
                pack(
                    *(new_first, length, ident, new_middle, (check + ip_delta) % 0xFFFF),
                    *(new_tail, head, l4_check, rest),
                )
            )
        return out

    def with_ports(self, data: bytes, fields: tuple[Any, ...], sport: int, dport: int) -> bytes:
        _, total, ident, _, _, check, _, _, sport0, dport0, numbers, flags, window, l4 = fields
        delta = (self._pseudo_delta + sport0 + dport0 - sport - dport) % 0xFFFF
        if delta:
            l4 = (l4 + delta) % 0xFFFF or 0xFFFF
        first, frag, ttl, src, dst = self._new
        check = (check + self._ip_delta) % 0xFFFF
        return SEGMENT_FIELDS.pack(
            first, total, ident, frag, ttl, check, src, dst,
            sport, dport, numbers, flags, window, l4,
        ) + data[38:]  # fmt: skip
