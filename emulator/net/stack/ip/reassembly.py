"""Reassembly of fragments (RFC 815, RFC 8200 section 4.5; net/ipv4/inet_fragment.c)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.stack.packet import Drop, DropReason, IcmpError, Packet
from podwire.emulator.net.wire import ipv4

if TYPE_CHECKING:
    from podwire.emulator.net.stack.ip.layer import IpLayer
    from podwire.emulator.net.stack.timers import Timer

# Bytes of fragments a namespace keeps (net.ipv4.ipfrag_high_thresh), each with the memory it takes
# in addition to its payload, as the kernel counts the whole buffer.
HIGH_THRESHOLD = 4 * 1024 * 1024
FRAGMENT_OVERHEAD: Final = 512
# Fragments of one packet: 65,535 bytes in units of 8 would be thousands, which no real sender
# makes.
MAX_FRAGMENTS: Final = 128


class _Queue:
    """The fragments of one packet by offset."""

    __slots__ = ("first", "fragments", "header", "longest", "reach", "size", "timer", "total")

    def __init__(self, timer: Timer) -> None:
        self.fragments: dict[int, bytes] = {}
        self.first: Packet | None = None
        self.header = b""  # of the first fragment
        self.longest = 0  # the length of the largest fragment, with its headers
        self.total: int | None = None
        self.reach = 0  # the end of the furthest fragment
        self.size = 0
        self.timer = timer


_Key = tuple[int, int, int]


class Reassembler:
    """The incomplete packets of one IP version in a namespace."""

    def __init__(self, layer: IpLayer) -> None:
        self._layer = layer
        self._ns = layer.ns
        self._queues: dict[_Key, _Queue] = {}
        self._size = 0

    def add(self, packet: Packet) -> Packet | None:
        """Add a fragment; return the reassembled packet once it is complete."""
        if packet.flow is not None:
            packet.flow.cacheable = False
            packet.flow = None
        family = self._layer.family
        ident, header, payload = self._layer.ip.split_fragment(packet)
        key = (packet.src, packet.dst, ident)
        queue = self._queues.get(key)
        if queue is None:
            kernel = self._ns.kernel
            expires_at = kernel.clock() + family.reassembly_timeout_s
            timer = kernel.timers.at(expires_at, lambda: self._expire(key))
            queue = self._queues[key] = _Queue(timer)
        frag = packet.frag
        offset = (frag & ipv4.OFFSET_MASK) * 8
        more = frag & ipv4.MF
        end = offset + len(payload)
        if not payload or (more and len(payload) % 8) or end > family.max_length - len(header):
            self._discard(key, packet, "invalid fragment length")
            return None
        known = queue.total
        if (known is not None and end > known) or (
            not more and (end < queue.reach or known not in (None, end))
        ):
            self._discard(key, packet, "a fragment beyond the last one")
            return None
        queue.reach = max(queue.reach, end)
        if self._overlaps(queue, offset, end):
            # RFC 5722's rule, which Linux applies to IPv4 too: drop the whole packet.
            self._discard(key, packet, "overlapping fragments")
            return None
        if not more:
            queue.total = end
        if offset == 0:
            queue.first, queue.header = packet, header
        queue.longest = max(queue.longest, len(packet.data))
        if queue.fragments.get(offset) is None:
            queue.fragments[offset] = payload
            queue.size += len(payload)
            self._size += len(payload) + FRAGMENT_OVERHEAD
        if queue.total is not None and queue.size == queue.total and queue.first is not None:
            if len(queue.header) + queue.total > family.max_length:
                self._discard(key, packet, "fragments of more than 65,535 bytes")
                return None
            return self._finish(key, queue)
        if len(queue.fragments) > MAX_FRAGMENTS:
            self._discard(key, packet, f"more than {MAX_FRAGMENTS} fragments")
            return None
        while self._size > HIGH_THRESHOLD:
            oldest = next(iter(self._queues))
            self._forget(oldest)
            detail = f"fragments of more than {HIGH_THRESHOLD} bytes"
            self._ns.count_drop(Drop(DropReason.REASSEMBLY_FULL, detail), packet)
        return None

    @staticmethod
    def _overlaps(queue: _Queue, offset: int, end: int) -> bool:
        return any(
            start < end and offset < start + len(fragment)
            for start, fragment in queue.fragments.items()
            if not (start == offset and start + len(fragment) == end)
        )

    def _finish(self, key: _Key, queue: _Queue) -> Packet:
        self._forget(key)
        first = queue.first
        assert first is not None
        body = b"".join([queue.fragments[offset] for offset in sorted(queue.fragments)])
        complete = Packet(self._layer.ip.join_fragments(queue.header, body), in_dev=first.in_dev)
        complete.frag_size = queue.longest
        complete.mark, complete.trace = first.mark, first.trace
        complete.physdev_in = first.physdev_in
        return complete

    def _forget(self, key: _Key) -> None:
        queue = self._queues.pop(key)
        queue.timer.cancel()
        self._size -= queue.size + FRAGMENT_OVERHEAD * len(queue.fragments)

    def _discard(self, key: _Key, packet: Packet, why: str) -> None:
        self._forget(key)
        self._ns.count_drop(Drop(DropReason.BAD_HEADER, why), packet)

    def _expire(self, key: _Key) -> None:
        queue = self._queues.get(key)
        if queue is None:
            return
        self._forget(key)
        timeout_s = self._layer.family.reassembly_timeout_s
        detail = f"fragments from {format_ip(key[0])} incomplete after {timeout_s:.0f} s"
        self._layer.count("Ip", "ReasmTimeout")
        if queue.first is None:
            self._ns.count_drop(Drop(DropReason.REASSEMBLY_TIMEOUT, detail), None)
        else:
            # RFC 792: the ICMP error quotes the first fragment, so there is none without it.
            error = IcmpError.REASSEMBLY_TIMEOUT if self._ns.is_local(key[1]) else None
            self._ns.discard(queue.first, Drop(DropReason.REASSEMBLY_TIMEOUT, detail, icmp=error))
