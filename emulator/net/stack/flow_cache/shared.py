"""Entries that all connections between a client and a server share, like megaflows in OVS.

Most connections end after a few segments, so an entry for each would cost more than it saves.  But
their paths are the same unless a stage reads the client's port or the flags (see ``FlowLog``).  A
shared entry repeats such a path for any segment.  Connection tracking is not skipped: it checks
every segment and supplies the translated ports.  The segment that opens a tracked connection always
takes the slow path, where the rules decide on it.

UDP is treated alike, because each DNS lookup is a new connection.  Its datagrams count as segments
here.  Only tracked ones share entries: without the server's port, one could be a tunnel's.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.net.addr import IP_MAX, V6
from podwire.emulator.net.stack.flow_cache.entry import FlowEntry
from podwire.emulator.net.stack.flow_cache.ipv4.rewrite import SEGMENT_FIELDS
from podwire.emulator.net.stack.flow_cache.keys import PLAIN_FLAGS, is_global_ipv6
from podwire.emulator.net.stack.netfilter.conntrack.connection import NAT_MASK, SEEN_REPLY
from podwire.emulator.net.stack.packet import TCP, UDP, Packet

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.tunnel import Vxlan
    from podwire.emulator.net.stack.flow_cache.log import FlowLog
    from podwire.emulator.net.stack.flow_cache.rewrite import Rewrite
    from podwire.emulator.net.stack.netfilter.conntrack.table import Connection, ConntrackTable

# The results of ``SharedEntries.run``: the segment was handled; it needs the slow path; it needs
# the slow path and a log for ``learn``.
TAKEN: Final = 0
UNSHARED: Final = 1
UNKNOWN: Final = 2
# Paths and entries of one kernel, about 2 kB each.  When there are more, all are forgotten.
MAX_SHARED: Final = 4096
# After this many segments in one direction, a tracked connection gets a faster, dedicated entry.
LONG_FLOW_SEGMENTS: Final = 16

_HEADERS_LEN: Final = 40
_IPV6_SEGMENT: Final = struct.Struct("!IHBB16s16sHH9sBHH")


def _ipv6_fields(data: bytes) -> tuple[Any, ...] | None:
    """Return the ``SEGMENT_FIELDS`` of an IPv6 segment, with 0 for the missing ones; else None."""
    if len(data) < 60 or data[6] not in (TCP, UDP) or not is_global_ipv6(data, 0):
        return None
    first, length, proto, hop_limit, src, dst, *tcp = _IPV6_SEGMENT.unpack_from(data)
    if length != len(data) - 40:
        return None
    source, destination = V6 | int.from_bytes(src, "big"), V6 | int.from_bytes(dst, "big")
    return (first, length, 0, 0, hop_limit << 8 | proto, 0, source, destination, *tcp)


class SharedEntry(FlowEntry):
    """Rewrites the IP header like any entry, and takes the ports from the connection."""

    __slots__ = ("source_port", "vxlan")

    def __init__(self, rewrite: Rewrite, flow: FlowLog, outer: bytes) -> None:
        super().__init__(rewrite, flow, outer)
        # The outer source port depends on the inner ports, and each has its own entry.
        self.vxlan: Vxlan | None = flow.vxlan
        self.source_port = 0 if flow.vxlan is None else flow.vxlan.source_port(flow.outputs[0].data)

    def takes(self, datagram: bytes, data: bytes, gso_size: int) -> bool:
        """Report whether a segment fits the path, and its outer header is valid."""
        if gso_size:
            at = self.rewrite.header_len
            return at + (data[at + 12] >> 4) * 4 + gso_size <= self._max_length
        outer = self._outer_in
        return len(data) <= self._max_length and (
            outer is None or bool(outer.strip(datagram, len(datagram)))
        )


class _Path:
    """The entries for one pair of addresses; None where the path cannot be shared."""

    __slots__ = ("entries", "table")

    def __init__(self, table: ConntrackTable | None) -> None:
        # None if these addresses' connections are not tracked.
        self.table = table
        # By ``_kind_of`` (None if untracked); for VXLAN also by that and the outer source port.
        self.entries: dict[object, SharedEntry | None] = {}


def _kind_of(connection: Connection, reply: bool) -> object:
    """Return all that a general path may depend on: the connection without the client's ports."""
    _, client, service, _, port = connection.original
    _, server, seen_client, server_port, _ = connection.reply
    nat, mark = connection.status & NAT_MASK, connection.mark
    is_new = not (reply or connection.status & SEEN_REPLY)
    return reply, is_new, client, service, port, server, seen_client, server_port, nat, mark


