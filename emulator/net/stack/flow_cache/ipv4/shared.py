"""Entries that all TCP connections between a client and a server share, like megaflows in OVS.

Most connections end after a few segments, so an entry for each would cost more than it saves.  But
their paths are the same unless a stage reads the client's port or the flags (see ``FlowLog``).  A
shared entry repeats such a path for any segment.  Connection tracking is not skipped: it checks
every segment and supplies the translated ports.  The segment that opens a tracked connection always
takes the slow path, where the rules decide on it.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.net.stack.flow_cache.ipv4.entry import ACK, PSH, FlowEntry
from podwire.emulator.net.stack.netfilter.conntrack.connection import NAT_MASK
from podwire.emulator.net.stack.packet import TCP, UDP, Packet

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.tunnel import Vxlan
    from podwire.emulator.net.stack.flow_cache.log import FlowLog
    from podwire.emulator.net.stack.netfilter.conntrack.table import Connection, ConntrackTable

# The results of ``SharedEntries.run``: the segment was handled; it needs the slow path; it needs
# the slow path and a log for ``learn``.
TAKEN: Final = 0
UNSHARED: Final = 1
UNKNOWN: Final = 2
# Paths and entries of one kernel, about 2 kB each.  When there are more, all are forgotten.
MAX_SHARED: Final = 4096
# After this many segments in one direction, a tracked connection gets a faster entry of its own.
LONG_FLOW_SEGMENTS: Final = 16

_HEADERS_LEN: Final = 40
# Version and TOS, length, identification, fragment, TTL and protocol, checksum, addresses, ports,
# sequence and ACK numbers with the data offset, flags, window, checksum.
_HEADERS: Final = struct.Struct("!HHHHHHIIHH9sBHH")


class SharedEntry(FlowEntry):
    """Rewrites the IPv4 header like any entry, and takes the ports from the connection."""

    __slots__ = ("_new", "_pseudo_delta", "source_port", "vxlan")

    def __init__(
        self, before: bytes, after: bytes, in_prefix: bytes, flow: FlowLog, outer: bytes
    ) -> None:
        super().__init__(before, after, in_prefix, flow, outer)
        old, new = _HEADERS.unpack_from(before), _HEADERS.unpack_from(after)
        self._new: tuple[int, int, int, int, int] = (new[0], new[3], new[4], new[6], new[7])
        self._pseudo_delta: int = old[6] + old[7] - new[6] - new[7]
        # The outer source port depends on the inner ports, and each has its own entry.
        self.vxlan: Vxlan | None = flow.vxlan
        self.source_port = 0 if flow.vxlan is None else flow.vxlan.source_port(after)

    def takes(self, datagram: bytes, data: bytes, gso_size: int) -> bool:
        """Report whether a segment fits the path, and its outer header is valid."""
        if gso_size:
            return 20 + (data[32] >> 4) * 4 + gso_size <= self._max_length
        outer = self._outer_in
        return len(data) <= self._max_length and (
            outer is None or bool(outer.strip(datagram, len(datagram)))
        )

    def translate(self, data: bytes, fields: tuple[Any, ...], sport: int, dport: int) -> bytes:
        """Rewrite a segment with these header ``fields`` to have these ports."""
        _, total, ident, _, _, check, _, _, sport0, dport0, numbers, flags, window, l4 = fields
        delta = (self._pseudo_delta + sport0 + dport0 - sport - dport) % 0xFFFF
        if delta:
            l4 = (l4 + delta) % 0xFFFF or 0xFFFF
        first, frag, ttl, src, dst = self._new
        check = (check + self._ip_delta) % 0xFFFF
        return _HEADERS.pack(
            first, total, ident, frag, ttl, check, src, dst,
            sport, dport, numbers, flags, window, l4,
        ) + data[38:]  # fmt: skip


class _Path:
    """The entries for one pair of addresses; None where the path cannot be shared."""

    __slots__ = ("entries", "table")

    def __init__(self, table: ConntrackTable | None) -> None:
        self.table = table
        self.entries: dict[object, SharedEntry | None] = {}


def _kind_of(connection: Connection, reply: bool) -> object:
    """Return all that a general path may depend on: the connection without the client's ports."""
    _, client, service, _, port = connection.original
    _, server, seen_client, server_port, _ = connection.reply
    nat, mark = connection.status & NAT_MASK, connection.mark
    return reply, client, service, port, server, seen_client, server_port, nat, mark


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
        """Handle the packet at ``datagram[prefix]``, if it is a TCP segment with an entry."""
        data = datagram[prefix:] if prefix else datagram
        if len(data) < _HEADERS_LEN:
            return UNSHARED
        fields = _HEADERS.unpack_from(data)
        first, total, ident, frag, ttl, check, src, dst, sport, dport, _, flags, _, _ = fields
        if total != len(data) or (first + total + ident + frag + ttl + check + src + dst) % 0xFFFF:
            return UNSHARED
        path = self._paths.get((place, first, frag, ttl, src, dst))
        if path is None:
            is_tcp = first >> 8 == 0x45 and ttl & 0xFF == TCP and not frag & 0x3FFF
            return UNKNOWN if is_tcp else UNSHARED
        table = path.table
        connection: Connection | None = None
        kind: object = None
        reply = False
        if table is not None:
            found = table.find_established((TCP, src, dst, sport, dport), flags, now)
            if found is None:
                return UNSHARED
            connection, reply = found
            is_long = connection.packets[reply] >= LONG_FLOW_SEGMENTS and connection.steady
            if is_long and flags | PSH == ACK | PSH:
                return UNSHARED
            kind = _kind_of(connection, reply)
            _, _, _, dport, sport = connection.original if reply else connection.reply
        entry = path.entries.get(kind)
        if entry is None:
            return UNSHARED if kind in path.entries else UNKNOWN
        rewritten = data
        if connection is not None or not entry.changes_nothing:
            rewritten = entry.translate(data, fields, sport, dport)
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
        first, _, _, frag, ttl, _, src, dst, *_ = _HEADERS.unpack_from(datagram, prefix)
        key = (place, first, frag, ttl, src, dst)
        path = self._paths.get(key)
        if path is None:
            path = self._paths[key] = _Path(table)
            self._count += 1
        if not is_repeatable or path.table is not table:
            return
        kind: object = None
        is_general = flow.is_general and len(flow.tables) <= 1
        tracked = [each for each in flow.connections if each[0].proto == TCP]
        if tracked:
            connection, reply, _ = tracked[0]
            kind = _kind_of(connection, reply)
            after = Packet(flow.outputs[0].data)
            inverse = (TCP, after.dst, after.src, after.dport, after.sport)
            is_general &= inverse == (connection.original if reply else connection.reply)
        # The others are the outer connections of tunnels.  One of UDP with replies may turn into a
        # stream, which needs the slow path.
        flow.connections = [each for each in flow.connections if each[0].proto != TCP]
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
