"""The search for the largest segment that a path carries without ICMP (RFC 4821, tcp_mtu_probing).

A sender whose segments vanish falls back to a small size.  While it has enough data, it then sends
single larger segments as probes, and halves the range of possible sizes with each.
"""

from __future__ import annotations

from typing import Final

BASE_MSS: Final = 1024  # net.ipv4.tcp_base_mss
FLOOR_MSS: Final = 48  # net.ipv4.tcp_mtu_probe_floor
THRESHOLD: Final = 8  # net.ipv4.tcp_probe_threshold
# Timeouts in a row after which a black hole is assumed (net.ipv4.tcp_retries1).
BLACK_HOLE_TIMEOUTS: Final = 3
# Segments of data, and of congestion window, that a probe needs (tcp_mtu_probe).
PROBE_NEEDS_SEGMENTS: Final = 11


class MtuSearch:
    """The upper bound of the segment size, and the probe in flight if ``size`` is not 0."""

    __slots__ = ("end", "high", "retransmits", "size")

    def __init__(self, high: int) -> None:
        self.high = high
        self.size = 0
        self.end = 0  # the sequence number after the probe
        self.retransmits = 0  # the sender's count when it sent the probe

    def next_size(self, mss: int) -> int:
        """The size of the next probe; 0 if one is in flight or the search is over."""
        if self.size or self.high - mss < THRESHOLD:
            return 0
        return min((mss + self.high) // 2, 2 * mss)

    def finish_probe(self, mss: int, retransmits: int) -> int:
        """The probe's data was acknowledged: return the segment size to use from now on."""
        size, self.size = self.size, 0
        if retransmits == self.retransmits:
            return size
        self.high = size - 1
        return mss
