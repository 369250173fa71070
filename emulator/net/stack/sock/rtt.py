"""The round-trip time and the retransmission timeout, as Linux estimates them (tcp_input.c).

RFC 6298 assumes one sample per round trip.  With a sample from every ACK its variation would vanish
within one window, so Linux uses the largest deviation of a round trip, and lowers that slowly.
"""

from __future__ import annotations

import math
from typing import Final

RTO_INITIAL_S: Final = 1.0  # RFC 6298 (2.1), TCP_TIMEOUT_INIT
RTO_MIN_S: Final = 0.2  # TCP_RTO_MIN, the least margin above the round trip
RTO_MAX_S: Final = 120.0  # TCP_RTO_MAX
# How long the smallest sample counts (net.ipv4.tcp_min_rtt_wlen).
MIN_RTT_WINDOW_S: Final = 300.0


def backoff_total_s(retries: int) -> float:
    """Return how long so many retries take with the shortest timeout (tcp_model_timeout)."""
    doubling = min(retries, int(math.log2(RTO_MAX_S / RTO_MIN_S)))
    return ((2 << doubling) - 1) * RTO_MIN_S + (retries - doubling) * RTO_MAX_S


class RttEstimator:
    """SRTT, its mean deviation, the minimum, and the RTO with its backoff, all in seconds."""

    __slots__ = (
        "_ended_backoff",
        "_is_doubtful",
        "_margin",
        "_minimum_until",
        "_round_end",
        "_round_margin",
        "backoff",
        "floor",
        "minimum",
        "srtt",
        "var",
    )

    def __init__(self) -> None:
        self.srtt: float | None = None
        self.var = 0.0
        self.minimum = 0.0
        self.backoff = 0
        # The backoff that ``confirm`` has ended, and whether ``doubt`` came after the last sample.
        self._ended_backoff, self._is_doubtful = 0, False
        # The least wait before any retransmission, if the program has raised it.
        self.floor = 0.0
        # What the timeout adds to SRTT, and what the current round trip alone would need.
        self._margin = self._round_margin = RTO_MIN_S
        # The sequence number whose acknowledgement ends that round trip.
        self._round_end = 0
        self._minimum_until = float("-inf")

    def raise_floor(self, seconds: float) -> None:
        """Set a minimum timeout, as a route's ``rto_min`` does; it also delays tail loss probes."""
        self.floor = seconds

    def sample(self, rtt: float, now: float, una: int, nxt: int) -> None:
        """Take the round trip of data that was sent only once (Karn), which ends the backoff."""
        self.backoff = self._ended_backoff = 0
        self._is_doubtful = False
        if rtt <= self.minimum or now > self._minimum_until:
            self.minimum, self._minimum_until = rtt, now + MIN_RTT_WINDOW_S
        srtt = self.srtt
        if srtt is None:
            self.srtt, self.var, self._round_end = rtt, rtt / 2, nxt
            self._margin = self._round_margin = max(2 * rtt, RTO_MIN_S)
            return
        error = rtt - srtt
        self.srtt = srtt + error / 8
        change = abs(error) - self.var
        # A round trip that falls quickly is no reason for a much longer timeout.
        self.var += change / 32 if error < 0 < change else change / 4
        if 4 * self.var > self._round_margin:
            self._round_margin = 4 * self.var
            self._margin = max(self._margin, self._round_margin)
        if una > self._round_end:
            self._margin -= (self._margin - self._round_margin) / 4
            self._round_end, self._round_margin = nxt, RTO_MIN_S

    def confirm(self, rtt: float) -> bool:
        """End the backoff if a retransmission was acknowledged in the usual time; return whether.

        Linux gets a sample from the timestamp of that ACK.  Without this, a link with heavy loss,
        on which little data is sent only once, would soon have the longest timeout.
        """
        if self._is_doubtful or self.srtt is None or rtt > self.srtt + 4 * self.var:
            return False
        self._ended_backoff, self.backoff = max(self._ended_backoff, self.backoff), 0
        return True

    def doubt(self) -> None:
        """Restore the backoff until the next sample, since a retransmission has proved needless."""
        self.backoff, self._is_doubtful = max(self.backoff, self._ended_backoff), True

    def rto(self, *, backs_off: bool = True) -> float:
        """The timeout to arm now, doubled for each expiry since the last sample."""
        srtt = self.srtt
        timeout = RTO_INITIAL_S if srtt is None else srtt + self._margin
        if timeout < self.floor:
            timeout = self.floor
        if self.backoff and backs_off:
            # The exponent is bounded so that a long persist never computes a huge power.
            timeout *= 1 << min(self.backoff, 12)
        return timeout if timeout < RTO_MAX_S else RTO_MAX_S
