"""IPv6 (RFC 8200): validation, header fields, extension headers and fragmentation.

Addresses are tagged with ``V6``.  The field readers take a packet of at least ``HEADER_LEN`` bytes.
It may be truncated after that, as in a capture or an ICMP error.
"""

from __future__ import annotations

import struct
from typing import Final

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.addr import V6, Addr
from podwire.emulator.net.wire.ipv4 import DEFAULT_TTL, DF, MF

HEADER_LEN: Final = 40
FRAGMENT_HEADER_LEN: Final = 8
MAX_PAYLOAD: Final = 65535
MAX_LENGTH: Final = HEADER_LEN + MAX_PAYLOAD
MIN_MTU: Final = 1280
# Values of the next header field.
HOP_BY_HOP: Final = 0
ROUTING: Final = 43
FRAGMENT: Final = 44
ICMP: Final = 58
NO_NEXT_HEADER: Final = 59
DESTINATION_OPTIONS: Final = 60
EXTENSIONS: Final = frozenset((HOP_BY_HOP, ROUTING, FRAGMENT, DESTINATION_OPTIONS))

ALL_NODES: Final = V6 | 0xFF02 << 112 | 1
ALL_ROUTERS: Final = V6 | 0xFF02 << 112 | 2
LINK_LOCAL: Final = V6 | 0xFE80 << 112
MULTICAST: Final = V6 | 0xFF00 << 112
_SOLICITED_NODE: Final = V6 | 0xFF02 << 112 | 0x1FF << 24

# Without extension headers: next header, hop limit, packed addresses, TCP or UDP ports.
PLAIN_HEADER: Final[struct.Struct] = struct.Struct("!6xBB16s16sHH")
_FIXED: Final = struct.Struct("!IHBB")
_FRAGMENT: Final = struct.Struct("!BxHI")
_NEXT_HEADER_AT: Final = 6


def _walk(data: bytes) -> tuple[int, int, int]:
    """Skip the extension headers.

    Returns the offset of the payload, of the field with its protocol, and of the fragment header
    (0 without one).  The walk ends at a truncated header, and after that of a later fragment.
    """
    at, field, fragment_at = HEADER_LEN, _NEXT_HEADER_AT, 0
    while data[field] in EXTENSIONS and at + 8 <= len(data):
        is_fragment = data[field] == FRAGMENT
        length = FRAGMENT_HEADER_LEN if is_fragment else (data[at + 1] + 1) * 8
        if at + length > len(data) or (is_fragment and fragment_at):
            break
        field, at = at, at + length
        if is_fragment:
            fragment_at = field
            if data[field + 2] or data[field + 3] & 0xF8:
                break
    return at, field, fragment_at


def fields(data: bytes) -> tuple[int, int, int, int, Addr, Addr]:
    """Return the same fields as ``ipv4.fields``, with the extension headers counted as header.

    The flags-and-offset word has IPv4's layout.  DF is always set, since routers never fragment.
    """
    at, proto, frag = HEADER_LEN, data[6], DF
    if proto in EXTENSIONS:
        at, field, fragment_at = _walk(data)
        proto = data[field]
        if fragment_at:
            word = data[fragment_at + 2] << 8 | data[fragment_at + 3]
            frag |= word >> 3 | (MF if word & 1 else 0)
    return at, frag, data[7], proto, source(data), destination(data)


def has_header(data: bytes) -> bool:
    """Return True if ``data`` starts with the fixed IPv6 header."""
    return len(data) >= HEADER_LEN and data[0] >> 4 == 6


def total_length(data: bytes) -> int:
    """Return the length of the packet according to its payload length field."""
    return HEADER_LEN + (data[4] << 8 | data[5])


def tos_of(data: bytes) -> int:
    """Return the traffic class."""
    return (data[0] & 15) << 4 | data[1] >> 4


def flow_label(data: bytes) -> int:
    """Return the flow label."""
    return int.from_bytes(data[1:4], "big") & 0xFFFFF


def source(data: bytes) -> Addr:
    """Return the source address."""
    return Addr(V6 | int.from_bytes(data[8:24], "big"))


def destination(data: bytes) -> Addr:
    """Return the destination address."""
    return Addr(V6 | int.from_bytes(data[24:40], "big"))


def first_next_header(data: bytes) -> int:
    """Return the next header field of the fixed header."""
    return data[_NEXT_HEADER_AT]


