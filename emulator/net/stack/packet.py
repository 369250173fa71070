"""The packet that the packet path works on, and what its stages return.

A ``Packet`` is Linux's sk_buff for one network namespace: a complete IPv4 packet (header and
payload, checksums valid) with what the stack knows of it.  Each stage of the path is given a packet
and returns ``None`` (go on) or a ``Drop``; nothing on this path raises or logs.
"""

from __future__ import annotations

import enum
import struct
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from podwire.emulator.net.stack.flow_cache.log import FlowLog
    from podwire.emulator.net.stack.netfilter.conntrack.table import Connection
    from podwire.emulator.net.stack.trace import Trace

ICMP, IPIP, TCP, UDP = 1, 4, 6, 17
# Of a packet without options: first byte, flags and offset, TTL, protocol, addresses, ports.
_HEADER: Final = struct.Struct("!B5xHBB2xIIHH")


class DropReason(enum.StrEnum):
    """Why a packet ended; each has a counter in its namespace (names after dropreason-core.h)."""

    BAD_CHECKSUM = "bad_checksum"
    BAD_HEADER = "bad_header"
    TTL_EXPIRED = "ttl_expired"
    NO_ROUTE = "no_route"
    BLACKHOLE = "blackhole"
    UNREACHABLE = "unreachable"
    PROHIBITED = "prohibited"
    MARTIAN = "martian"
    NOT_FORWARDING = "not_forwarding"
    DEVICE_DOWN = "device_down"
    NOT_FOR_US = "not_for_us"
    NEIGH_FAILED = "neigh_failed"
    NEIGH_QUEUE_FULL = "neigh_queue_full"
    FDB_MISS = "fdb_miss"
    TOO_BIG = "too_big"
    BAD_VNI = "bad_vni"
    NO_SOCKET = "no_socket"
    SOCKET_BUFFER_FULL = "socket_buffer_full"
    UNKNOWN_PROTOCOL = "unknown_protocol"
    NETFILTER_DROP = "netfilter_drop"
    NETFILTER_REJECT = "netfilter_reject"
    CONNTRACK_FULL = "conntrack_full"
    NAT_EXHAUSTED = "nat_exhausted"
    REASSEMBLY_TIMEOUT = "reassembly_timeout"
    REASSEMBLY_FULL = "reassembly_full"
    LOOP = "loop"
    UNDERLAY_UNKNOWN_PEER = "underlay_unknown_peer"
    QUEUE_FULL = "queue_full"
    LINK_BROKEN = "link_broken"


class Counter:
    """Packets and bytes of one rule, chain policy, device direction or drop reason."""

    __slots__ = ("bytes", "packets")

    def __init__(self) -> None:
        self.packets = 0
        self.bytes = 0

    def add(self, packets: int, octets: int) -> None:
        self.packets += packets
        self.bytes += octets


class Packet:
    """One IPv4 packet inside one namespace.

    ``data`` is the whole packet; ``src dst proto ttl sport dport`` are parsed from it once
    (ports are 0 for protocols without them and for later fragments).  ``replace`` is the only way
    to change the bytes.  With ``gso_size`` non-zero the packet is a TCP super-segment whose
    payload is cut into pieces of that many bytes when it leaves the host, as in Linux.
    """

    __slots__ = (
        "ct",
        "ct_reply",
        "data",
        "dport",
        "dst",
        "flow",
        "gso_size",
        "header_len",
        "in_dev",
        "mark",
        "physdev_in",
        "proto",
        "sport",
        "src",
        "trace",
        "ttl",
    )

    data: bytes
    src: int
    dst: int
    proto: int
    ttl: int
    header_len: int
    sport: int
    dport: int

    def __init__(self, data: bytes, *, in_dev: str = "", gso_size: int = 0) -> None:
        """``data`` must hold a validated IPv4 header (see podwire.emulator.net.wire.ipv4)."""
        self.mark = 0
        self.ct: Connection | None = None
        self.ct_reply = False
        self.in_dev = in_dev
        self.physdev_in = ""
        self.gso_size = gso_size
        self.flow: FlowLog | None = None
        self.trace: Trace | None = None
        self.replace(data)

    def replace(self, data: bytes) -> None:
        """Take new bytes and parse the fields again."""
        self.data = data
        if len(data) >= _HEADER.size:
            first, fragment, self.ttl, proto, self.src, self.dst, self.sport, self.dport = (
                _HEADER.unpack_from(data)
            )
            if first == 0x45 and not fragment & 0x1FFF and proto in (TCP, UDP):
                self.header_len, self.proto = 20, proto
                return
        header_len = (data[0] & 15) * 4
        self.header_len = header_len
        self.ttl = data[8]
        proto = self.proto = data[9]
        self.src = int.from_bytes(data[12:16], "big")
        self.dst = int.from_bytes(data[16:20], "big")
        later_fragment = (data[6] & 0x1F) or data[7]
        if proto in (TCP, UDP) and not later_fragment and len(data) >= header_len + 4:
            self.sport = int.from_bytes(data[header_len : header_len + 2], "big")
            self.dport = int.from_bytes(data[header_len + 2 : header_len + 4], "big")
        else:
            self.sport = self.dport = 0


class Drop(NamedTuple):
    """The packet ends here.  ``detail`` names the rule or route that caused it.

    ``icmp`` is the (type, code) of the ICMP error owed to the sender, ``mtu`` the next-hop MTU for
    fragmentation-needed, ``reset`` True where a TCP RST is owed (REJECT --reject-with tcp-reset).
    """

    reason: DropReason
    detail: str = ""
    icmp: tuple[int, int] | None = None
    mtu: int = 0
    reset: bool = False
