"""Compares the round trips of echoes with those of the fastest paths."""

from __future__ import annotations

import functools
import statistics
from typing import TYPE_CHECKING

from podwire.apps.compare.topology.core.best_paths import BestPaths

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.apps.compare.topology.core.outages import Echo
    from podwire.apps.compare.topology.core.periods import Period


def round_trip_metrics(
    echoes: Sequence[Echo], periods: Sequence[Period], base_latency_s: float
) -> dict[str, float]:
    """Return the metrics that apply; ``base_latency_s`` is that of a link without impairments.

    An echo that is in flight during a change is omitted, because no one graph has its best path.
    """
    measured_s, best_s = [], []
    for period in periods:
        fastest = BestPaths(
            period.graph, functools.partial(period.latency_s, base_s=base_latency_s)
        )
        for echo in echoes:
            is_before_end = period is periods[-1] or echo.sent_s + echo.round_trip_s < period.end_s
            if echo.is_delivered and period.start_s <= echo.sent_s and is_before_end:
                measured_s.append(echo.round_trip_s)
                best_s.append(fastest.length(*echo.flow) + fastest.length(*echo.flow[::-1]))
    values = {}
    if measured_s:
        values["round_trip_ms"] = 1000 * statistics.fmean(measured_s)
    if any(best_s):
        values["latency_stretch"] = statistics.fmean(measured_s) / statistics.fmean(best_s)
    return values