class SharedEntries:
    """The shared entries of a kernel, by the place where segments enter and their addresses."""

    __slots__ = ("_count", "_paths")

    def __init__(self) -> None:
        self._paths: dict[object, _Path] = {}
        self._count = 0

    def clear(self) -> None:
        """Forget all entries."""
        self._paths.clear()
        self._count = 0

    def run(self, place: object, datagram: bytes, prefix: int, gso_size: int, now: float) -> int:
        """Handle the packet at ``datagram[prefix]``, if it is a segment with an entry."""
        data = datagram[prefix:] if prefix else datagram
        if len(data) < _HEADERS_LEN:
            return UNSHARED
        fields = SEGMENT_FIELDS.unpack_from(data)
        first, total, ident, frag, ttl, check, src, dst, sport, dport, _, flags, _, _ = fields
        if total != len(data) or (first + total + ident + frag + ttl + check + src + dst) % 0xFFFF:
            ipv6_fields = _ipv6_fields(data)
            if ipv6_fields is None:
                return UNSHARED
            fields = ipv6_fields
            first, _, _, frag, ttl, _, src, dst, sport, dport, _, flags, _, _ = fields
        proto = ttl & 0xFF
        if gso_size and proto != TCP:
            return UNSHARED
        path = self._paths.get((place, first, frag, ttl, src, dst))
        if path is None:
            is_segment = first >> 8 == 0x45 and proto in (TCP, UDP) and not frag & 0x3FFF
            return UNKNOWN if is_segment or src > IP_MAX else UNSHARED
        table = path.table
        connection: Connection | None = None
        kind: object = None
        reply = False
        if table is not None:
            found = table.find_known((proto, src, dst, sport, dport), flags, now)
            if found is None:
                return UNSHARED
            connection, reply = found
            if connection.packets[reply] >= LONG_FLOW_SEGMENTS and (
                proto == UDP or (connection.steady and flags in PLAIN_FLAGS)
            ):
                return UNSHARED
            kind = _kind_of(connection, reply)
            _, _, _, dport, sport = connection.original if reply else connection.reply
        entry = path.entries.get(kind)
        if entry is None:
            return UNSHARED if kind in path.entries else UNKNOWN
        rewritten = data
        if proto == UDP:
            rewritten = entry.rewrite.datagram_with_ports(data, sport, dport)
        elif connection is not None or not entry.rewrite.changes_nothing:
            rewritten = entry.rewrite.with_ports(data, fields, sport, dport)
        if entry.vxlan is not None:
            entry = path.entries.get((kind, entry.vxlan.source_port(rewritten)))
            if entry is None:
                return UNKNOWN
        if not entry.takes(datagram, data, gso_size):
            return UNSHARED
        if not entry.is_ready(now):
            return UNKNOWN
        if (
            table is not None
            and connection is not None
            and not table.follow(connection, Packet(data), reply, now)
        ):
            return UNSHARED
        entry.forward(rewritten, gso_size, now)
        return TAKEN

    def learn(
        self, place: object, datagram: bytes, prefix: int, flow: FlowLog, *, outer: bool
    ) -> None:
        """Take the log of a segment for which ``run`` returned UNKNOWN."""
        table = flow.tables[0] if flow.tables else None
        is_repeatable = flow.cacheable and len(flow.outputs) == 1
        if table is None and not is_repeatable:
            return
        if self._count >= MAX_SHARED:
            self.clear()
        data = datagram[prefix:]
        first, _, _, frag, ttl, _, src, dst, *_ = _ipv6_fields(data) or SEGMENT_FIELDS.unpack_from(
            data
        )
        key = (place, first, frag, ttl, src, dst)
        path = self._paths.get(key)
        if path is None:
            path = self._paths[key] = _Path(table)
            self._count += 1
        if not is_repeatable or path.table is not table:
            return
        kind: object = None
        is_general = flow.is_general and len(flow.tables) <= 1
        proto = ttl & 0xFF
        tracked = [each for each in flow.connections if flow.is_inner(each[2])]
        if tracked:
            connection, reply, _ = tracked[0]
            kind = _kind_of(connection, reply)
            after = Packet(flow.outputs[0].data)
            inverse = (proto, after.dst, after.src, after.dport, after.sport)
            is_general &= inverse == (connection.original if reply else connection.reply)
        elif proto == UDP:
            is_general = False
        # The others are the outer connections of tunnels.  One of UDP with replies may turn into a
        # stream, which needs the slow path.
        flow.connections = [each for each in flow.connections if not flow.is_inner(each[2])]
        is_general &= not any(each[0].steady and each[0].proto == UDP for each in flow.connections)
        entry = SharedEntry.of(datagram, prefix, flow, outer=outer) if is_general else None
        flow.connections += tracked
        self._count += 1
        if not isinstance(entry, SharedEntry):
            path.entries[kind] = None
            return
        path.entries[kind] = entry
        if entry.vxlan is not None:
            path.entries[kind, entry.source_port] = entry
