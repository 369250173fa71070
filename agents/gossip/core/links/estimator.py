"""Estimates the quality of one link, and reduces it to a cost."""

from __future__ import annotations

from typing import NamedTuple


class Cost(NamedTuple):
    """What it costs to use a link that is up; the default is that of an ordinary link.

    ``round_trip_ms`` is 0 unless paths follow latency.  A flapping link is also lossy.
    """

    round_trip_ms: int = 0
    is_lossy: bool = False
    is_flapping: bool = False
    is_slow: bool = False
