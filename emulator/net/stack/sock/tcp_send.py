"""Decides what a TCP connection sends: lost data first, then new data, and probes.

The congestion window bounds what is in flight (RFC 6675's pipe), and the peer's window everything
that is sent.  The base class in ``tcp_recovery.py`` has the state.
"""

from __future__ import annotations

from podwire.emulator.net.stack.sock.mtu_search import (
    PROBE_NEEDS_SEGMENTS,
    MtuSearch,
)
from podwire.emulator.net.stack.sock.tcp_recovery import Recovery, SendState
from podwire.emulator.net.wire.tcp import FIN, PSH

# Something to send: its sequence number, its payload, the flags FIN and PSH, and its gso_size.
Chunk = tuple[int, bytes, int, int]


class Sender(SendState):
    """The sending half of a connection."""

    __slots__ = ()

    def poll(self, now: float) -> list[Chunk]:
        """Return what may be sent now; arms the retransmission or persist timer."""
        chunks: list[Chunk] = []
        last = self.last
        # After an idle period, the congestion window no longer describes the path (RFC 2861).
        if self._sent_at is not None and self.una == self.nxt < last:
            if (timeouts := (now - self._sent_at) / self.rtt.rto()) > 1:
                self.cc.on_idle(timeouts)
            self._sent_at = None
        first_new = self.nxt
        if self.board.lost.total:
            self._poll_lost(chunks, last, now)
        if self._mtu_search is not None:
            self._poll_mtu_probe(chunks, self._mtu_search)
        if self.nxt < last and not self.board.lost.total:
            self._poll_new(chunks, last, self.cc.cwnd - self.pipe())
        if self._probe_due:
            self._poll_probe(chunks, last, now)
        if self.nxt > first_new:
            self.board.send(self.nxt, now)
            self.cc.sent += self.nxt - first_new if self.recovery is Recovery.FAST else 0
        if self.rto_at is None and self.una < last:
            # With nothing in flight this is the persist timer (zero or silly window).
            self.rto_at = now + self.rtt.rto()
        if chunks:
            self._sent_at = now
            if self.recovery is Recovery.OPEN:
                self._schedule_probe(now)
        return chunks

    def _poll_mtu_probe(self, chunks: list[Chunk], search: MtuSearch) -> None:
        """Finish an acknowledged MTU probe, and send the next if the data and the windows allow."""
        if search.size and self.una >= search.end:
            self.set_mss(search.finish_probe(self.mss, self.retransmits))
        size, needed = search.next_size(self.mss), PROBE_NEEDS_SEGMENTS * self.mss
        if not size or self.recovery is not Recovery.OPEN:
            return
        usable = self.una + min(self.window, self.max_flight) - self.nxt
        if min(self.end - self.nxt, self.cc.cwnd, usable) < needed:
            return
        if self.cc.cwnd - self.pipe() >= size:
            start, payload, flags, _ = self._chunk(self.nxt, self.nxt + size)
            chunks.append((start, payload, flags, 0))
            self.nxt += size
            search.size, search.end, search.retransmits = size, self.nxt, self.retransmits

    def _poll_lost(self, chunks: list[Chunk], last: int, now: float) -> None:
        """Retransmit lost data, lowest first, as far as the congestion window allows."""
        lost, cwnd_left = self.board.lost.ranges, self.cc.cwnd - self.pipe()
        if self._doubts_timeout == 1:
            # Only new data leaves the next ACK unambiguous.
            self._poll_new(chunks, last, cwnd_left)
            if self.nxt > self.recover:
                return
            self._doubts_timeout = 0
        self._cwnd_limited = True
        while lost:
            start, stop = lost[0]
            size = min(stop - start, self.gso_bytes)
            if size > cwnd_left and (size := cwnd_left // self.mss * self.mss) <= 0:
                break
            self._resend(chunks, start, start + size, now)
            self.board.unproven.add(start, min(start + size, self.end))
            self.cc.sent += size
            cwnd_left -= size
            if start == self.una and self.recovery is Recovery.FAST:
                self.rto_at = now + self.rtt.rto()

    def _resend(self, chunks: list[Chunk], start: int, stop: int, now: float) -> None:
        chunks.append(self._chunk(start, stop))
        self.retransmits += -((start - stop) // self.mss)
        self.board.resend(start, stop, now)

    def _poll_probe(self, chunks: list[Chunk], last: int, now: float) -> None:
        """Send a new segment beyond the congestion window, or else the last one again."""
        self._probe_due = self._may_probe = False
        if self.una == self.nxt:
            return
        if not chunks:
            self._poll_new(chunks, last, self.mss)
        self._probe_end, self._probe_was_old = self.nxt, not chunks
        if not chunks:
            self._resend(chunks, max(self.una, self.nxt - self.mss), self.nxt, now)

    def _poll_new(self, chunks: list[Chunk], last: int, cwnd_left: int) -> None:
        """Send new data within ``cwnd_left`` and the peer's window, avoiding small segments."""
        mss = self.mss
        end = last - self.fin_queued
        usable = self.una + min(self.window, self.max_flight) - self.nxt
        self._cwnd_limited = False
        while self.nxt < last:
            left = end - self.nxt
            size = min(left, usable, cwnd_left, self.gso_bytes)
            if size < left:
                if size < mss and not self.push_out:
                    self._cwnd_limited = cwnd_left < mss
                    # Silly window avoidance: a full segment, or half of the largest window seen.
                    if (
                        cwnd_left < mss
                        or size <= 0
                        or size < min(self.max_window, self.max_flight) // 2
                    ):
                        break
                elif size > mss:
                    size -= size % mss
                if size <= 0:
                    break
            elif size > 0 and not self.nodelay and not self.fin_queued and not self.push_out:
                # Nagle: the tail waits while anything is unacknowledged.
                if size < mss and self.nxt > self.una:
                    break
                if size > mss:
                    size -= size % mss
            start = self.nxt
            stop = start + size
            if stop == end and self.fin_queued and usable > size:
                stop = last
            if stop == start:
                break
            chunks.append(self._chunk(start, stop))
            self.nxt = stop
            usable -= size
            cwnd_left -= size
            self.push_out = False

    def _chunk(self, start: int, stop: int) -> Chunk:
        end = self.end
        data_stop = min(stop, end)
        payload = self.buffer.get(start - self.base, data_stop - self.base)
        gso_size = self.mss if len(payload) > self.mss else 0
        flags = (FIN if stop > end else 0) | (PSH if payload and data_stop == end else 0)
        return start, payload, flags, gso_size
