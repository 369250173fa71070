"""One entry of the flow cache: a header rewrite, what to count, and where packets go.

Layout of the packets that an entry takes: a prefix (VXLAN and inner Ethernet header, or nothing),
an IPv4 header without options, a TCP or UDP header.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.stack import gso
from podwire.emulator.net.stack.devices.underlay import Egress, GsoPacket, Underlay
from podwire.emulator.net.stack.flow_cache.ipv4.outer import OuterReader, OuterWriter
from podwire.emulator.net.stack.packet import ICMP, TCP, UDP, Packet
from podwire.emulator.net.wire.icmpv4 import ECHO_REPLY, ECHO_REQUEST

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.fdb import FdbEntry
    from podwire.emulator.net.stack.flow_cache.log import FlowLog
    from podwire.emulator.net.stack.netfilter.conntrack.table import Connection
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.packet import Counter

ACK, PSH = 0x10, 0x08
_PLAIN_FLAGS: Final = (ACK, ACK | PSH)
_U16 = struct.Struct("!H")
# Length, identification, middle, checksum, tail, sequence number, ACK and offset, flags, window.
_JOIN_FIELDS = struct.Struct("!2xHH4sH12sI5sB2s")
# Packet sizes an entry keeps structs for; TCP bulk has two, datagrams a handful.
MAX_STRUCTS: Final = 64


def plain_flow(data: bytes, at: int, end: int) -> bool:
    """True for what can be cached: unfragmented TCP (ACK, PSH), UDP or pings, no IP options.

    The packet is ``data[at:end]``: what follows it in a batch is another datagram's.
    """
    if end < at + 28 or data[at] != 0x45 or data[at + 6] & 0x3F or data[at + 7]:
        return False
    proto = data[at + 9]
    if proto == TCP:
        return end >= at + 40 and data[at + 33] in _PLAIN_FLAGS
    return proto == UDP or (proto == ICMP and data[at + 20] in (ECHO_REQUEST, ECHO_REPLY))


def protocol_at(data: bytes, at: int) -> int:
    """Return the protocol number of the packet that starts at ``data[at]``."""
    return data[at + 9]


def addresses_at(data: bytes, at: int) -> bytes:
    """Return the source and destination of the packet that starts at ``data[at]``."""
    return data[at + 12 : at + 20]


def header_key(data: bytes, start: int, prefix: int) -> bytes:
    """The bytes that identify a flow: prefix, TOS, flags, TTL, protocol, addresses, ports.

    A ping has type, code and identifier in place of ports.
    """
    at = start + prefix
    if data[at + 9] == ICMP:
        tail = data[at + 12 : at + 22] + data[at + 24 : at + 26]
        return data[start : at + 2] + data[at + 6 : at + 10] + tail
    return data[start : at + 2] + data[at + 6 : at + 10] + data[at + 12 : at + 24]


def _sum(data: bytes) -> int:
    return int.from_bytes(data, "big")


class FlowEntry:
    """What to do with the packets of one flow that enter at one place."""

    __slots__ = (
        "_connections",
        "_counters",
        "_dev",
        "_fdb_entries",
        "_first",
        "_ip_const",
        "_ip_delta",
        "_kind",
        "_l4_delta",
        "_max_length",
        "_middle",
        "_new_first",
        "_new_middle",
        "_new_tail",
        "_outer_in",
        "_outer_out",
        "_peer",
        "_prefix",
        "_pseudo",
        "_receiver",
        "_src_port",
        "_structs",
        "_tail",
        "_tcp",
        "changes_nothing",
    )

    def __init__(
        self, before: bytes, after: bytes, in_prefix: bytes, flow: FlowLog, outer: bytes
    ) -> None:
        end = flow.outputs[0]
        self._kind = end.kind
        self._receiver = end.receiver
        out_prefix = end.prefix
        # Outer IPv4 headers differ from packet to packet: they cannot be copied as a prefix.
        self._outer_in = OuterReader(outer) if outer else None
        self._outer_out: OuterWriter | None = None
        if flow.tunnel is not None:
            self._outer_out = OuterWriter(out_prefix, flow.tunnel)
            out_prefix = b""
        elif flow.vxlan is not None and end.kind == "carrier" and out_prefix:
            self._outer_out = OuterWriter(out_prefix, flow.vxlan)
            out_prefix = b""
        self._prefix = out_prefix
        self._peer = end.peer
        self._src_port = end.src_port
        self._dev = end.dev
        self._tcp = before[9] == TCP
        # What the headers must be, and what they become.
        self._first = in_prefix + before[:2]
        self._middle = before[6:10]
        self._tail = before[12:24]
        self._new_first = out_prefix + after[:2]
        self._new_middle = after[6:10]
        self._new_tail = after[12:24]
        self.changes_nothing = before == after
        old_ip = _sum(before[:2]) + _sum(before[6:10]) + _sum(before[12:20])
        new_ip = _sum(after[:2]) + _sum(after[6:10]) + _sum(after[12:20])
        self._ip_const = old_ip % 0xFFFF
        self._ip_delta = (old_ip - new_ip) % 0xFFFF
        self._l4_delta = (_sum(self._tail) - _sum(self._new_tail)) % 0xFFFF
        # Pseudo header and ports as they are after the rewrite, for joined segments.
        self._pseudo = (_sum(self._tail[:8]) + before[9]) % 0xFFFF
        base = flow.input_length
        self._counters: tuple[tuple[Counter, int], ...] = tuple(
            (counter, length - base)
            for counter, length in zip(flow.counters, flow.lengths, strict=True)
        )
        self._connections: tuple[tuple[Connection, bool, int, int], ...] = tuple(
            (connection, reply, connection.status, length - base)
            for connection, reply, length in flow.connections
        )
        for connection, _, _ in flow.connections:
            connection.offloaded = True
        self._fdb_entries: tuple[FdbEntry, ...] = tuple(flow.fdb_entries)
        self._max_length = flow.max_length
        self._structs: dict[int, tuple[struct.Struct, struct.Struct]] = {}

    @classmethod
    def of(
        cls, data: bytes, offset: int, flow: FlowLog, *, outer: bool = False
    ) -> FlowEntry | None:
        """Make an entry from a packet that begins at ``offset``; None if it cannot be cached.

        ``outer`` means that the outer headers of a tunnel precede it.
        """
        before, after = data[offset:], flow.outputs[0].data
        if len(before) != len(after) or before[2:6] != after[2:6] or after[0] != 0x45:
            return None
        l4_checksum = 36 if before[9] == TCP else 26
        if before[9] != after[9] or before[l4_checksum + 2 :] != after[l4_checksum + 2 :]:
            return None
        flow.record_length(flow.input_length)
        head = data[:offset]
        return cls(before, after, b"" if outer else head, flow, head if outer else b"")

    # -- accounting ------------------------------------------------------------------------------

    def _account(self, packets: int, octets: int, now: float) -> bool:
        """Count packets of the fast path; False if a connection needs the slow path."""
        for connection, reply, status, extra in self._connections:
            if connection.status != status:
                return False
            seen = octets + extra * packets
            if connection.steady:
                if not connection.refresh(now, packets, seen, reply):
                    return False
            elif connection.proto == TCP:
                return False
            else:
                # Datagrams without replies only keep the conntrack entry alive.
                connection.expire_at = now + connection.timeout_s
                connection.packets[0] += packets
                connection.octets[0] += seen
        for counter, extra in self._counters:
            counter.packets += packets
            counter.bytes += octets + extra * packets
        for entry in self._fdb_entries:
            entry.updated_at = now
        return True

    def is_ready(self, now: float) -> bool:
        """Report whether the tracked connections are as they were when the entry was made."""
        # A TCP connection that is no longer steady (a FIN has passed) has to see every segment.
        for connection, _, status, _ in self._connections:
            if connection.status != status or now >= connection.expire_at:
                return False
            if not connection.steady and connection.proto == TCP:
                return False
        return True

    # -- batches ---------------------------------------------------------------------------------

    def run(self, payload: bytes, position: int, size: int, prefix: int, now: float) -> int:
        """Take the datagrams of this flow from ``position`` on; returns how many were taken.

        The first has the key of this entry.
        """
        length = size - prefix
        count = (len(payload) - position) // size
        if count < 2:
            return self._run_single(payload[position : position + size], prefix, now)
        if length > self._max_length or not self.is_ready(now):
            return 0
        batch = (
            payload if count * size == len(payload) else payload[position : position + count * size]
        )
        if self._outer_in is not None:
            batch = self._outer_in.strip(batch, size)
            size, prefix = length, 0
            count = len(batch) // size
            if count == 0:
                return 0
        if self._tcp and self._kind == "local" and count > 1:
            return self._join(batch, size, prefix, now)
        rewritten = self._rewrite_batch(batch, size, prefix)
        done = len(rewritten)
        if done == 0 or not self._account(done, done * length, now):
            return 0
        self._emit(rewritten, len(self._prefix) + length)
        return done

    def _run_single(self, datagram: bytes, prefix: int, now: float) -> int:
        if self._outer_in is None:
            data = datagram[prefix:]
        else:
            data = self._outer_in.strip(datagram, len(datagram))
        length = len(data)
        if (
            not 0 < length <= self._max_length
            or data[2] << 8 | data[3] != length
            or int.from_bytes(data[:20], "big") % 0xFFFF
            or not self.is_ready(now)
            or not self._account(1, length, now)
        ):
            return 0
        self._pass_on(self._rewrite(data), 0)
        return 1

    def _structs_for(self, size: int, prefix: int) -> tuple[struct.Struct, struct.Struct]:
        structs = self._structs.get(size)
        if structs is None:
            # first, length, ident, middle, checksum, tail, [up to the L4 checksum], it, the rest
            before = 12 if self._tcp else 2
            rest = size - prefix - 24 - before - 2
            common = f"HH4sH12s{before}sH{rest}s"
            structs = (
                struct.Struct(f"!{len(self._first)}s{common}"),
                struct.Struct(f"!{len(self._new_first)}s{common}"),
            )
            if len(self._structs) >= MAX_STRUCTS:
                self._structs.clear()
            self._structs[size] = structs
        return structs

    def _rewrite_batch(self, batch: bytes, size: int, prefix: int) -> list[bytes]:
        """The datagrams up to the first that is another flow's, corrupt or not plain."""
        reader, writer = self._structs_for(size, prefix)
        first, middle, tail = self._first, self._middle, self._tail
        new_first, new_middle, new_tail = self._new_first, self._new_middle, self._new_tail
        length = size - prefix
        const = self._ip_const + length
        ip_delta, l4_delta = self._ip_delta, self._l4_delta
        tcp = self._tcp
        pack = writer.pack
        out: list[bytes] = []
        append = out.append
        for one, total, ident, two, check, three, head, l4_check, rest in reader.iter_unpack(batch):
            if (
                one != first
                or two != middle
                or three != tail
                or total != length
                or (const + ident + check) % 0xFFFF
                or (tcp and head[9] not in _PLAIN_FLAGS)
            ):
                break
            if l4_delta and (l4_check or tcp):
                l4_check = (l4_check + l4_delta) % 0xFFFF or 0xFFFF
            append(
                pack(
                    *(new_first, length, ident, new_middle, (check + ip_delta) % 0xFFFF),
                    *(new_tail, head, l4_check, rest),
                )
            )
        return out

    def _emit(self, packets: list[bytes], size: int) -> None:
        receiver = self._receiver
        if self._outer_out is not None:
            packets = self._outer_out.wrap(packets)
            size += self._outer_out.length
        if isinstance(receiver, Underlay):
            # The only possible drop: the transmit queue is full.
            drop = receiver.push(
                Egress(
                    *(self._peer, self._kind, b"".join(packets)),
                    size if len(packets) > 1 else 0,
                    self._src_port,
                )
            )
            if drop is not None:
                receiver.tx_dropped += len(packets)
                receiver.ns.count_drop(drop, None)
            return
        for data in packets:
            self._deliver(data, 0)

    def _deliver(self, data: bytes, gso_size: int) -> None:
        ns: NetNs = self._receiver
        packet = Packet(data, in_dev=self._dev, gso_size=gso_size)
        drop = ns.delivery.deliver(packet)
        if drop is not None:
            ns.discard(packet, drop)

    # -- joining TCP segments (tcp_gro_receive) --------------------------------------------------

    def _join(self, batch: bytes, size: int, prefix: int, now: float) -> int:
        """Join consecutive segments for a local socket; returns how many datagrams were taken."""
        length = size - prefix
        header_len = 20 + (batch[prefix + 32] >> 4) * 4
        mss = length - header_len
        # The socket rejects a data offset that is too small.
        if mss <= 0 or header_len < 40:
            return self._one(batch[:size], prefix, now)
        limit = max(1, (gso.MAX_LENGTH - header_len) // mss)
        const = self._ip_const + length
        pseudo = self._pseudo + (length - 20)
        # Acknowledgment, window and options must not change within a super-segment.
        ack_window = batch[prefix + 28 : prefix + 33]
        window = batch[prefix + 34 : prefix + 36]
        options = batch[prefix + 40 : prefix + header_len]
        seq = int.from_bytes(batch[prefix + 24 : prefix + 28], "big")
        payloads: list[bytes] = []
        flags = 0
        first, middle, tail = self._first, self._middle, self._tail
        unpack = _JOIN_FIELDS.unpack_from
        padding = 8 * (length & 1)
        for position in range(0, min(len(batch), limit * size), size):
            at = position + prefix
            total, ident, two, check, three, number, ack, bits, offered = unpack(batch, at)
            if (
                not batch.startswith(first, position)
                or two != middle
                or three != tail
                or total != length
                or number != seq
                or ack != ack_window
                or offered != window
                or (options and not batch.startswith(options, at + 40))
                or bits not in _PLAIN_FLAGS
                or (const + ident + check) % 0xFFFF
            ):
                break
            value = int.from_bytes(batch[at + 20 : at + length], "big") % 0xFFFF
            if ((value << padding) + pseudo) % 0xFFFF:
                break
            payloads.append(batch[at + header_len : at + length])
            flags = bits
            seq = (seq + mss) & 0xFFFFFFFF
            if flags & PSH:
                break
        if len(payloads) < 2:
            return self._one(batch[:size], prefix, now)
        octets = header_len + mss * len(payloads)
        if not self._account(1, octets, now):
            return 0
        head = self._rewrite(batch[prefix : prefix + header_len])
        self._deliver(gso.joined(head, payloads, flags), mss)
        return len(payloads)

    def _one(self, datagram: bytes, prefix: int, now: float) -> int:
        rewritten = self._rewrite_batch(datagram, len(datagram), prefix)
        if not rewritten or not self._account(1, len(datagram) - prefix, now):
            return 0
        self._emit(rewritten, 0)
        return 1

    # -- single packets --------------------------------------------------------------------------

    def _rewrite(self, data: bytes) -> bytes:
        """Rewrite one valid packet of this flow (without prefix)."""
        if self.changes_nothing:
            return data
        check = ((data[10] << 8 | data[11]) + self._ip_delta) % 0xFFFF
        new_first = self._new_first[-2:]
        parts = [new_first, data[2:6], self._new_middle, check.to_bytes(2, "big"), self._new_tail]
        at = 36 if self._tcp else 26
        l4_check = data[at] << 8 | data[at + 1]
        if self._l4_delta and (l4_check or self._tcp):
            l4_check = (l4_check + self._l4_delta) % 0xFFFF or 0xFFFF
            parts += [data[24:at], _U16.pack(l4_check), data[at + 2 :]]
        else:
            parts.append(data[24:])
        return b"".join(parts)

    def run_one(self, data: bytes, gso_size: int, now: float) -> bool:
        """Send a packet of a socket, or a super-segment; False if it has to take the slow path."""
        length = len(data)
        if gso_size:
            if self._tcp:
                segment = 20 + (data[32] >> 4) * 4 + gso_size
            else:
                segment = gso.segment_length(data, gso_size)
            if segment > self._max_length:
                return False
        elif length > self._max_length:
            return False
        if not self.is_ready(now) or not self._account(1, length, now):
            return False
        self._pass_on(self._rewrite(data), gso_size)
        return True

    def forward(self, rewritten: bytes, gso_size: int, now: float) -> None:
        """Count and send a packet; the entry must be ready, and have no steady UDP connection."""
        self._account(1, len(rewritten), now)
        self._pass_on(rewritten, gso_size)

    def _pass_on(self, rewritten: bytes, gso_size: int) -> None:
        receiver = self._receiver
        if not isinstance(receiver, Underlay):
            self._deliver(rewritten, gso_size)
            return
        if self._outer_out is None:
            payload = self._prefix + rewritten
        else:
            payload = self._outer_out.wrap_gso(rewritten, gso_size)
        if gso_size:
            packet = GsoPacket(self._peer, self._kind, payload, gso_size, self._src_port)
            drop = receiver.push_gso(packet)
        else:
            fields = (self._peer, self._kind, payload, 0, self._src_port)
            drop = receiver.push(tuple.__new__(Egress, fields))
        if drop is not None:
            receiver.tx_dropped += 1
            receiver.ns.count_drop(drop, None)
