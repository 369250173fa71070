"""One entry of the flow cache: a header rewrite, what to count, and where packets go.

Layout of the packets that an entry takes: a prefix (VXLAN and inner Ethernet header, or nothing),
an IP header without options or extension headers, a TCP or UDP header.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.stack import gso
from podwire.emulator.net.stack.devices.fault_stage import FaultStage
from podwire.emulator.net.stack.devices.underlay import Egress, GsoPacket, Underlay
from podwire.emulator.net.stack.flow_cache.ipv4.outer import Ipv4OuterReader, Ipv4OuterWriter
from podwire.emulator.net.stack.flow_cache.ipv4.rewrite import Ipv4Rewrite
from podwire.emulator.net.stack.flow_cache.keys import PLAIN_FLAGS
from podwire.emulator.net.stack.packet import TCP, Packet
from podwire.emulator.net.wire.ip import is_ipv6

if TYPE_CHECKING:
    from podwire.emulator.net.stack.devices.fdb import FdbEntry
    from podwire.emulator.net.stack.devices.tunnel import Ipip, Vxlan
    from podwire.emulator.net.stack.flow_cache.log import FlowLog
    from podwire.emulator.net.stack.flow_cache.rewrite import OuterReader, OuterWriter, Rewrite
    from podwire.emulator.net.stack.netfilter.conntrack.table import Connection
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.packet import Counter


def _rewrite_of(before: bytes, after: bytes, in_prefix: bytes, out_prefix: bytes) -> Rewrite:
    if not is_ipv6(before):
        return Ipv4Rewrite(before, after, in_prefix, out_prefix)
    from podwire.emulator.net.stack.flow_cache.ipv6.rewrite import Ipv6Rewrite

    return Ipv6Rewrite(before, after, in_prefix, out_prefix)


def _reader_of(header: bytes) -> OuterReader:
    if not is_ipv6(header):
        return Ipv4OuterReader(header)
    from podwire.emulator.net.stack.flow_cache.ipv6.outer import Ipv6OuterReader

    return Ipv6OuterReader(header)


def _writer_of(header: bytes, tunnel: Ipip | Vxlan) -> OuterWriter:
    if not is_ipv6(header):
        return Ipv4OuterWriter(header, tunnel)
    from podwire.emulator.net.stack.flow_cache.ipv6.outer import Ipv6OuterWriter

    return Ipv6OuterWriter(header)


def _outer_tunnel(flow: FlowLog) -> Ipip | Vxlan | None:
    """Return the tunnel whose outer headers are in the output's prefix: they cannot be copied."""
    end = flow.outputs[0]
    if flow.tunnel is not None:
        return flow.tunnel
    return flow.vxlan if end.kind == "carrier" and end.prefix else None


