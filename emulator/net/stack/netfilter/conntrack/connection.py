"""One tracked connection, and the classification of single packets for connection tracking."""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.addr import IP_MAX
from podwire.emulator.net.stack.ip.family import family_of
from podwire.emulator.net.stack.netfilter.conntrack.tcp_states import (
    FIN,
    PSH,
    RST,
    SYN,
    VALID_FLAGS,
    Segment,
    TcpState,
)
from podwire.emulator.net.stack.packet import ICMP, ICMPV6, TCP, UDP, Packet
from podwire.emulator.net.wire import icmpv4, icmpv6, tcp, udp
from podwire.emulator.net.wire.checksum import checksum

if TYPE_CHECKING:
    from podwire.emulator.net.stack.netfilter.conntrack.tcp_window import Side

# Traffic both ways for longer than this makes UDP a stream (nf_conntrack_proto_udp.c).
UDP_STREAM_AFTER_S: Final = 2.0

# By protocol, the types of ICMP queries and replies, each with that of the other direction.
_OPPOSITE_TYPES: Final[dict[int, dict[int, int]]] = {
    ICMP: {**icmpv4.QUERY_REPLY, **icmpv4.REPLY_QUERY},
    ICMPV6: {**icmpv6.QUERY_REPLY, **{b: a for a, b in icmpv6.QUERY_REPLY.items()}},
}


def is_icmp(proto: int, ip: int) -> bool:
    """Return True if ``proto`` is ICMP in the IP version of an address."""
    return proto == (ICMPV6 if ip > IP_MAX else ICMP)


class Tuple(NamedTuple):
    """One direction of a connection, as its packets look on the wire.

    TCP and UDP: ports.  ICMP queries: ``sport`` is the identifier and ``dport`` type << 8 | code.
    Other protocols: both are 0.
    """

    proto: int
    src: int
    dst: int
    sport: int
    dport: int

    def inverse(self) -> Tuple:
        """Return the tuple of a reply."""
        proto, src, dst, sport, dport = self
        if proto in _OPPOSITE_TYPES and is_icmp(proto, src):
            kind = _OPPOSITE_TYPES[proto].get(dport >> 8, dport >> 8)
            return Tuple(proto, dst, src, sport, kind << 8 | dport & 0xFF)
        return tuple.__new__(Tuple, (proto, dst, src, dport, sport))


# IPS_* of linux/netfilter/nf_conntrack_common.h.
EXPECTED, SEEN_REPLY, ASSURED, CONFIRMED = 1, 2, 4, 8
SRC_NAT, DST_NAT, SRC_NAT_DONE, DST_NAT_DONE, DYING = 16, 32, 128, 256, 512
NAT_MASK: Final = SRC_NAT | DST_NAT
STEADY: Final = SEEN_REPLY | CONFIRMED


class CtState(enum.IntFlag):
    """The states -m conntrack --ctstate distinguishes."""

    INVALID = 1
    NEW = 2
    ESTABLISHED = 4
    RELATED = 8
    UNTRACKED = 16
    SNAT = 32
    DNAT = 64


CT_INVALID, CT_NEW, CT_ESTABLISHED, CT_RELATED, CT_UNTRACKED = 1, 2, 4, 8, 16


class Connection:
    """One tracked connection.

    ``original`` and ``reply`` are its two tuples; ``status`` holds SEEN_REPLY and the like;
    ``packets`` and ``octets`` count [original, reply]; ``expire_at`` is on the kernel's clock.
    ``steady`` is True while a plain packet of either direction would only refresh it: no TCP state
    to change, the peer has replied, the entry is in the table.
    """

    __slots__ = (
        "bad_checksum_until",
        "client",
        "closing",
        "expire_at",
        "ident",
        "last_end",
        "last_reply",
        "last_segment",
        "mark",
        "masquerade_dev",
        "octets",
        "offloaded",
        "original",
        "packets",
        "proto",
        "reply",
        "server",
        "status",
        "steady",
        "stream_at",
        "tcp_state",
        "timeout_s",
    )

    def __init__(self, original: Tuple, *, ident: int = 0, now: float = 0.0) -> None:
        self.ident = ident
        self.proto = original.proto
        self.original = original
        self.reply = original.inverse()
        self.status = 0
        self.mark = 0
        self.masquerade_dev = ""
        self.tcp_state = TcpState.NONE
        # TCP: a FIN was seen; kind and direction of the last segment; the sequence number after
        # the last one that was let through without changing the state.
        self.closing = False
        self.last_segment = Segment.NONE
        self.last_reply = False
        self.last_end = 0
        # TCP: the windows of both ends, each from its SYN on; unknown windows are not checked.
        self.client: Side | None = None
        self.server: Side | None = None
        # The flow cache has taken over: not every packet is tracked.
        self.offloaded = False
        # See the incident vxlan-checksum.
        self.bad_checksum_until = 0.0
        self.timeout_s = 0.0
        self.expire_at = now
        self.stream_at = now + UDP_STREAM_AFTER_S
        self.steady = False
        self.packets = [0, 0]
        self.octets = [0, 0]

    def refresh(self, now: float, packets: int, octets: int, reply: bool = False) -> bool:
        """Account for packets of the fast path; False if they have to take the slow path.

        If it returns False, it has changed nothing.
        """
        if not self.steady or now >= self.expire_at:
            return False
        if self.proto == UDP and now >= self.stream_at and not self.status & ASSURED:
            # It becomes a stream, which has another timeout and is an event.
            return False
        self.expire_at = now + self.timeout_s
        side = 1 if reply else 0
        self.packets[side] += packets
        self.octets[side] += octets
        return True


