"""How an entry of the flow cache changes packets; ``ipv4/`` and ``ipv6/`` have the subclasses.

A flow's constant header bytes are three runs, between which the length, the identification and the
header checksum vary: ``first`` (after the prefix), ``middle`` with the TTL and the protocol, and
``tail`` with the addresses and, in TCP and UDP, the ports.
"""

from __future__ import annotations

import struct
from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.net.stack.flow_cache.keys import protocol_at
from podwire.emulator.net.stack.packet import TCP, UDP
from podwire.emulator.net.wire.ip import PORTS

if TYPE_CHECKING:
    from collections.abc import Sequence

# Packet sizes that a rewrite or a reader keeps structs for; TCP bulk has two, datagrams a handful.
MAX_STRUCTS: Final = 64
_U16: Final = struct.Struct("!H")


class Layout(NamedTuple):
    """The offsets in one family's IP header."""

    header_len: int
    first_end: int
    middle_end: int
    addresses_at: int
    # What the length field, which follows ``first``, does not count.
    uncounted: int
    # Length, middle, tail, sequence number, ACK and offset, flags, window.
    join_fields: struct.Struct


def sum_of(data: bytes) -> int:
    """Return a number that is congruent to the sum of the 16-bit words, modulo 0xFFFF."""
    return int.from_bytes(data, "big")


class Rewrite(ABC):
    """Turns packets like ``before`` into packets like ``after``."""

    def __init__(
        self, layout: Layout, before: bytes, after: bytes, in_prefix: bytes, out_prefix: bytes
    ) -> None:
        self.layout = layout
        proto, header_len = protocol_at(before, 0), layout.header_len
        has_ports = proto in (TCP, UDP)
        self.header_len = header_len
        self.is_tcp = proto == TCP
        self._tail_end = header_len + (4 if has_ports else 0)
        self._checksum_at = header_len + (16 if self.is_tcp else 6)
        self.first = in_prefix + before[: layout.first_end]
        self.middle = before[6 : layout.middle_end]
        self.tail = before[layout.addresses_at : self._tail_end]
        self._out_prefix = out_prefix
        self._new_first = after[: layout.first_end]
        self._new_middle = after[6 : layout.middle_end]
        self._new_tail = after[layout.addresses_at : self._tail_end]
        self.changes_nothing = before == after
        self._l4_delta = (sum_of(self.tail) - sum_of(self._new_tail)) % 0xFFFF if has_ports else 0

    def repeats(self, before: bytes, after: bytes) -> bool:
        """Report whether the two packets differ only in what a rewrite changes."""
        end, rest = self.layout.first_end, self._checksum_at + 2
        return (
            before[0] == after[0]
            and before[end:6] == after[end:6]
            and protocol_at(before, 0) == protocol_at(after, 0)
            and before[rest:] == after[rest:]
        )

    def packet(self, data: bytes) -> bytes:
        """Rewrite one valid packet of this flow, without its prefix."""
        if self.changes_nothing:
            return data
        return self._with_tail(data, self._new_tail, self._l4_delta)

    def datagram_with_ports(self, data: bytes, sport: int, dport: int) -> bytes:
        """Rewrite a UDP datagram between this flow's addresses to have these ports."""
        old = data[self.layout.addresses_at : self._tail_end]
        new = self._new_tail[: -PORTS.size] + PORTS.pack(sport, dport)
        return self._with_tail(data, new, (sum_of(old) - sum_of(new)) % 0xFFFF)

    def _with_tail(self, data: bytes, tail: bytes, l4_delta: int) -> bytes:
        """Replace the IP header and the ports, which changes the checksum by ``l4_delta``."""
        start, end = self._up_to_tail(data), self._tail_end
        if l4_delta:
            at = self._checksum_at
            check = data[at] << 8 | data[at + 1]
            if check or self.is_tcp:
                packed = _U16.pack((check + l4_delta) % 0xFFFF or 0xFFFF)
                return b"".join((start, tail, data[end:at], packed, data[at + 2 :]))
        return b"".join((start, tail, data[end:]))

    @abstractmethod
    def _up_to_tail(self, data: bytes) -> bytes:
        """Return the new IP header of a packet, without the addresses."""

    @abstractmethod
    def is_intact(self, data: bytes) -> bool:
        """Check the length field and, if there is one, the header checksum."""

    @abstractmethod
    def complement(self, length: int) -> int:
        """Return what the sum of an intact TCP packet of this length lacks to be zero."""

    @abstractmethod
    def batch(self, batch: bytes, size: int, prefix: int) -> list[bytes]:
        """Rewrite the datagrams up to the first that is another flow's, corrupt or not plain."""

    @abstractmethod
    def with_ports(self, data: bytes, fields: tuple[Any, ...], sport: int, dport: int) -> bytes:
        """Rewrite a TCP segment with these ``fields`` (see ``shared.py``) to have these ports."""


class OuterReader(ABC):
    """Removes a tunnel's outer headers, which differ from packet to packet, from one flow."""

    @abstractmethod
    def strip(self, batch: bytes, size: int) -> bytes:
        """Return the inner packets up to the first datagram that is another flow's or corrupt."""

    def strip_segments(self, batch: bytes, size: int) -> bytes:
        """Like ``strip``, for a caller that verifies the TCP checksum of each inner packet."""
        return self.strip(batch, size)


class OuterWriter(ABC):
    """Writes a tunnel's outer headers, ``length`` bytes, before the packets of one flow."""

    def __init__(self, length: int) -> None:
        self.length = length

    @abstractmethod
    def wrap(self, packets: Sequence[bytes]) -> list[bytes]:
        """Prepend the outer headers to each packet."""

    @abstractmethod
    def wrap_gso(self, data: bytes, gso_size: int) -> bytes:
        """Prepend the outer headers to one packet, which may be a super-segment."""
