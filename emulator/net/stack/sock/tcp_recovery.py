"""The state of a TCP connection's sending half, and how ACKs and timers change it.

``buffer`` holds everything from the first unacknowledged byte on.  Three positions advance through
it: ``una`` (acknowledged), ``nxt`` (sent once), ``end`` (written by the application); the FIN takes
the position ``end``.  ``scoreboard.py`` knows what is delivered and what is lost, and
``tcp_send.py`` what to send.

Nothing that is sent later reveals a loss at the tail, so after two round trips without an ACK one
segment is sent as a probe (RFC 8985 section 7).

Jitter or a long queue makes data look lost that is only late, and halving the congestion window
each time would collapse a transfer.  So a reduction is undone if all its retransmissions prove
needless, or if the first transmissions fill the holes after all.  After a timeout, new data gives
them the time to do so (F-RTO, RFC 5682).
"""

from __future__ import annotations

import enum
from typing import Final

from podwire.emulator.net.stack.byte_queue import ByteQueue
from podwire.emulator.net.stack.sock.congestion import NewReno
from podwire.emulator.net.stack.sock.mtu_search import (
    BASE_MSS,
    FLOOR_MSS,
    MtuSearch,
)
from podwire.emulator.net.stack.sock.rtt import RTO_MIN_S, RttEstimator
from podwire.emulator.net.stack.sock.scoreboard import DUP_THRESH, Scoreboard

MIN_SEND_BUFFER: Final = 4608  # SOCK_MIN_SNDBUF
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


