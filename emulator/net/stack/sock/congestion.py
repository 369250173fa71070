"""Reno congestion control in bytes, as Linux has it.

Sources: RFC 5681, the initial window of RFC 6928, and proportional rate reduction (RFC 6937).
"""

from __future__ import annotations

from typing import Final

INITIAL_WINDOW_SEGMENTS: Final = 10  # RFC 6928, TCP_INIT_CWND
LOSS_WINDOW_SEGMENTS: Final = 1  # RFC 5681 section 3.1
MIN_SSTHRESH_SEGMENTS: Final = 2  # RFC 5681 equation (4)
# Slow start's limit before the first loss: no path of the emulator has more in flight.
INITIAL_SSTHRESH: Final = 1 << 30
# Halvings of an idle window; more would not change any.
_MAX_HALVINGS: Final = 30


class NewReno:
    """``cwnd`` and ``ssthresh`` in bytes; loss detection is the connection's."""

    __slots__ = (
        "_delivered",
        "_fraction",
        "_prior_cwnd",
        "_prior_ssthresh",
        "cwnd",
        "mss",
        "sent",
        "ssthresh",
    )

    def __init__(self, mss: int) -> None:
        self.mss = mss
        self.cwnd = self._prior_cwnd = INITIAL_WINDOW_SEGMENTS * mss
        self.ssthresh = self._prior_ssthresh = INITIAL_SSTHRESH
        self._fraction = 0
        # What was delivered and sent since the last reduction began.
        self._delivered = self.sent = 0

    def set_mss(self, mss: int) -> None:
        """Change the segment size, and keep the window's number of segments."""
        self.cwnd = max(mss, self.cwnd * mss // self.mss)
        self.mss = mss

    def on_ack(self, acked: int) -> None:
        """Grow the window for ``acked`` new bytes; call it only while the window limits sending.

        Up to ``ssthresh`` it grows by each byte, and beyond by one segment for each window.
        ``_fraction`` carries the remainder of that division to the next ACK.
        """
        if self.cwnd < self.ssthresh:
            step = min(acked, self.ssthresh - self.cwnd)
            self.cwnd += step
            acked -= step
        self._fraction += self.mss * acked
        if self._fraction >= self.cwnd:
            self.cwnd += self._fraction // self.cwnd
            self._fraction %= self.cwnd

    def begin_reduction(self) -> None:
        """A loss was detected: aim at half of the window, and remember it for ``undo``."""
        self._prior_cwnd, self._prior_ssthresh = self.cwnd, self.ssthresh
        self.ssthresh = max(self.cwnd // self.mss // 2, MIN_SSTHRESH_SEGMENTS) * self.mss
        self._delivered = self.sent = self._fraction = 0

    def reduce(self, delivered: int, pipe: int, *, is_progress: bool) -> None:
        """Approach the threshold within a round trip, by sending less than is delivered.

        Below the threshold, an ACK that ``is_progress`` without a new loss allows one more segment.
        """
        self._delivered += delivered
        if pipe > self.ssthresh:
            allowed = self.ssthresh * self._delivered // self._prior_cwnd - self.sent
        else:
            allowed = max(self._delivered - self.sent, delivered) + (self.mss if is_progress else 0)
            allowed = min(allowed, self.ssthresh - pipe)
        # The first retransmission never waits.
        self.cwnd = max(pipe + max(allowed, 0 if self.sent else self.mss), self.mss)

    def end_reduction(self) -> None:
        self.cwnd = self.ssthresh

    def undo(self) -> None:
        """Restore the window and the threshold from before a reduction that was needless."""
        self.cwnd = max(self.cwnd, self._prior_cwnd)
        self.ssthresh = max(self.ssthresh, self._prior_ssthresh)

    def on_timeout(self) -> None:
        """The retransmission timer fired: begin again with one segment."""
        self.cwnd = LOSS_WINDOW_SEGMENTS * self.mss

    def on_idle(self, timeouts: float) -> None:
        """Nothing was sent for so many RTOs: halve the window for each (RFC 2861)."""
        self.ssthresh = max(self.ssthresh, self.cwnd * 3 // 4)
        initial = min(self.cwnd, INITIAL_WINDOW_SEGMENTS * self.mss)
        self.cwnd = max(self.cwnd >> min(int(timeouts), _MAX_HALVINGS), initial)
