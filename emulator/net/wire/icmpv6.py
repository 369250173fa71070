"""ICMPv6 (RFC 4443).

Its header has the layout of ICMP's, so ``Icmp`` and the field readers of ``icmpv4`` serve both.
Its checksum also covers the pseudo header.
"""

from __future__ import annotations

from typing import Final

from podwire.emulator.net.wire.icmpv4 import Icmp
from podwire.emulator.net.wire.ipv6 import ICMP

HEADER_LEN: Final = 8
UNREACHABLE: Final = 1
PACKET_TOO_BIG: Final = 2
TIME_EXCEEDED: Final = 3
PARAMETER_PROBLEM: Final = 4
ECHO_REQUEST: Final = 128
ECHO_REPLY: Final = 129
ROUTER_SOLICITATION: Final = 133
ROUTER_ADVERTISEMENT: Final = 134
NEIGHBOR_SOLICITATION: Final = 135
NEIGHBOR_ADVERTISEMENT: Final = 136
REDIRECT: Final = 137
# Every type below 128 is an error, also those that are not assigned.
ERROR_TYPES: Final[frozenset[int]] = frozenset(range(128))
# The reply type of each query: echo and node information.
QUERY_REPLY: Final[dict[int, int]] = {ECHO_REQUEST: ECHO_REPLY, 139: 140}
REPLY_QUERY: Final = {reply: query for query, reply in QUERY_REPLY.items()}
# Multicast listener, neighbor and multicast router discovery, which conntrack does not track.
UNTRACKED_TYPES: Final = frozenset((*range(130, 137), 143, 151, 152, 153))
# Codes of UNREACHABLE.
NO_ROUTE: Final = 0
ADMIN_PROHIBITED: Final = 1
BEYOND_SCOPE: Final = 2
ADDRESS: Final = 3
PORT: Final = 4
POLICY_FAILED: Final = 5
REJECT_ROUTE: Final = 6
# Codes of TIME_EXCEEDED.
HOP_LIMIT: Final = 0
REASSEMBLY: Final = 1
# A code of PARAMETER_PROBLEM.
UNKNOWN_NEXT_HEADER: Final = 1


def parse(data: bytes, src: int, dst: int) -> Icmp:
    """Read and check a message; WireError if it is short or corrupt."""
    return Icmp.parse(data, src + dst + ICMP + len(data))


def emit(message: Icmp, src: int, dst: int) -> bytes:
    """Return the bytes of a message between two addresses, checksum included."""
    return message.emit(src + dst + ICMP + HEADER_LEN + len(message.payload))


def next_hop_mtu(data: bytes, at: int) -> int | None:
    """Return the MTU in a "packet too big" error at ``data[at]``; None for other messages."""
    return int.from_bytes(data[at + 4 : at + 8], "big") if data[at] == PACKET_TOO_BIG else None
