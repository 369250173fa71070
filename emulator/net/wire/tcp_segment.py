"""TCP segments as the TCP state machine sees them, and their encoding (RFC 9293 section 3.1).

This is the codec of the hot path: one ``struct`` call per header, and options are parsed only if
present.  Sequence numbers are the 32-bit values on the wire; ``sock/tcp_input.py`` unwraps them.
"""

from __future__ import annotations

import functools
import struct
from typing import Final, NamedTuple

from podwire.emulator.net.addr import IP_MAX, V6
from podwire.emulator.net.wire.checksum import checksum
from podwire.emulator.net.wire.ipv4 import DEFAULT_TTL
from podwire.emulator.net.wire.tcp import ACK, FIN, PSH, RST, SYN, URG, Options
from podwire.emulator.net.wire.tcp import PROTO as TCP_PROTO

SEQ_MASK: Final = 0xFFFFFFFF

_TCP = struct.Struct("!HHIIBBHHH")
# Version+IHL, TOS, total length | id, DF | TTL, protocol, checksum | source | destination
_IP_TCP = struct.Struct("!BBHHHBBHIIHHIIBBHHH")
# Version, class and label | payload length, next header, hop limit | source | destination
_IPV6_TCP = struct.Struct("!IHBB16s16sHHIIBBHHH")

_FLAG_LETTERS: Final = ((SYN, "S"), (FIN, "F"), (RST, "R"), (PSH, "P"), (ACK, "."), (URG, "U"))


NO_OPTIONS: Final = Options()
# Nearly all SYNs have the same options.
_parse_options: Final = functools.lru_cache(maxsize=16)(Options.parse)
_emit_options: Final = functools.lru_cache(maxsize=16)(Options.emit)


class Segment(NamedTuple):
    """One segment, or with ``gso_size`` > 0 a super-segment of segments of that many bytes.

    ``window`` is the field as on the wire (not scaled).  Data segments are made by
    ``tuple.__new__``: a named tuple's own is a function of Python, also in compiled code.
    """

    seq: int
    ack: int
    flags: int
    window: int
    payload: bytes = b""
    options: Options = NO_OPTIONS
    gso_size: int = 0

    @property
    def length(self) -> int:
        """Sequence space it takes: payload plus one each for SYN and FIN (SEG.LEN)."""
        return len(self.payload) + (self.flags & SYN != 0) + (self.flags & FIN != 0)

    def __str__(self) -> str:
        letters = "".join(letter for bit, letter in _FLAG_LETTERS if self.flags & bit)
        return f"[{letters}] seq {self.seq} ack {self.ack} win {self.window} len {self.length}"


def parse_segment(data: bytes, offset: int, src: int, dst: int, gso_size: int) -> Segment | None:
    """Read the TCP segment at ``offset`` of an IP packet; None if malformed or corrupt.

    A super-segment (``gso_size`` > 0) was verified segment by segment when it was coalesced, or
    never left this host: its checksum field means nothing, as with Linux's CHECKSUM_PARTIAL.
    """
    end = 40 + (data[4] << 8 | data[5]) if dst > IP_MAX else (data[2] << 8 | data[3]) or len(data)
    if end > len(data) or end - offset < 20:
        return None
    _, _, seq, ack, doff, flags, window, _, _ = _TCP.unpack_from(data, offset)
    header = (doff >> 4) * 4
    start = offset + header
    if header < 20 or start > end:
        return None
    if not gso_size and checksum(data[offset:end], src + dst + TCP_PROTO + end - offset):
        return None
    options = NO_OPTIONS if header == 20 else _parse_options(data[offset + 20 : start])
    fields = (seq, ack, flags & 0x3F, window, data[start:end], options, gso_size)
    return tuple.__new__(Segment, fields)


def emit_packet(
    src: int, dst: int, sport: int, dport: int, ident: int, segment: Segment, ttl: int = DEFAULT_TTL
) -> bytes:
    """Return the whole IP packet of a segment with valid checksums; IPv4 has DF and ``ident``.

    In a super-segment the TCP checksum field is left 0: segmentation computes it for each segment.
    """
    seq, ack, flags, window, payload, options, gso_size = segment
    tail = b"" if options is NO_OPTIONS else _emit_options(options)
    length = 20 + len(tail) + len(payload)
    doff = (5 + len(tail) // 4) << 4
    tcp_checksum = 0
    if not gso_size:
        pseudo = src + dst + TCP_PROTO + length
        initial = pseudo + sport + dport + seq + ack + (doff << 8 | flags) + window
        tcp_checksum = checksum(tail + payload if tail else payload, initial)
    if dst > IP_MAX:
        header = _IPV6_TCP.pack(
            0x60000000, length, TCP_PROTO, ttl,
            (src ^ V6).to_bytes(16, "big"), (dst ^ V6).to_bytes(16, "big"),
            sport, dport, seq, ack, doff, flags, window, tcp_checksum, 0,
        )  # fmt: skip
        return b"".join((header, tail, payload))
    total = 20 + length
    # Numbers of 32 bits count as their halves would, for all sums are modulo 0xFFFF.
    header_sum = 0x4500 + total + ident + 0x4000 + (ttl << 8 | TCP_PROTO) + src + dst
    ip_checksum = (header_sum % 0xFFFF or 0xFFFF) ^ 0xFFFF
    header = _IP_TCP.pack(
        0x45, 0, total, ident, 0x4000, ttl, TCP_PROTO, ip_checksum, src, dst,
        sport, dport, seq, ack, doff, flags, window, tcp_checksum, 0,
    )  # fmt: skip
    return b"".join((header, tail, payload))
