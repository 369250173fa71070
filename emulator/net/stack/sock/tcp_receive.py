"""The receiving half of a TCP connection: reassembly, the window offered, SACK blocks."""

from __future__ import annotations

from bisect import bisect_right
from operator import itemgetter
from typing import Final

from podwire.emulator.net.stack.sock.congestion import INITIAL_WINDOW_SEGMENTS
from podwire.emulator.net.stack.sock.ranges import RangeSet

MAX_SACK_BLOCKS: Final = 4  # RFC 2018 section 3: 40 bytes of options hold four
# Segments whose ranges are reported again, so that a lost ACK hides none of them.
_RECENT_SEGMENTS: Final = 8
_END: Final = itemgetter(1)


class Receiver:
    """RCV.NXT, the window and what was received; sequence numbers are unwrapped integers."""

    __slots__ = (
        "_chunks",
        "_is_fixed",
        "_measured_at",
        "_measured_from",
        "_out_of_order",
        "_out_of_order_chunks",
        "_recent",
        "acked",
        "advertised",
        "duplicate",
        "eof",
        "fin_at",
        "limit",
        "mss",
        "next",
        "queued",
        "scale",
        "start",
        "unacked",
    )

    def __init__(self, start: int, mss: int, limit: int) -> None:
        """``start`` is the first payload byte's number (IRS + 1), ``limit`` the buffer's size."""
        self.next = self.start = start
        self.acked = start  # RCV.NXT as last sent to the peer
        self.advertised = start  # the right edge of the window as last sent to the peer
        self.limit = limit
        self._is_fixed = False
        self.mss = mss
        self.scale = 0
        # The bytes that have arrived in order, and that the program has not read yet.
        self.queued = 0
        self.unacked = 0  # bytes received in order since the last ACK went out
        # The FIN's position, if it has arrived; ``eof`` is set once all data before it has too.
        self.fin_at: int | None = None
        self.eof = False
        # What has arrived twice since the last ACK (RFC 2883).
        self.duplicate: tuple[int, int] | None = None
        # When ``grow`` last measured, and up to where the program had read by then.
        self._measured_at: float | None = None
        self._measured_from = start
        self._chunks: list[bytes] = []
        self._out_of_order = RangeSet()
        self._out_of_order_chunks: dict[int, bytes] = {}
        # Where the latest segments out of order began.
        self._recent: tuple[int, ...] = ()

    @property
    def has_gap(self) -> bool:
        """True while something out of order waits for what is missing."""
        return bool(self._out_of_order.ranges)

    def accept(self, seq: int, payload: bytes, fin: bool) -> bool:
        """Take a segment whose range touches the window; trims what lies outside of it.

        Returns True if it arrived in order and left no gap (a delayed ACK will do).  A FIN is
        remembered and counts (``eof``) once everything before it is here.
        """
        end = seq + len(payload)
        in_order = end <= self.advertised
        if not in_order:
            payload = payload[: max(0, self.advertised - seq)]
            end = seq + len(payload)
            fin = False
        if fin:
            self.fin_at = end
        if end > self.next:
            if seq < self.next:
                self.note_duplicate(seq, self.next)
                payload = payload[self.next - seq :]
                seq = self.next
            if seq == self.next and not self._out_of_order.ranges:
                self._take(payload)
            else:
                in_order = False
                self._take_out_of_order(seq, end, payload)
        elif payload:
            in_order = False  # a duplicate: the peer needs an ACK immediately
            self.note_duplicate(seq, end)
        if self.fin_at == self.next and not self.eof:
            self.eof = True
            self.next += 1
        return in_order

    def note_duplicate(self, start: int, end: int) -> None:
        """Have the next ACK report that a range has arrived twice."""
        if (earlier := self.duplicate) is not None and earlier[1] == start:
            start = earlier[0]
        if start < end:
            self.duplicate = (start, end)

    def _take(self, payload: bytes) -> None:
        size = len(payload)
        self._chunks.append(payload)
        self.queued += size
        self.unacked += size
        self.next += size

    def _take_out_of_order(self, seq: int, end: int, payload: bytes) -> None:
        fresh = self._out_of_order.add(seq, end)
        if not fresh:
            self.note_duplicate(seq, end)
        for start, stop in fresh:
            self._out_of_order_chunks[start] = payload[start - seq : stop - seq]
        self._recent = (*self._recent[1 - _RECENT_SEGMENTS :], seq)
        while (chunk := self._out_of_order_chunks.pop(self.next, None)) is not None:
            self._take(chunk)
        self._out_of_order.trim_below(self.next)

    def read(self) -> bytes:
        """Return everything in order so far (b"" if nothing) and free its space."""
        chunks = self._chunks
        data = chunks[0] if len(chunks) == 1 else b"".join(chunks)
        chunks.clear()
        self.queued = 0
        return data

    def fix_limit(self, limit: int) -> None:
        """Give the buffer a size that does not grow (SO_RCVBUF).

        The first window is far larger than Linux's, and would hide a small buffer.  So the part
        that the peer's congestion window cannot have reached yet is withdrawn.
        """
        self.limit, self._is_fixed = limit, True
        reachable = INITIAL_WINDOW_SEGMENTS * self.mss + self.next - self.start
        self.advertised = min(self.advertised, self.next + max(limit, reachable))

    def grow(self, now: float, rtt_s: float, maximum: int) -> None:
        """Have room for twice what the program reads in a round trip (tcp_rcv_space_adjust)."""
        read_to = self.next - self.queued
        if self._measured_at is not None:
            took_s = now - self._measured_at
            if took_s < rtt_s or took_s <= 0 or self._is_fixed:
                return
            wanted = int(2 * (read_to - self._measured_from) * rtt_s / took_s)
            self.limit = max(self.limit, min(wanted, maximum))
        self._measured_at, self._measured_from = now, read_to

    def _edge(self) -> int:
        """Return the window's right edge, which moves only in useful steps (RFC 9293 3.8.6.2.2)."""
        edge = self.next + self.limit - self.queued
        gain = edge - self.advertised
        if gain >= self.mss or gain >= self.limit // 2:
            return edge
        return self.advertised

    def window_update_due(self) -> bool:
        """True if reading freed so much that the peer should get a window update."""
        left = self.advertised - self.next
        gain = self._edge() - self.advertised
        half = self.limit // 2
        return gain >= half or (gain >= 2 * self.mss and left < half)

    def window_field(self, *, syn: bool = False) -> int:
        """The window field for a segment that is sent now with ``next`` as its acknowledgment.

        The window of a SYN is never scaled (RFC 7323 section 2.2).
        """
        scale = 0 if syn else self.scale
        # Rounded down: the edge may seem to move left by less than a unit (RFC 7323 section 2.4).
        # Data up to the edge advertised before is still accepted; rounding up would let a peer that
        # sends tiny segments move the edge on for ever.
        field = (self._edge() - self.next) >> scale
        field = 0 if field < 0 else 0xFFFF if field > 0xFFFF else field
        self.acked = self.next
        self.unacked = 0
        edge = self.next + (field << scale)
        if edge > self.advertised:
            self.advertised = edge
        return field

    def sack_blocks(self) -> tuple[tuple[int, int], ...]:
        """A duplicate, then the ranges beyond ``next``, the most recent first (RFC 2018)."""
        ranges = self._out_of_order.ranges
        blocks = [] if self.duplicate is None else [self.duplicate]
        for seq in reversed(self._recent):
            index = bisect_right(ranges, seq, key=_END)
            if index < len(ranges) and ranges[index][0] <= seq and ranges[index] not in blocks:
                blocks.append(ranges[index])
        blocks += [each for each in ranges[:MAX_SACK_BLOCKS] if each not in blocks]
        return tuple(blocks[:MAX_SACK_BLOCKS])
