"""The sending half of a TCP connection: transmission and loss recovery.

Theory of operation.  ``buffer`` holds everything from the first unacknowledged byte on.  Three
positions advance through it: ``una`` (acknowledged), ``nxt`` (sent once), ``end`` (written by the
application); the FIN takes the position ``end``.  While something is deemed lost, ``rexmit`` walks
from ``una`` to ``lost_end`` and sends again what is in no SACKed range.  The estimate of what is in
flight (RFC 6675's pipe) is bounded by the congestion window, everything that is sent by the peer's
window.

Too few segments follow a loss at the tail to reveal it, so after two round trips without an ACK the
last segment is sent again as a probe (RFC 8985 section 7).  Its SACK shows that the rest is lost.
"""

from __future__ import annotations

import enum
from typing import Final

from podwire.emulator.net.stack.byte_queue import ByteQueue
from podwire.emulator.net.stack.sock.congestion import NewReno
from podwire.emulator.net.stack.sock.mtu_search import (
    BASE_MSS,
    FLOOR_MSS,
    PROBE_NEEDS_SEGMENTS,
    MtuSearch,
)
from podwire.emulator.net.stack.sock.ranges import RangeSet
from podwire.emulator.net.stack.sock.rtt import RttEstimator
from podwire.emulator.net.wire.tcp import FIN, PSH

MIN_SEND_BUFFER: Final = 4608  # SOCK_MIN_SNDBUF
DUP_THRESH: Final = 3  # RFC 5681, RFC 6675
DELAYED_ACK_S: Final = 0.04  # TCP_DELACK_MIN
# With a raised minimum timeout, ACKs wait longer for data to travel with: this part of it.
ACK_DELAYS_PER_FLOOR: Final = 3
# Added to the probe timeout.  Linux adds 2 ms; here the peer is a process that may wait for a CPU.
PROBE_SLACK_S: Final = 0.01
# A super-segment leaves the host as one send of VXLAN datagrams: at most 65,507 bytes (UDP over
# IPv4) with headers of up to 100 bytes (IP, TCP with options, Ethernet, VXLAN) before each piece,
# and at most 64 datagrams (UDP_MAX_SEGMENTS).
GSO_MAX_SEGMENTS: Final = 64
GSO_MAX_BYTES: Final = 65507
GSO_SEGMENT_HEADERS: Final = 100
# IPv6 has a longer header, and its VXLAN datagrams include their outer IPv6 and UDP headers.
GSO_SEGMENT_HEADERS6: Final = GSO_SEGMENT_HEADERS + 20 + 48


class Recovery(enum.Enum):
    """Why data is being sent again (Linux's tcp_ca_state)."""

    OPEN = "open"
    FAST = "recovery"
    LOSS = "loss"


# Something to send: its sequence number, its payload, the flags FIN and PSH, and its gso_size.
Chunk = tuple[int, bytes, int, int]


