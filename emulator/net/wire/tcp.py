"""TCP headers and options (RFC 9293 section 3.1, RFC 7323, RFC 2018)."""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.wire.checksum import adjust, checksum, pseudo_header_sum

HEADER_LEN: Final = 20
PROTO: Final = 6
CHECKSUM_OFFSET: Final = 16
FIN: Final = 0x01
SYN: Final = 0x02
RST: Final = 0x04
PSH: Final = 0x08
ACK: Final = 0x10
URG: Final = 0x20
ECE: Final = 0x40
CWR: Final = 0x80

_HEADER = struct.Struct("!HHIIBBHHH")
_WINDOW_FIELDS = struct.Struct("!4xIIBBH")
OPT_END, OPT_NOP, OPT_MSS, OPT_WSCALE, OPT_SACK_OK, OPT_SACK, OPT_TIMESTAMPS = 0, 1, 2, 3, 4, 5, 8


class Timestamps(NamedTuple):
    """TSval and TSecr of RFC 7323."""

    value: int
    echo: int


class Options(NamedTuple):
    """The options every stack sends.  ``sack`` holds (left, right) edges, at most four."""

    mss: int | None = None
    wscale: int | None = None
    sack_ok: bool = False
    sack: tuple[tuple[int, int], ...] = ()
    timestamps: Timestamps | None = None

    @classmethod
    def parse(cls, data: bytes) -> Options:
        """Decode an option field; malformed ones end it, unknown ones are skipped (as Linux)."""
        mss = wscale = timestamps = None
        sack_ok = False
        sack: tuple[tuple[int, int], ...] = ()
        position, size = 0, len(data)
        while position < size:
            kind = data[position]
            if kind == OPT_END:
                break
            if kind == OPT_NOP:
                position += 1
                continue
            length = data[position + 1] if position + 1 < size else 0
            if length < 2 or position + length > size:
                break
            body = data[position + 2 : position + length]
            if kind == OPT_MSS and length == 4:
                mss = int.from_bytes(body, "big")
            elif kind == OPT_WSCALE and length == 3:
                wscale = body[0]
            elif kind == OPT_SACK_OK and length == 2:
                sack_ok = True
            elif kind == OPT_SACK and length >= 10 and (length - 2) % 8 == 0:
                edges = struct.unpack(f"!{(length - 2) // 4}I", body)
                sack = tuple(zip(edges[::2], edges[1::2], strict=True))
            elif kind == OPT_TIMESTAMPS and length == 10:
                timestamps = Timestamps(*struct.unpack("!II", body))
            position += length
        return cls(mss, wscale, sack_ok, sack, timestamps)

    def emit(self) -> bytes:
        """Encode, padded to a multiple of four bytes in the order Linux uses."""
        out = bytearray()
        if self.mss is not None:
            out += struct.pack("!BBH", OPT_MSS, 4, self.mss)
        if self.timestamps is not None:
            # SACK-permitted takes the place of the two NOPs that align the timestamps.
            out += bytes((OPT_SACK_OK, 2)) if self.sack_ok else bytes((OPT_NOP, OPT_NOP))
            out += struct.pack("!BBII", OPT_TIMESTAMPS, 10, *self.timestamps)
        elif self.sack_ok:
            out += bytes((OPT_NOP, OPT_NOP, OPT_SACK_OK, 2))
        if self.wscale is not None:
            out += bytes((OPT_NOP, OPT_WSCALE, 3, self.wscale))
        if self.sack:
            out += bytes((OPT_NOP, OPT_NOP, OPT_SACK, 2 + 8 * len(self.sack)))
            for left, right in self.sack:
                out += struct.pack("!II", left, right)
        return bytes(out)


