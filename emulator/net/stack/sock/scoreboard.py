"""What became of the data in flight: delivered, lost, or sent again.

Counting the segments that overtake another mistakes every reordering for a loss.  So losses are
detected by time, as in RACK (RFC 8985): data is lost if something that was sent later has been
delivered, and it is overdue by that round trip plus a reordering window.  With a window of 5 ms:

     0 ms  A is sent
     1 ms  B is sent
    21 ms  B is SACKed after a round trip of 20 ms, so A may be lost or only late
    25 ms  A is lost, unless its ACK has arrived: 0 + 20 + 5 ms

There are no timestamps, so the ACK of data that was sent twice is ambiguous, and gives no sample of
the round trip.  A retransmission proves needless if the peer reports a duplicate (RFC 3708), or if
its ACK arrives sooner than any round trip takes.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from operator import itemgetter
from typing import Final

from podwire.emulator.net.stack.sock.ranges import RangeSet

DUP_THRESH: Final = 3  # RFC 5681, RFC 6675
# First transmissions with their own time, twice the segments of the largest window.  Further ones,
# which only tiny writes cause, share the newest entry.
MAX_TRANSMISSIONS: Final = 8192
# Recoveries for which a widened reordering window stays (TCP_RACK_RECOVERY_THRESH).
WINDOW_RECOVERIES: Final = 16
# Timers may fire this much early, because times are floats.
_PRECISION_S: Final = 1e-6
_END: Final = itemgetter(0)


class Scoreboard:
    """The state of each byte between SND.UNA and SND.NXT; times in seconds.

    ``lost`` waits for its retransmission.  ``unproven`` is what the last recovery has sent again,
    and is not known to be needless.

    ``deliver`` leaves the round trip of the newest data that was sent once in ``sample_s``.
    ``resent_rtt_s`` is the time since the retransmission of other data.  Both times are negative
    if the ACK gives none.
    """

    __slots__ = (
        "_again",
        "_first",
        "_highest",
        "_judged",
        "_newest_at",
        "_newest_end",
        "_newest_rtt_s",
        "_recoveries_left",
        "_steps",
        "_widened_until",
        "duplicates",
        "lost",
        "reorderings",
        "resent",
        "resent_rtt_s",
        "sacked",
        "sample_s",
        "unproven",
    )

    def __init__(self, start: int) -> None:
        self.sacked = RangeSet()
        self.lost = RangeSet()
        self.resent = RangeSet()
        self.unproven = RangeSet()
        self.sample_s = self.resent_rtt_s = -1.0
        # How often data has arrived after later data, and how often twice.
        self.reorderings = self.duplicates = 0
        # The end and the time of first transmissions; those below ``_judged`` are not in flight.
        self._first: deque[tuple[int, float]] = deque()
        self._judged = start
        # The start, end and time of the retransmissions in flight, oldest first.
        self._again: deque[tuple[int, int, float]] = deque()
        # The most recently sent data that was delivered, and the highest.
        self._newest_at, self._newest_end, self._newest_rtt_s = float("-inf"), start, 0.0
        self._highest = start
        # The reordering window in quarters of a round trip; it grows once per round trip at most.
        self._steps, self._widened_until, self._recoveries_left = 1, start, 0

    def send(self, end: int, now: float) -> None:
        """Note the first transmission of everything up to ``end``."""
        first = self._first
        if first and (first[-1][1] == now or len(first) >= MAX_TRANSMISSIONS):
            first.pop()
        first.append((end, now))

    def resend(self, start: int, end: int, now: float) -> None:
        """Note a retransmission."""
        self.lost.remove(start, end)
        self.resent.add(start, end)
        self._again.append((start, end, now))

    def resent_at(self, seq: int) -> float:
        """Return the time of a byte's retransmission; minus infinity if none is in flight."""
        for start, end, sent_at in self._again:
            if start <= seq < end:
                return sent_at
        return float("-inf")

    def awaits_resent(self) -> bool:
        """Return whether data that was sent again has not arrived yet."""
        return any(self.sacked.gaps(start, end) for start, end in self.resent.ranges)

    def is_original(self, seq: int, now: float, soonest_s: float) -> bool:
        """Return whether a byte's ACK is for its first transmission.

        The ACK of a retransmission takes at least ``soonest_s``.
        """
        is_too_early = now - self.resent_at(seq) < soonest_s - _PRECISION_S
        return is_too_early or bool(self.resent.gaps(seq, seq + 1))

    def deliver(
        self, una: int, ack: int, blocks: list[tuple[int, int]], now: float, min_rtt_s: float
    ) -> int:
        """Take an ACK and its valid SACK blocks; return the bytes that are newly delivered."""
        first, delivered = self._first, 0
        self.sample_s = self.resent_rtt_s = -1.0
        if blocks or self.sacked.total or self.resent.total or self.lost.total:
            arrived = self.sacked.gaps(una, ack)
            for left, right in blocks:
                arrived += self.sacked.add(max(left, ack), right)
            is_ambiguous = False
            for start, end in sorted(arrived):
                delivered += end - start
                is_ambiguous |= self._arrive(start, end, now, min_rtt_s)
            if is_ambiguous:  # earlier ACKs of the other data may have been lost
                self.sample_s = -1.0
            for ranges in (self.sacked, self.lost, self.resent):
                ranges.trim_below(ack)
        elif ack > una:
            while first[0][0] < ack:
                first.popleft()
            delivered, self.sample_s = ack - una, now - first[0][1]
        while first and first[0][0] <= ack:
            first.popleft()
        return delivered

    def _arrive(self, start: int, end: int, now: float, min_rtt_s: float) -> bool:
        """Note a delivered range; return whether some of it was sent twice."""
        self.lost.remove(start, end)
        is_overtaken, self._highest = end <= self._highest, max(self._highest, end)
        once = self.resent.gaps(start, end)
        if once:
            self.reorderings += is_overtaken
            sent_at = self._first_time(once[-1][1] - 1)
            self.sample_s = now - sent_at
            self._note_newest(sent_at, once[-1][1], now)
        if once == [(start, end)]:
            return False
        for left, right, sent_at in self._again:
            if left < end and start < right:
                if now - sent_at < min_rtt_s - _PRECISION_S:
                    self.unproven.remove(max(left, start), min(right, end))
                    self.reorderings += is_overtaken
                else:
                    self.resent_rtt_s = now - sent_at
                    self._note_newest(sent_at, min(right, end), now)
                if left <= start and end <= right:
                    break
        return True

    def _first_time(self, seq: int) -> float:
        return self._first[bisect_right(self._first, seq, key=_END)][1]

    def _note_newest(self, sent_at: float, end: int, now: float) -> None:
        self._newest_rtt_s = now - sent_at
        if sent_at > self._newest_at or (sent_at == self._newest_at and end > self._newest_end):
            self._newest_at, self._newest_end = sent_at, end

    def note_duplicate(self, start: int, end: int, una: int, nxt: int) -> None:
        """Take the peer's report of data that has arrived twice, and wait longer from now on."""
        self.duplicates += 1
        self.unproven.remove(start, end)
        if una >= self._widened_until:
            self._steps += 1
            self._widened_until, self._recoveries_left = nxt, WINDOW_RECOVERIES

    def begin_recovery(self) -> None:
        self.unproven.clear()
        self._recoveries_left -= 1
        if self._recoveries_left <= 0:
            self._steps = 1

    def window_s(self, min_rtt_s: float, srtt_s: float, mss: int, *, is_recovering: bool) -> float:
        """Return the reordering window; until the path reorders, evident losses need none."""
        sacked = self.sacked
        is_evident = sacked.total >= DUP_THRESH * mss or len(sacked.ranges) >= DUP_THRESH
        if not self.reorderings and (is_recovering or is_evident):
            return 0.0
        return min(self._steps * min_rtt_s / 4, srtt_s)

    def detect_losses(self, una: int, now: float, window_s: float) -> float | None:
        """Mark what is overdue as lost; return when further data will be, unless it arrives."""
        wait_s = self._newest_rtt_s + window_s
        first, again, due_at = self._first, self._again, None
        start = max(self._judged, una)
        # Both queues are in the order of sending, so each scan stops at what is not overdue yet.
        for index in range(bisect_right(first, start, key=_END), len(first)):
            end, sent_at = first[index]
            end = self._overtaken_end(start, end, sent_at)
            missing = self.sacked.gaps(start, end)
            if missing and now < sent_at + wait_s - _PRECISION_S:
                due_at = sent_at + wait_s
                break
            for left, right in missing:
                for gap in self.resent.gaps(left, right):
                    self.lost.add(*gap)
            start = self._judged = end
            if end < first[index][0]:
                break
        while again:
            start, end, sent_at = again[0]
            start = max(start, una)
            overtaken = self._overtaken_end(start, end, sent_at)
            if missing := self.sacked.gaps(start, overtaken):
                if now < sent_at + wait_s - _PRECISION_S:
                    return sent_at + wait_s if due_at is None else min(due_at, sent_at + wait_s)
                for gap in missing:
                    self.lost.add(*gap)
            if self.sacked.gaps(overtaken, end):
                again[0] = (overtaken, end, sent_at)
                break
            again.popleft()
        return due_at

    def _overtaken_end(self, start: int, end: int, sent_at: float) -> int:
        """Return up to where a transmission was sent before the newest delivered data."""
        if sent_at == self._newest_at:
            return max(start, min(end, self._newest_end))
        return max(start, end) if sent_at < self._newest_at else start

    def lose(self, start: int, end: int) -> None:
        """Mark everything in a range as lost that is not SACKed, whenever it was sent."""
        for gap in self.sacked.gaps(start, end):
            self.lost.add(*gap)
        self._again = deque(each for each in self._again if each[0] >= end)

    def revive(self, una: int) -> None:
        """Treat what was marked as lost as in flight again, until later data overtakes it."""
        self.lost.clear()
        self._judged, self._newest_at = una, float("-inf")