# What Packet.ct is after -j NOTRACK: a connection that is in no table and never steady.
UNTRACKED: Final = Connection(Tuple(0, 0, 0, 0, 0))


def is_sound(packet: Packet) -> bool:
    """False for a packet whose transport header contradicts itself: it is INVALID.

    Checksums are the stack's to verify, except a SYN's, on which window tracking depends.
    """
    data, at = packet.data, packet.header_len
    if packet.proto == TCP:
        if not tcp.HEADER_LEN <= tcp.header_length(data, at) <= len(data) - at:
            return False
        flags = tcp.flags_of(data, at)
        if flags & SYN and checksum(data[at:], packet.src + packet.dst + TCP + len(data) - at):
            return False
        return flags & ~PSH & 0x3F in VALID_FLAGS
    if packet.proto == UDP:
        return udp.length_of(data, at) != 0
    return True


def tuple_of(packet: Packet) -> Tuple | None:
    """Return the tuple of a packet; None for what cannot be tracked (ICMP errors, garbage)."""
    proto = packet.proto
    if proto in (TCP, UDP):
        return tuple.__new__(Tuple, (proto, packet.src, packet.dst, packet.sport, packet.dport))
    if is_icmp(proto, packet.src):
        data, at = packet.data, packet.header_len
        if len(data) < at + icmpv4.HEADER_LEN or data[at] not in _OPPOSITE_TYPES[proto]:
            return None
        kind, code = icmpv4.type_and_code(data, at)
        return Tuple(proto, packet.src, packet.dst, icmpv4.ident_of(data, at), kind << 8 | code)
    return Tuple(proto, packet.src, packet.dst, 0, 0)


def quoted_tuple(packet: Packet) -> Tuple | None:
    """Return the tuple of the packet an ICMP error quotes; None if too little of it is there."""
    quoted = packet.quoted()
    if quoted is None or not is_icmp(packet.proto, quoted.src):
        return None
    # Ports are in the first four bytes; tuple_of checks for more where it needs more.
    return tuple_of(quoted) if quoted.payload_len >= 4 else None


def is_icmp_error(packet: Packet) -> bool:
    """True for the ICMP types that report trouble with another packet."""
    return (
        packet.proto in _OPPOSITE_TYPES and icmp_type(packet) in family_of(packet.src).error_types
    )


def icmp_type(packet: Packet) -> int:
    """Return the type of an ICMP or ICMPv6 message; -1 for other packets."""
    icmp = ICMPV6 if packet.src > IP_MAX else ICMP
    if packet.proto == icmp and len(packet.data) > packet.header_len:
        return packet.data[packet.header_len]
    return -1


def is_plain(packet: Packet) -> bool:
    """True unless the packet may change its connection: SYN, FIN, RST or an ICMP error."""
    if packet.proto == TCP:
        return not tcp.flags_of(packet.data, packet.header_len) & (SYN | FIN | RST)
    return not is_icmp_error(packet)


def ct_state(packet: Packet) -> int:
    """Return the CtState bit of a packet, without the NAT bits."""
    connection = packet.ct
    if connection is None:
        return CT_INVALID
    if connection is UNTRACKED:
        return CT_UNTRACKED
    if is_icmp_error(packet):
        return CT_RELATED
    if packet.ct_reply or connection.status & SEEN_REPLY:
        return CT_ESTABLISHED
    return CT_NEW


def segment_end(packet: Packet) -> int:
    """Return the sequence number after a segment."""
    data, at = packet.data, packet.header_len
    flags = tcp.flags_of(data, at)
    length = len(data) - at - tcp.header_length(data, at)
    return tcp.seq_of(data, at) + length + bool(flags & SYN) + (flags & FIN) & 0xFFFFFFFF