class Tcp(NamedTuple):
    """A segment; ``window`` is the field of the wire (not scaled)."""

    sport: int
    dport: int
    seq: int
    ack: int
    flags: int
    window: int
    payload: bytes = b""
    options: Options = Options()
    urgent: int = 0

    @classmethod
    def parse(cls, data: bytes, src: int, dst: int, *, verify: bool = True) -> Tcp:
        """Parse a segment; ``verify=False`` accepts any checksum, as a super-segment needs."""
        if len(data) < HEADER_LEN:
            raise WireError(f"truncated TCP header: {len(data)} bytes of {HEADER_LEN}")
        sport, dport, seq, ack, offset, flags, window, _, urgent = _HEADER.unpack_from(data)
        start = (offset >> 4) * 4
        if not HEADER_LEN <= start <= len(data):
            raise WireError(f"TCP data offset {start} in {len(data)} bytes")
        if verify and checksum(data, pseudo_header_sum(src, dst, PROTO, len(data))):
            raise WireError("bad TCP checksum")
        options = Options.parse(data[HEADER_LEN:start])
        return cls(sport, dport, seq, ack, flags, window, data[start:], options, urgent)

    def emit(self, src: int, dst: int) -> bytes:
        """Return the bytes, checksum included; WireError if the options exceed 40 bytes."""
        options = self.options.emit()
        if len(options) > 40:
            raise WireError(f"TCP options of {len(options)} bytes: the maximum is 40")
        offset = (HEADER_LEN + len(options)) << 2
        head = _HEADER.pack(
            *(self.sport, self.dport, self.seq, self.ack, offset, self.flags, self.window),
            *(0, self.urgent),
        )
        data = b"".join((head, options, self.payload))
        value = checksum(data, pseudo_header_sum(src, dst, PROTO, len(data)))
        return b"".join((data[:16], value.to_bytes(2, "big"), data[18:]))


# The following functions read a segment that starts at ``data[at]`` and may be truncated.


def header_length(data: bytes, at: int) -> int:
    """Return the length of the header, including options; 0 if its fixed part is truncated."""
    return (data[at + 12] >> 4) * 4 if len(data) >= at + HEADER_LEN else 0


def flags_of(data: bytes, at: int) -> int:
    """Return the flags; 0 if the segment ends before them."""
    return data[at + 13] if len(data) > at + 13 else 0


def seq_of(data: bytes, at: int) -> int:
    """Return the sequence number, which is within the 8 bytes that an ICMP error quotes."""
    return int.from_bytes(data[at + 4 : at + 8], "big")


def ack_of(data: bytes, at: int) -> int:
    """Return the acknowledgment number."""
    return int.from_bytes(data[at + 8 : at + 12], "big")


def window_fields(data: bytes, at: int) -> tuple[int, int, int, int, int]:
    """Return a complete segment's sequence and ACK numbers, flags, window and payload length."""
    seq, ack, offset, flags, window = _WINDOW_FIELDS.unpack_from(data, at)
    return seq, ack, flags, window, len(data) - at - (offset >> 4) * 4


def window_scale(data: bytes, at: int) -> int:
    """Return the value of the window scale option; -1 if there is none."""
    position = _find_option(data, at, OPT_WSCALE)
    if position is None or position + 3 > len(data) or data[position + 1] != 3:
        return -1
    return data[position + 2]


def has_option(data: bytes, at: int, wanted: int) -> bool:
    """Return True if the header has an option of the given kind."""
    return _find_option(data, at, wanted) is not None


def _find_option(data: bytes, at: int, wanted: int) -> int | None:
    end = min(at + header_length(data, at), len(data))
    at += HEADER_LEN
    while at < end:
        kind = data[at]
        if kind == wanted:
            return at
        if kind == OPT_END:
            return None
        at += 1 if kind == OPT_NOP or at + 1 >= end else max(data[at + 1], 2)
    return None


def other_fields(data: bytes, at: int) -> tuple[int, int, int]:
    """Return the reserved bits, the window and the urgent pointer of a complete header."""
    _, _, _, _, offset, _, window, _, urgent = _HEADER.unpack_from(data, at)
    return offset & 0xF, window, urgent


def mss_of(data: bytes, at: int) -> int | None:
    """Return the value of the MSS option, or None without a valid one."""
    position = _find_option(data, at, OPT_MSS)
    end = min(at + header_length(data, at), len(data))
    if position is None or position + 4 > end or data[position + 1] != 4:
        return None
    return int.from_bytes(data[position + 2 : position + 4], "big")


def with_lower_mss(data: bytes, at: int, mss: int) -> bytes:
    """Lower the MSS option to ``mss`` and adjust the checksum; a smaller one, or none, is kept."""
    position, old = _find_option(data, at, OPT_MSS), mss_of(data, at)
    if position is None or old is None or old <= mss:
        return data
    # A value at an odd offset is in the sum with its bytes swapped.
    shift = 8 * ((position - at) & 1)
    sum_at = at + CHECKSUM_OFFSET
    value = adjust(int.from_bytes(data[sum_at : sum_at + 2], "big"), old << shift, mss << shift)
    head = data[:sum_at] + value.to_bytes(2, "big") + data[sum_at + 2 : position + 2]
    return head + mss.to_bytes(2, "big") + data[position + 4 :]