class Sender:
    """SND.UNA, SND.NXT, the peer's window, loss recovery; times in seconds, sizes in bytes."""

    __slots__ = (
        "_cwnd_limited",
        "_dupacks",
        "_force_one",
        "_mtu_search",
        "_probe_due",
        "_probe_end",
        "_rtt_at",
        "_rtt_seq",
        "_segment_headers",
        "_sent_at",
        "base",
        "buffer",
        "cc",
        "fin_queued",
        "gso_bytes",
        "lost_end",
        "max_flight",
        "max_window",
        "mss",
        "nodelay",
        "nxt",
        "probe_at",
        "probes_mtu",
        "push_out",
        "recover",
        "recovery",
        "retransmits",
        "rexmit",
        "rto_at",
        "rtt",
        "sack_ok",
        "sacked",
        "scale",
        "una",
        "window",
        "wl1",
        "wl2",
    )

    def __init__(self, iss: int, mss: int, max_flight: int, version: int = 4) -> None:
        self._segment_headers = GSO_SEGMENT_HEADERS if version == 4 else GSO_SEGMENT_HEADERS6
        self.max_flight = max(max_flight, MIN_SEND_BUFFER)  # the largest send buffer
        self.una = self.nxt = iss
        self.base = iss + 1  # sequence number of the buffer's first byte
        self.buffer = ByteQueue()
        self.fin_queued = False
        self.nodelay = False
        self.probes_mtu = False  # whatever net.ipv4.tcp_mtu_probing is
        self.window = 0
        self.max_window = 0
        self.wl1 = self.wl2 = 0
        self.scale = 0  # the peer's window scale
        self.sack_ok = False
        self.sacked = RangeSet()
        self.cc = NewReno(mss)
        self.rtt = RttEstimator()
        self.rto_at: float | None = None
        self.probe_at: float | None = None
        self._probe_due = False
        self._probe_end = (
            iss  # SND.NXT at the last probe; there is no other until it is acknowledged
        )
        self.retransmits = 0  # segments sent again, for ``ss``
        self.recovery = Recovery.OPEN
        self.recover = self.lost_end = self.rexmit = iss
        self.push_out = False
        self._mtu_search: MtuSearch | None = None
        self._dupacks = 0
        self._force_one = False
        self._cwnd_limited = False
        self._rtt_seq: int | None = None
        self._rtt_at = 0.0
        self._sent_at: float | None = None
        self.mss = mss
        self.gso_bytes = mss
        self.set_mss(mss)

    def set_mss(self, mss: int) -> None:
        """The largest payload of one packet changed (SYN options, PMTU)."""
        self.mss = mss
        self.cc.set_mss(mss)
        chunks = min(GSO_MAX_SEGMENTS, GSO_MAX_BYTES // (mss + self._segment_headers))
        self.gso_bytes = max(1, chunks) * mss

    @property
    def end(self) -> int:
        """Sequence number after the last byte written (the FIN's own, if one is queued)."""
        return self.base + self.buffer.size

    @property
    def last(self) -> int:
        """Sequence number after everything there is to send, FIN included."""
        return self.base + self.buffer.size + self.fin_queued

    @property
    def fin_acked(self) -> bool:
        return self.fin_queued and self.una == self.last

    @property
    def flight(self) -> int:
        return self.nxt - self.una

    def pipe(self) -> int:
        """Estimate how much data is in the network (RFC 6675 section 4)."""
        pipe = self.nxt - self.una
        if self.sack_ok:
            pipe -= self.sacked.total
        else:
            pipe -= min(self._dupacks * self.mss, pipe)
        if self.rexmit < self.lost_end:
            lost = self.lost_end - self.rexmit - self.sacked.covered(self.rexmit, self.lost_end)
            pipe = max(0, pipe - lost)
        return pipe

    def start_window(self, window: int, seq: int, ack: int) -> None:
        """Take the window of the handshake."""
        self.window = self.max_window = window
        self.wl1, self.wl2 = seq, ack

    def time_syn(self, now: float) -> None:
        """Note when the SYN is first sent: its answer gives the first round-trip time."""
        self._rtt_at = now

    def sample_syn(self, now: float) -> None:
        """The SYN, sent once, was acknowledged."""
        self.rtt.sample(now - self._rtt_at)

    # -- what arrives ------------------------------------------------------------------------

    def on_ack(
        self,
        seq: int,
        ack: int,
        window: int,
        sack: list[tuple[int, int]],
        *,
        pure: bool,
        now: float,
    ) -> bool:
        """Take an acceptable acknowledgement (UNA - max window <= ack <= NXT).

        ``window`` is scaled; ``pure`` means that the segment carried neither data nor SYN nor FIN.
        Returns True if it acknowledged something new.
        """
        fresh = 0
        if sack and self.sack_ok:
            for left, right in sack:
                if self.una <= left < right <= self.nxt:
                    fresh += sum(b - a for a, b in self.sacked.add(left, right))
        advanced = ack > self.una
        duplicate = pure and ack == self.una and window == self.window and self.nxt > ack
        if self.wl1 < seq or (self.wl1 == seq and self.wl2 <= ack):
            if window > self.window and self.una == self.nxt:
                self.rto_at = None  # the persist timer is no longer needed
                self.rtt.backoff = 0
            if window != self.window:
                self.window = window
                self.max_window = max(self.max_window, window)
            self.wl1, self.wl2 = seq, ack
        if advanced:
            self._advance(ack, now)
        elif duplicate and (fresh or not self.sack_ok):
            self._dupacks += 1
        if (fresh or duplicate) and self.flight:
            self._detect_loss()
        return advanced

    def _advance(self, ack: int, now: float) -> None:
        flight = self.nxt - self.una
        acked = ack - self.una
        self.una = ack
        drop = min(ack, self.end) - self.base
        if drop > 0:
            self.buffer.drop(drop)
            self.base += drop
        if self.sacked.ranges:
            self.sacked.trim_below(ack)
        self.rexmit = max(self.rexmit, ack)
        self._dupacks = 0
        if self._rtt_seq is not None and ack >= self._rtt_seq:
            self.rtt.sample(now - self._rtt_at)
            self._rtt_seq = None
        else:
            self.rtt.backoff = 0
        if self.recovery is not Recovery.OPEN:
            if ack >= self.recover:
                self.recovery = Recovery.OPEN
                self.lost_end = self.rexmit = ack
            elif self.recovery is Recovery.FAST and not self.sack_ok:
                # RFC 6582 section 3.2 step 3: a partial ACK points at the next hole.
                self.rexmit = ack
                self.lost_end = min(ack + self.mss, self.recover)
                self._force_one = True
        cc = self.cc
        if self.recovery is not Recovery.FAST and (
            self._cwnd_limited or (cc.cwnd < cc.ssthresh and 2 * flight > cc.cwnd)
        ):
            cc.on_ack(acked)
        if ack < self.nxt:
            self.rto_at = now + self.rtt.rto()
            self._schedule_probe(now)
        else:
            self.rto_at = self.probe_at = None

    def _schedule_probe(self, now: float) -> None:
        """Arm or cancel the probe timer (tcp_schedule_loss_probe)."""
        self.probe_at = None
        flight = self.nxt - self.una
        if flight <= 0 or not self.sack_ok or self.una < self._probe_end:
            return
        srtt = self.rtt.srtt
        if srtt is not None and flight <= self.mss and self.recovery is Recovery.OPEN:
            # Linux allows for a delayed ACK of 200 ms, so the probe replaces the first timeout.
            self.probe_at = now + self.rtt.rto() if self.rto_at is None else self.rto_at
        elif srtt is not None and self.recovery is not Recovery.LOSS:
            delay_s = DELAYED_ACK_S if flight < 2 * self.mss else 0.0
            self.probe_at = now + max(2 * srtt + PROBE_SLACK_S + delay_s, self.rtt.floor)

    def _detect_loss(self) -> None:
        if self.sack_ok:
            lost_end = self._sack_lost_end()
        elif self.recovery is Recovery.OPEN and self._dupacks >= DUP_THRESH:
            lost_end = self.una + self.mss
        else:
            return
        self._mark_lost(lost_end)

    def _mark_lost(self, lost_end: int) -> None:
        """Begin or extend fast recovery: what is below ``lost_end`` and not SACKed is lost."""
        if lost_end <= self.una:
            return
        if self.recovery is Recovery.OPEN:
            # RFC 6582: data lost before the last recovery ended is not a new congestion signal.
            if self.una < self.recover and not self.sack_ok:
                return
            self.recovery = Recovery.FAST
            self.cc.on_loss(self.flight)
            self.recover = self.nxt
            self.rexmit = self.una
            self._force_one = True
            self._rtt_seq = self.probe_at = None
        if self.recovery is Recovery.FAST:
            self.lost_end = max(self.lost_end, min(lost_end, self.recover))

    def _sack_lost_end(self) -> int:
        """Everything below this and not SACKed is lost: three segments above it arrived."""
        ranges = self.sacked.ranges
        if ranges and self.una < self._probe_end <= ranges[-1][1]:
            return ranges[-1][0]  # the probe arrived, and what was sent long before it did not
        above = 0
        for start, end in reversed(self.sacked.ranges):
            above += end - start
            if above >= DUP_THRESH * self.mss:
                return start
        # RFC 6675 IsLost(): or three separate ranges, however short.
        if len(self.sacked.ranges) >= DUP_THRESH:
            return self.sacked.ranges[-DUP_THRESH][0]
        return self.una

    # -- timers ------------------------------------------------------------------------------

    def on_probe_timeout(self, now: float) -> bool:
        """The probe timer fired; True if a probe is due, False if the loss is already evident."""
        self.probe_at = None
        if self.una == self.nxt or self.recovery is Recovery.LOSS:
            return False
        self._probe_end = self.nxt
        self.rto_at = now + self.rtt.rto()
        self._rtt_seq = None
        # As with RACK: later data or a retransmission has arrived, and the time for reordering
        # is over.
        if self.recovery is Recovery.FAST:
            self._mark_lost(self.recover)
        elif self.sacked.ranges:
            self._mark_lost(self.sacked.ranges[-1][0])
            self._probe_end = self.una
        else:
            self._probe_due = True
        return self._probe_due

    def on_timeout(self) -> None:
        """The retransmission timer fired with data in flight: all of it is lost (RFC 6298 5.4)."""
        first = self.rtt.backoff == 0
        self.cc.on_timeout(self.flight, first=first)
        self.rtt.backoff += 1
        if not first:
            self.sacked.clear()  # RFC 2018 section 8: the receiver may have reneged
        self.recovery = Recovery.LOSS
        self.recover = self.lost_end = self.nxt
        self.rexmit = self.una
        self._dupacks = 0
        self._force_one = True
        self._rtt_seq = None
        self.rto_at = self.probe_at = None

    def on_mtu(self, mss: int) -> None:
        """The path MTU is smaller: send again in smaller pieces, no congestion (RFC 1191 6.5)."""
        self.set_mss(mss)
        if self._mtu_search is not None:
            self._mtu_search = MtuSearch(mss)
        if self.flight:
            self.recovery = Recovery.LOSS
            self.recover = self.lost_end = self.nxt
            self.rexmit = self.una
            self._force_one = True
            self._rtt_seq = None

    def search_mtu(self) -> None:
        """Fall back to smaller segments, and probe for larger ones (tcp_mtu_probing)."""
        search = self._mtu_search
        mss = self.mss if search is None else max(self.mss // 2, FLOOR_MSS)
        self._mtu_search = MtuSearch(self.mss if search is None else search.high)
        self.set_mss(min(mss, BASE_MSS))

    def on_persist(self) -> bool:
        """The persist timer fired; True if the window is shut and a probe is due.

        Else what fits into the window is sent, however little (RFC 9293 section 3.8.6.2.1).
        """
        self.rtt.backoff += 1
        self.rto_at = None
        if self.window <= 0:
            return True
        self.push_out = True
        return False

    # -- what goes out -----------------------------------------------------------------------

    def poll(self, now: float) -> list[Chunk]:
        """Return what may be sent now; arms the retransmission or persist timer."""
        chunks: list[Chunk] = []
        last = self.last
        if self._sent_at is not None and self.una == self.nxt < last:
            if now - self._sent_at > self.rtt.rto():
                self.cc.on_idle()
            self._sent_at = None
        if self.rexmit < self.lost_end or self._force_one:
            self._poll_lost(chunks)
        if self._probe_due:
            self._probe_due = False
            if self.una < self.nxt:
                chunks.append(self._chunk(max(self.una, self.nxt - self.mss), self.nxt))
                self.retransmits += 1
        if self._mtu_search is not None:
            self._poll_mtu_probe(chunks, self._mtu_search)
        if self.nxt < last:
            self._poll_new(chunks, last, now)
        if self.rto_at is None and self.una < last:
            # With nothing in flight this is the persist timer (zero or silly window).
            self.rto_at = now + self.rtt.rto()
        if chunks:
            self._sent_at = now
            if self.recovery is Recovery.OPEN:
                self._schedule_probe(now)
        return chunks

    def _poll_mtu_probe(self, chunks: list[Chunk], search: MtuSearch) -> None:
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

    def _poll_lost(self, chunks: list[Chunk]) -> None:
        cwnd_left = self.cc.cwnd - self.pipe()
        while self.rexmit < self.lost_end:
            gap = self.sacked.next_gap(self.rexmit, self.lost_end)
            if gap is None:
                self.rexmit = self.lost_end
                break
            start, stop = gap
            size = min(stop - start, self.gso_bytes)
            if size > cwnd_left:
                size = cwnd_left // self.mss * self.mss
                if size <= 0:
                    if not self._force_one:
                        break
                    size = min(stop - start, self.mss)
            self._force_one = False
            chunks.append(self._chunk(start, start + size))
            self.retransmits += -(-size // self.mss)
            self.rexmit = start + size
            cwnd_left -= size
        self._force_one = False

    def _poll_new(self, chunks: list[Chunk], last: int, now: float) -> None:
        mss = self.mss
        end = last - self.fin_queued
        usable = self.una + min(self.window, self.max_flight) - self.nxt
        cwnd_left = self.cc.cwnd - self.pipe()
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
            if self._rtt_seq is None and self.recovery is Recovery.OPEN:
                self._rtt_seq = stop
                self._rtt_at = now

    def _chunk(self, start: int, stop: int) -> Chunk:
        end = self.end
        data_stop = min(stop, end)
        payload = self.buffer.get(start - self.base, data_stop - self.base)
        gso_size = self.mss if len(payload) > self.mss else 0
        flags = (FIN if stop > end else 0) | (PSH if payload and data_stop == end else 0)
        return start, payload, flags, gso_size