class SendState:
    """SND.UNA, SND.NXT, the peer's window, loss recovery; times in seconds, sizes in bytes."""

    __slots__ = (
        "_awaits_reordering",
        "_cwnd_limited",
        "_doubts_timeout",
        "_dupacks",
        "_is_undoable",
        "_may_probe",
        "_mtu_search",
        "_probe_due",
        "_probe_end",
        "_probe_was_old",
        "_segment_headers",
        "_sent_at",
        "_syn_at",
        "base",
        "board",
        "buffer",
        "cc",
        "fin_queued",
        "gso_bytes",
        "loss_at",
        "max_flight",
        "max_window",
        "mss",
        "nodelay",
        "nxt",
        "probes_mtu",
        "push_out",
        "recover",
        "recovery",
        "retransmits",
        "rto_at",
        "rtt",
        "sack_ok",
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
        # The peer's receive window, and the largest that it has offered.
        self.window = 0
        self.max_window = 0
        # The sequence and ACK numbers of the last window update; older segments cannot change it.
        self.wl1 = self.wl2 = 0
        self.scale = 0  # the peer's window scale
        self.sack_ok = False
        self.board = Scoreboard(iss)
        self.cc = NewReno(mss)
        self.rtt = RttEstimator()
        # The retransmission timer, or with nothing in flight the persist timer; None if it is off.
        self.rto_at: float | None = None
        # The time of the tail loss probe, or the end of the reordering window if that is awaited.
        self.loss_at: float | None = None
        self._awaits_reordering = False
        self._probe_due = False
        # A probe hides the round trip of its data, so the next one waits for a sample.
        self._may_probe = True
        # SND.NXT after the last probe, and whether that was a retransmission that may be needed.
        self._probe_end = iss
        self._probe_was_old = False
        self.retransmits = 0  # segments sent again, for ``ss``
        self.recovery = Recovery.OPEN
        self.recover = iss  # SND.NXT when the recovery began
        # Whether the last reduction may still prove needless, also shortly after its recovery.
        self._is_undoable = False
        # ACKs that may still show that a timeout was too early; new data precedes the last one.
        self._doubts_timeout = 0
        # Set by the persist timer: send the next segment despite Nagle and silly window avoidance.
        self.push_out = False
        # None until timeouts suggest a path MTU black hole.
        self._mtu_search: MtuSearch | None = None
        # Only without SACK: the duplicate ACKs in a row, each of which stands for one segment.
        self._dupacks = 0
        # Whether the congestion window has held data back; a window that is not used must not grow.
        self._cwnd_limited = False
        self._syn_at = 0.0
        # The last transmission, from which an idle period is measured.
        self._sent_at: float | None = None
        self.mss = mss
        self.gso_bytes = mss
        self.set_mss(mss)

    def set_mss(self, mss: int) -> None:
        """Change the largest payload of one packet, after SYN options or a new path MTU."""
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
        board = self.board
        pipe = self.nxt - self.una - board.sacked.total - board.lost.total
        return max(0, pipe - self._dupacks * self.mss) if self._dupacks else pipe

    def start_window(self, window: int, seq: int, ack: int) -> None:
        """Take the window of the handshake."""
        self.window = self.max_window = window
        self.wl1, self.wl2 = seq, ack

    def time_syn(self, now: float) -> None:
        """Note when the SYN is first sent: its answer gives the first round-trip time."""
        self._syn_at = now

    def sample_syn(self, now: float) -> None:
        """Take the first round-trip time from the ACK of a SYN that was sent only once."""
        self.rtt.sample(now - self._syn_at, now, self.una, self.nxt)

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
        una, board = self.una, self.board
        # An ACK that a later one has overtaken still tells a duplicate by its own number.
        twice = self._duplicate_in(ack, sack) if sack and self.sack_ok else None
        duplicate = pure and ack == una and window == self.window and self.nxt > ack
        if ack < una:
            ack = una
        elif self.wl1 < seq or (self.wl1 == seq and self.wl2 <= ack):
            if window > self.window and self.una == self.nxt:
                self.rto_at = None  # the persist timer is no longer needed
                self.rtt.backoff = 0
            if window != self.window:
                self.window = window
                self.max_window = max(self.max_window, window)
            self.wl1, self.wl2 = seq, ack
        if ack == una and not (sack or duplicate):
            return False
        blocks, is_for_resent = sack, False
        if sack:
            blocks = [(a, b) for a, b in sack if self.sack_ok and max(a, ack) < b <= self.nxt]
        if twice is not None:
            is_for_resent = board.resent.gaps(*twice) != [twice]
            self._note_duplicate(ack, *twice)
        # What Linux learns from the echoed timestamp (RFC 3522): the hole was delayed, not lost.
        was_delayed = (
            self._is_undoable
            and una < min(ack, self.recover)
            and board.is_original(una, now, self._soonest_answer_s())
        )
        delivered = board.deliver(una, ack, blocks, now, self.rtt.minimum)
        flight = self.nxt - una
        # The duplicate of a retransmission has caused this ACK, so it times no first transmission.
        if is_for_resent:
            board.sample_s = -1.0
        if board.sample_s >= 0:
            self.rtt.sample(board.sample_s, now, ack, self.nxt)
            self._may_probe = True
        elif board.resent_rtt_s >= 0 and self.sack_ok:
            self._may_probe |= self.rtt.confirm(board.resent_rtt_s - DELAYED_ACK_S - PROBE_SLACK_S)
        if ack > una:
            self._advance(ack, now)
        elif duplicate and not self.sack_ok:
            self._dupacks += 1
            delivered = self.mss
        elif board.sample_s >= 0 and board.resent_at(una) > now - board.sample_s:
            self.rto_at = now + self.rtt.rto()  # the retransmission is behind this data in a queue
        # Most ACKs arrive in order and outside a recovery, and need no loss detection.
        is_usual = not (board.sacked.total or board.resent.total or self._dupacks)
        if is_usual and self.recovery is Recovery.OPEN and not self._is_undoable:
            self._awaits_reordering = False
        else:
            self._review_recovery(is_advance=ack > una, was_delayed=was_delayed)
            self._detect_losses(delivered, now, is_advance=ack > una)
        cc = self.cc
        is_limited = self._cwnd_limited or (cc.cwnd < cc.ssthresh and 2 * flight > cc.cwnd)
        # On a path that reorders, most data is first delivered by SACK.
        if is_limited and self.recovery is not Recovery.FAST and (ack > una or board.reorderings):
            cc.on_ack(delivered)
        if ack > una or not self._awaits_reordering:
            self._schedule_probe(now)
        return ack > una

    def _duplicate_in(self, ack: int, sack: list[tuple[int, int]]) -> tuple[int, int] | None:
        """Return the first block if it reports data that has arrived twice (RFC 2883)."""
        start, end = sack[0]
        is_enclosed = len(sack) > 1 and sack[1][0] <= start and end <= sack[1][1]
        return sack[0] if start < end <= self.nxt and (end <= ack or is_enclosed) else None

    def _note_duplicate(self, ack: int, start: int, end: int) -> None:
        """Handle a D-SACK: the tail loss probe or another retransmission was needless."""
        if ack == self.una:
            self.rtt.doubt()
        if self._probe_was_old and end >= self._probe_end - self.fin_queued:
            self._probe_was_old = False
        elif self.retransmits:
            self.board.note_duplicate(start, end, ack, self.nxt)

    def _advance(self, ack: int, now: float) -> None:
        self.una = ack
        drop = min(ack, self.end) - self.base
        if drop > 0:
            self.buffer.drop(drop)
            self.base += drop
        self._dupacks = 0
        if self._probe_was_old and ack > self._probe_end:
            # The peer has reported no duplicate, so the probe has repaired a loss.
            self._probe_was_old = self._is_undoable = False
            self.cc.begin_reduction()
            self.cc.end_reduction()
        self.rto_at = now + self.rtt.rto() if ack < self.nxt else None

    def _schedule_probe(self, now: float) -> None:
        """Arm or cancel the probe timer (tcp_schedule_loss_probe)."""
        if self._awaits_reordering:
            return
        flight, srtt, rto_at = self.nxt - self.una, self.rtt.srtt, self.rto_at
        is_open = self.recovery is Recovery.OPEN and self.sack_ok and not self.board.sacked.total
        may_probe = is_open and self._may_probe and self.una >= self._probe_end
        if flight <= 0 or not may_probe or srtt is None or rto_at is None:
            self.loss_at = None
            return
        # The peer may delay the ACK of a single segment, so that probe replaces the first timeout.
        slack_s = PROBE_SLACK_S if flight >= 2 * self.mss else DELAYED_ACK_S + PROBE_SLACK_S
        wait_s = 2 * srtt + (RTO_MIN_S if flight <= self.mss else slack_s)
        self.loss_at = min(now + max(wait_s, self.rtt.floor), rto_at)

    # -- recovery ----------------------------------------------------------------------------

    def _soonest_answer_s(self) -> float:
        """Return the shortest usual round trip; packets that overtake others lower the minimum.

        After a timeout, the average may be that of a queue that has gone.  Every retransmission
        would then seem needless, and each further timeout would repair only one segment.
        """
        rtt = self.rtt
        if not self.board.reorderings or self.recovery is Recovery.LOSS:
            return rtt.minimum
        return max(rtt.minimum, (rtt.srtt or 0.0) / 2)

    def _review_recovery(self, *, is_advance: bool, was_delayed: bool) -> None:
        """End a recovery that is complete, and undo one that proves needless."""
        board, is_complete = self.board, self.una >= self.recover
        is_needless = self._is_undoable and self.cc.sent > 0 and not board.unproven.total
        if was_delayed and not is_needless:
            # In fast recovery, another retransmission may still repair a real loss.
            is_needless = is_complete or self.recovery is Recovery.LOSS or not board.awaits_resent()
        if self._doubts_timeout:
            self._doubts_timeout = self._doubts_timeout - 1 if is_advance else 0
        if is_needless or was_delayed:
            board.revive(self.una)
        if is_needless and self.recovery is Recovery.LOSS:
            # The later data may be lost all the same.  A probe finds out before the next timeout,
            # which has backed off.
            self._may_probe, self._probe_end = True, self.una
        if is_needless:
            self.cc.undo()
        elif is_complete and self.recovery is Recovery.FAST:
            self.cc.end_reduction()
        if is_needless or is_complete:
            self.recovery, self._doubts_timeout = Recovery.OPEN, 0
        # The report of a duplicate follows its original within a window or two.
        if is_needless or self.una > self.recover + 2 * self.cc.cwnd:
            self._is_undoable = False

    def _detect_losses(self, delivered: int, now: float, *, is_advance: bool) -> None:
        """Mark what is lost, and begin or continue fast recovery."""
        board, rtt, lost_before = self.board, self.rtt, self.board.lost.total
        if self.sack_ok:
            is_recovering = self.recovery is not Recovery.OPEN
            srtt_s = rtt.srtt or 0.0
            window_s = board.window_s(rtt.minimum, srtt_s, self.mss, is_recovering=is_recovering)
            due_at = board.detect_losses(self.una, now, window_s)
            self._awaits_reordering = due_at is not None
            self.loss_at = due_at and min(due_at, self.rto_at or due_at)
        elif self.recovery is Recovery.FAST:
            if is_advance:  # RFC 6582 section 3.2 step 3: a partial ACK points at the next hole
                board.lose(self.una, min(self.una + self.mss, self.recover))
        elif self._dupacks == DUP_THRESH and self.una >= self.recover:
            board.lose(self.una, min(self.una + self.mss, self.nxt))
        if board.lost.total and self.recovery is Recovery.OPEN:
            self._begin_recovery(Recovery.FAST)
        if self.recovery is Recovery.FAST:
            is_progress = is_advance and board.lost.total <= lost_before
            self.cc.reduce(delivered, self.pipe(), is_progress=is_progress)

    def _begin_recovery(self, state: Recovery) -> None:
        self.recovery, self.recover = state, self.nxt
        self._is_undoable, self._probe_was_old = True, False
        self.cc.begin_reduction()
        self.board.begin_recovery()

    # -- timers ------------------------------------------------------------------------------

    def on_loss_timer(self, now: float) -> bool:
        """Handle the end of the reordering window or probe timeout; return whether to probe."""
        self.loss_at = None
        if self.una == self.nxt:
            return False
        if self._awaits_reordering:
            self.rto_at = max(self.rto_at or 0.0, now + (self.rtt.srtt or 0.0) + RTO_MIN_S)
            self._detect_losses(0, now, is_advance=False)
        else:
            self.rto_at = now + self.rtt.rto()
            self._probe_due = True
        return self._probe_due

    def on_timeout(self, *, is_repeated: bool) -> None:
        """Mark all data in flight as lost, because the timer has expired (RFC 6298 5.4)."""
        was_open = self.recovery is Recovery.OPEN
        if was_open or (self.recovery is Recovery.LOSS and not is_repeated):
            self._begin_recovery(Recovery.LOSS)
        if is_repeated:
            self.board.sacked.clear()  # RFC 2018 section 8: the receiver may have reneged
        self._doubts_timeout = 2 if self.sack_ok and (was_open or self._doubts_timeout == 2) else 0
        self.cc.on_timeout()
        self.rtt.backoff += 1
        self._dupacks = 0
        self.rto_at = None
        self._lose_all()

    def _lose_all(self) -> None:
        self.recovery, self.recover = Recovery.LOSS, self.nxt
        self.board.lose(self.una, self.nxt)
        self.loss_at, self._awaits_reordering = None, False

    def on_mtu(self, mss: int) -> None:
        """Resend all data in flight in smaller segments; that is no congestion (RFC 1191 6.5)."""
        self.set_mss(mss)
        if self._mtu_search is not None:
            self._mtu_search = MtuSearch(mss)
        if self.flight:
            self._is_undoable = self._probe_was_old = False
            self._doubts_timeout = 0
            self._lose_all()

    def search_mtu(self) -> None:
        """Fall back to smaller segments, and probe for larger ones (tcp_mtu_probing)."""
        search = self._mtu_search
        mss = self.mss if search is None else max(self.mss // 2, FLOOR_MSS)
        self._mtu_search = MtuSearch(self.mss if search is None else search.high)
        self.set_mss(min(mss, BASE_MSS))

    def on_persist(self) -> bool:
        """Handle the persist timer; return whether the window is closed and needs a probe.

        Otherwise, what fits into the window is sent, however little (RFC 9293 section 3.8.6.2.1).
        """
        self.rtt.backoff += 1
        self.rto_at = None
        if self.window <= 0:
            return True
        self.push_out = True
        return False