class FlowEntry:
    """What to do with the packets of one flow that enter at one place."""

    __slots__ = (
        "_connections",
        "_counters",
        "_dev",
        "_fdb_entries",
        "_kind",
        "_max_length",
        "_outer_in",
        "_outer_out",
        "_peer",
        "_prefix",
        "_receiver",
        "_src_port",
        "rewrite",
    )

    def __init__(self, rewrite: Rewrite, flow: FlowLog, outer: bytes) -> None:
        end = flow.outputs[0]
        self.rewrite = rewrite
        self._kind = end.kind
        self._receiver = end.receiver
        tunnel = _outer_tunnel(flow)
        self._outer_in = _reader_of(outer) if outer else None
        self._outer_out = None if tunnel is None else _writer_of(end.prefix, tunnel)
        self._prefix = end.prefix if tunnel is None else b""
        self._peer = end.peer
        self._src_port = end.src_port
        self._dev = end.dev
        # The last item of each tuple below is the bytes that it counts beyond the input's length,
        # such as those of Ethernet and tunnel headers.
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

    @classmethod
    def of(
        cls, data: bytes, offset: int, flow: FlowLog, *, outer: bool = False
    ) -> FlowEntry | None:
        """Make an entry from a packet that begins at ``offset``; None if it cannot be cached.

        ``outer`` means that the outer headers of a tunnel precede it.
        """
        end = flow.outputs[0]
        head, before, after = data[:offset], data[offset:], end.data
        if len(before) != len(after):
            return None
        out_prefix = end.prefix if _outer_tunnel(flow) is None else b""
        rewrite = _rewrite_of(before, after, b"" if outer else head, out_prefix)
        if not rewrite.repeats(before, after):
            return None
        flow.record_length(flow.input_length)
        return cls(rewrite, flow, head if outer else b"")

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
        outer = self._outer_in
        if self.rewrite.is_tcp and self._kind in ("local", "fault"):
            if outer is None:
                done = self._join(batch, size, prefix, now)
            else:
                done = self._join(outer.strip_segments(batch, size), length, 0, now)
            return done or self._run_single(batch[:size], prefix, now)
        if outer is not None:
            batch, size, prefix = outer.strip(batch, size), length, 0
        rewritten = self.rewrite.batch(batch, size, prefix)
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
            or not self.rewrite.is_intact(data)
            or not self.is_ready(now)
            or not self._account(1, length, now)
        ):
            return 0
        self._pass_on(self.rewrite.packet(data), 0)
        return 1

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
            self._pass_on(data, 0)

    def _deliver(self, data: bytes, gso_size: int) -> None:
        ns: NetNs = self._receiver
        packet = Packet(data, in_dev=self._dev, gso_size=gso_size)
        drop = ns.delivery.deliver(packet)
        if drop is not None:
            ns.discard(packet, drop)

    # -- joining TCP segments (tcp_gro_receive) --------------------------------------------------

    def _join(self, batch: bytes, size: int, prefix: int, now: float) -> int:
        """Join consecutive segments for a socket or a fault; returns their number, never 1."""
        if len(batch) < 2 * size:
            return 0
        rewrite = self.rewrite
        length, tcp_at = size - prefix, prefix + rewrite.header_len
        tcp_len = (batch[tcp_at + 12] >> 4) * 4
        header_len = rewrite.header_len + tcp_len
        mss = length - header_len
        # The socket rejects a data offset that is too small.
        if mss <= 0 or tcp_len < 20:
            return 0
        limit = max(1, (gso.MAX_LENGTH - header_len) // mss)
        length_field, complement = length - rewrite.layout.uncounted, rewrite.complement(length)
        # Acknowledgment, window and options must not change within a super-segment.
        ack_window = batch[tcp_at + 8 : tcp_at + 13]
        window = batch[tcp_at + 14 : tcp_at + 16]
        options = batch[tcp_at + 20 : tcp_at + tcp_len]
        seq = int.from_bytes(batch[tcp_at + 4 : tcp_at + 8], "big")
        payloads: list[bytes] = []
        flags = 0
        first, middle, tail = rewrite.first, rewrite.middle, rewrite.tail
        unpack = rewrite.layout.join_fields.unpack_from
        padding = 8 * (length & 1)
        for position in range(0, min(len(batch), limit * size), size):
            at = position + prefix
            total, two, three, number, ack, bits, offered = unpack(batch, at)
            if (
                not batch.startswith(first, position)
                or two != middle
                or three != tail
                or total != length_field
                or number != seq
                or ack != ack_window
                or offered != window
                or (options and not batch.startswith(options, position + tcp_at + 20))
                or bits not in PLAIN_FLAGS
            ):
                break
            # One sum checks both the IP header and the segment.
            value = int.from_bytes(batch[at : at + length], "big") % 0xFFFF
            if ((value << padding) + complement) % 0xFFFF:
                break
            payloads.append(batch[at + header_len : at + length])
            flags = bits
            seq = (seq + mss) & 0xFFFFFFFF
            if flags & gso.PSH:
                break
        if len(payloads) < 2:
            return 0
        octets = header_len + mss * len(payloads)
        if not self._account(1, octets, now):
            return 0
        head = rewrite.packet(batch[prefix : prefix + header_len])
        self._pass_on(gso.joined(head, payloads, flags), mss)
        return len(payloads)

    # -- single packets --------------------------------------------------------------------------

    def run_one(self, data: bytes, gso_size: int, now: float) -> bool:
        """Send a packet of a socket, or a super-segment; False if it has to take the slow path."""
        length = len(data)
        if gso_size:
            if self.rewrite.is_tcp:
                at = self.rewrite.header_len
                segment = at + (data[at + 12] >> 4) * 4 + gso_size
            else:
                segment = gso.segment_length(data, gso_size)
            if segment > self._max_length:
                return False
        elif length > self._max_length:
            return False
        if not self.is_ready(now) or not self._account(1, length, now):
            return False
        self._pass_on(self.rewrite.packet(data), gso_size)
        return True

    def forward(self, rewritten: bytes, gso_size: int, now: float) -> None:
        """Count and send a packet; the entry must be ready, and have no steady UDP connection."""
        self._account(1, len(rewritten), now)
        self._pass_on(rewritten, gso_size)

    def _pass_on(self, rewritten: bytes, gso_size: int) -> None:
        receiver = self._receiver
        if not isinstance(receiver, Underlay):
            if isinstance(receiver, FaultStage):
                receiver.repeat(rewritten, gso_size)
            else:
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