def protocol_offset(data: bytes) -> int:
    """Return the offset of the next header field that names the upper-layer protocol."""
    return _walk(data)[1]


def validate(data: bytes) -> bytes:
    """Return the packet without padding; raises WireError if it is invalid (ip6_rcv_core)."""
    size = len(data)
    if size < HEADER_LEN:
        raise WireError(f"truncated IPv6 header: {size} bytes of {HEADER_LEN}")
    if data[0] >> 4 != 6:
        raise WireError(f"IP version {data[0] >> 4} is not 6")
    total = total_length(data)
    if total > size:
        raise WireError(f"truncated IPv6 packet: {size} bytes of {total}")
    return data if total == size else data[:total]


def build(
    src: int, dst: int, proto: int, payload: bytes, *, ttl: int = DEFAULT_TTL, tos: int = 0
) -> bytes:
    """Return a packet with flow label 0; WireError if its payload exceeds 65,535 bytes."""
    if len(payload) > MAX_PAYLOAD:
        raise WireError(f"IPv6 payload of {len(payload)} bytes: the maximum is {MAX_PAYLOAD}")
    fixed = _FIXED.pack(6 << 28 | tos << 20, len(payload), proto, ttl)
    ends = (src ^ V6).to_bytes(16, "big") + (dst ^ V6).to_bytes(16, "big")
    return b"".join((fixed, ends, payload))


def decrement_ttl(data: bytes) -> bytes:
    """Return the packet with its hop limit, which is at least 1, reduced by one."""
    return b"".join((data[:7], bytes((data[7] - 1,)), data[8:]))


def with_payload_length(header: bytes, length: int) -> bytes:
    """Return a header, and whatever follows it, with another payload length field."""
    return b"".join((header[:4], length.to_bytes(2, "big"), header[6:]))


def fragment_of(data: bytes) -> tuple[int, int, bool] | None:
    """Return the identification, the offset in bytes and the M flag; None if not a fragment."""
    at = _walk(data)[2]
    if not at:
        return None
    _, word, ident = _FRAGMENT.unpack_from(data, at)
    return ident, word & 0xFFF8, bool(word & 1)


def split_fragment(data: bytes) -> tuple[bytes, bytes]:
    """Return a fragment's headers as they were before fragmentation, and its share of the rest."""
    at = _walk(data)[2]
    field = protocol_offset(data[:at])
    header = b"".join((data[:field], data[at : at + 1], data[field + 1 : at]))
    return header, data[at + FRAGMENT_HEADER_LEN :]


def fragment(data: bytes, mtu: int, ident: int) -> list[bytes]:
    """Split a packet that is not a fragment into fragments of at most ``mtu`` bytes.

    Raises WireError if the headers that every fragment repeats leave no space for data.
    """
    # Hop-by-hop and routing headers are repeated, with everything before them (RFC 8200 4.5).
    end, field = HEADER_LEN, _NEXT_HEADER_AT
    at, kind, last = end, data[field], _walk(data)[0]
    while at < last and kind != FRAGMENT:
        following = at + (data[at + 1] + 1) * 8
        if kind != DESTINATION_OPTIONS:
            end, field = following, at
        at, kind = following, data[at]
    header = b"".join((data[:field], bytes((FRAGMENT,)), data[field + 1 : end]))
    space = (mtu - end - FRAGMENT_HEADER_LEN) & ~7
    if space <= 0:
        raise WireError(f"IPv6 headers of {end} bytes do not fit into fragments")
    out: list[bytes] = []
    for start in range(end, len(data), space):
        word = start - end | (start + space < len(data))
        body = _FRAGMENT.pack(data[field], word, ident) + data[start : start + space]
        out.append(with_payload_length(header, end - HEADER_LEN + len(body)) + body)
    return out


def link_local(mac: bytes) -> Addr:
    """Return the address in fe80::/64 with the modified EUI-64 of a MAC address (RFC 4291)."""
    return Addr(LINK_LOCAL | int.from_bytes(mac[:3] + b"\xff\xfe" + mac[3:], "big") ^ 2 << 56)


def solicited_node(ip: int) -> Addr:
    """Return the multicast group that receives the neighbor solicitations for an address."""
    return Addr(_SOLICITED_NODE | ip & 0xFFFFFF)


def multicast_mac(ip: int) -> bytes:
    """Return the MAC address of a multicast group (RFC 2464 section 7)."""
    return b"\x33\x33" + (ip & 0xFFFFFFFF).to_bytes(4, "big")
