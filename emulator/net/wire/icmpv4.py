"""ICMP (RFC 792; next-hop MTU of RFC 1191)."""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.wire.checksum import checksum

HEADER_LEN: Final = 8
CHECKSUM_OFFSET: Final = 2
ECHO_REPLY: Final = 0
UNREACHABLE: Final = 3
SOURCE_QUENCH: Final = 4
REDIRECT: Final = 5
ECHO_REQUEST: Final = 8
TIME_EXCEEDED: Final = 11
PARAMETER_PROBLEM: Final = 12
ERROR_TYPES: Final[frozenset[int]] = frozenset(
    (UNREACHABLE, SOURCE_QUENCH, REDIRECT, TIME_EXCEEDED, PARAMETER_PROBLEM)
)
# The reply type of each query: echo, timestamp, information and address mask.
QUERY_REPLY: Final[dict[int, int]] = {8: 0, 13: 14, 15: 16, 17: 18}
REPLY_QUERY: Final = {reply: query for query, reply in QUERY_REPLY.items()}
# The types that have an identifier.
QUERY_TYPES: Final = frozenset((*QUERY_REPLY, *REPLY_QUERY))
# Codes of UNREACHABLE (RFC 792, RFC 1122 section 3.2.2.1, RFC 1812 section 5.2.7.1).
NET: Final = 0
HOST: Final = 1
PROTOCOL: Final = 2
PORT: Final = 3
FRAG_NEEDED: Final = 4
NET_PROHIBITED: Final = 9
HOST_PROHIBITED: Final = 10
ADMIN_PROHIBITED: Final = 13
# Codes of TIME_EXCEEDED.
TTL: Final = 0
REASSEMBLY: Final = 1

_HEADER: Final = struct.Struct("!BBHI")


class Icmp(NamedTuple):
    """A message; ``rest`` is the second word of its header, whose meaning depends on the type."""

    type: int
    code: int
    rest: int
    payload: bytes

    @classmethod
    def parse(cls, data: bytes, pseudo_sum: int = 0) -> Icmp:
        """Read and check a message; WireError if short or corrupt."""
        if len(data) < HEADER_LEN:
            raise WireError(f"truncated ICMP header: {len(data)} bytes of {HEADER_LEN}")
        if checksum(data, pseudo_sum):
            raise WireError("bad ICMP checksum")
        kind, code, _, rest = _HEADER.unpack_from(data)
        return cls(kind, code, rest, data[HEADER_LEN:])

    def emit(self, pseudo_sum: int = 0) -> bytes:
        """Return the bytes, checksum included; only ICMPv6 has a ``pseudo_sum``."""
        data = _HEADER.pack(self.type, self.code, 0, self.rest) + self.payload
        return data[:2] + checksum(data, pseudo_sum).to_bytes(2, "big") + data[4:]

    @property
    def ident(self) -> int:
        """Identifier of an echo."""
        return self.rest >> 16

    @property
    def seq(self) -> int:
        """Sequence number of an echo."""
        return self.rest & 0xFFFF

    @property
    def mtu(self) -> int:
        """Next-hop MTU of a fragmentation-needed message, 0 from routers older than RFC 1191."""
        return self.rest & 0xFFFF


def echo_request(ident: int, seq: int, payload: bytes = b"") -> Icmp:
    """Return an echo request."""
    return Icmp(ECHO_REQUEST, 0, ident << 16 | seq, payload)


def error(kind: int, code: int, quoted: bytes, *, mtu: int = 0) -> Icmp:
    """Return an error about the packet whose first bytes are ``quoted``."""
    return Icmp(kind, code, mtu, quoted)


def echo_reply(data: bytes, at: int) -> bytes:
    """Return the reply to the echo request at ``data[at]``, with the checksum adjusted."""
    value = (data[at + 2] << 8 | data[at + 3]) + 0x800
    value = (value & 0xFFFF) + (value >> 16)
    return b"".join((b"\x00\x00", value.to_bytes(2, "big"), data[at + 4 :]))


def type_and_code(data: bytes, at: int) -> tuple[int, int]:
    """Return the type and code of the message at ``data[at]``, which has at least two bytes."""
    return data[at], data[at + 1]


def ident_of(data: bytes, at: int) -> int:
    """Return the identifier of the query or reply at ``data[at]``."""
    return data[at + 4] << 8 | data[at + 5]


def seq_of(data: bytes, at: int) -> int:
    """Return the sequence number of the query or reply at ``data[at]``."""
    return data[at + 6] << 8 | data[at + 7]


def gateway_of(data: bytes, at: int) -> int:
    """Return the new gateway of the redirect at ``data[at]``."""
    return int.from_bytes(data[at + 4 : at + 8], "big")


def next_hop_mtu(data: bytes, at: int) -> int | None:
    """Return the MTU in a fragmentation-needed error at ``data[at]``; None for other messages."""
    if data[at] != UNREACHABLE or data[at + 1] != FRAG_NEEDED:
        return None
    return data[at + 6] << 8 | data[at + 7]
