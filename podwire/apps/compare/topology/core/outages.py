"""Derives the outages of pairs from their echoes, and selects the pairs that need more echoes.

An echo counts at the time at which it was sent, so latency and timeouts do not enter a result.
"""

from __future__ import annotations

import math
from collections import deque
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.apps.compare.topology.core.periods import Period
    from podwire.emulator.net.graphs.graph import Pair

# How much longer than its last round trip a response may take before the pair gets more echoes.
OVERDUE_S: Final = 0.05


@dataclass(slots=True)
class Echo:
    """A ping from the first node of ``flow`` to the second; without a result while in flight."""

    flow: Pair
    sent_s: float
    is_delivered: bool | None = None
    # If it was delivered: as its node has measured it, without the time of the control requests.
    round_trip_s: float = 0.0


@dataclass(slots=True)
class _History:
    """The echoes of one pair."""

    # In the order of sending; an echo leaves when it and all earlier ones have a result.
    pending: deque[Echo] = field(default_factory=deque)
    # The directions whose latest echo was lost.  A firewall can pass the pings of only one end.
    failing: set[Pair] = field(default_factory=set)
    # When the first echo after the last lost one was sent; ``inf`` until it has been delivered.
    delivers_since_s: float = math.inf
    first_delivery_s: float = math.inf
    # The start and the end of each series of lost echoes.
    outages: list[tuple[float, float]] = field(default_factory=list)


class Outages:
    """Follows the connected pairs through one period.

    ``round_trips`` has the latest round-trip time of each pair, and is shared by all periods.
    """

    def __init__(
        self, period: Period, pairs: Iterable[Pair], round_trips: dict[Pair, float]
    ) -> None:
        self.period = period
        self.pairs = [pair for pair in pairs if period.connects(pair)]
        self._round_trips = round_trips
        self._histories = {pair: _History() for pair in self.pairs}
        # By direction, the time from which it is in doubt.  A change can break any of them.
        self._doubts = {flow: -math.inf for pair in self.pairs for flow in both_ways(pair)}
        self._routes_have_changed = False

    def in_doubt(self, now_s: float) -> list[Pair]:
        """Return one direction of each pair that needs an echo in this round."""
        flows = []
        for pair in self.pairs:
            due = [flow for flow in both_ways(pair) if self._doubts.get(flow, math.inf) <= now_s]
            if due or self._routes_have_changed:
                flows.append(due[0] if due else pair)
        self._routes_have_changed = False
        return flows

    def send(self, flow: Pair, now_s: float) -> Echo:
        """Record that an echo is sent."""
        echo, pair = Echo(flow, now_s), _pair_of(flow)
        self._histories[pair].pending.append(echo)
        if not self.period.is_lossy:
            self._doubts.setdefault(flow, now_s + self._round_trips.get(pair, 0) + OVERDUE_S)
        return echo

    def finish(self, echo: Echo, now_s: float, *, is_delivered: bool) -> None:
        """Record the response to an echo, or its loss."""
        echo.is_delivered, pair = is_delivered, _pair_of(echo.flow)
        history = self._histories[pair]
        if is_delivered:
            self._round_trips[pair] = now_s - echo.sent_s
            was_in_doubt = self._doubts.pop(echo.flow, math.inf) <= echo.sent_s
            follows_loss = bool(history.failing) or history.pending[0] is not echo
            # The change of routes that has repaired this pair may have broken another one.
            self._routes_have_changed |= was_in_doubt and follows_loss and not self.period.is_lossy
        while history.pending and history.pending[0].is_delivered is not None:
            self._account(history, history.pending.popleft())

    def _account(self, history: _History, echo: Echo) -> None:
        is_first = not history.outages and history.first_delivery_s == math.inf
        at_s = self.period.start_s if is_first else echo.sent_s
        is_out = bool(history.outages) and history.outages[-1][1] == math.inf
        if echo.is_delivered:
            if echo.flow in history.failing:
                # The repair counts for both directions, until another echo is lost.
                history.failing.clear()
            history.first_delivery_s = min(history.first_delivery_s, at_s)
            history.delivers_since_s = min(history.delivers_since_s, at_s)
            if is_out:
                history.outages[-1] = history.outages[-1][0], at_s
        # Otherwise, the next change may have hit it on its way.
        elif echo.sent_s + self._round_trips.get(_pair_of(echo.flow), 0) < self.period.end_s:
            history.failing.add(echo.flow)
            history.delivers_since_s = math.inf
            # The loss is known only after a timeout, in which the flow may have recovered.
            later = (each.is_delivered for each in history.pending if each.flow == echo.flow)
            if not self.period.is_lossy and not any(later):
                self._doubts[echo.flow] = echo.sent_s
            if not is_out:
                history.outages.append((at_s, math.inf))

    def recovered_s(self) -> float:
        """Return the time from which all pairs deliver, or ``inf`` if one fails in the end.

        On lossy links, a lost echo proves nothing, so each pair only has to deliver once.
        """
        histories = self._histories.values()
        if self.period.is_lossy:
            times = [each.first_delivery_s for each in histories]
        else:
            times = [math.inf if each.failing else each.delivers_since_s for each in histories]
        return max(times, default=self.period.start_s)

    def delivering(self) -> list[Pair]:
        """Return the pairs whose last echo was delivered."""
        return [pair for pair, each in self._histories.items() if each.delivers_since_s < math.inf]

    def delivering_percent(self, at_s: float) -> float:
        """Return the share of the pairs whose latest echo at that time was delivered."""
        outages = (outage for each in self._histories.values() for outage in each.outages)
        failing = sum(start_s <= at_s < end_s for start_s, end_s in outages)
        return 100 * (1 - failing / len(self.pairs)) if self.pairs else 0.0


def longest_recovery_s(periods: Sequence[Outages]) -> float:
    """Return the longest time from a change until all pairs deliver; it can span later changes."""
    longest_s, since_s = 0.0, math.inf
    for each in periods:
        since_s = min(since_s, each.period.start_s)
        if (recovered_s := each.recovered_s()) < math.inf:
            longest_s, since_s = max(longest_s, recovered_s - since_s), math.inf
    return round(longest_s, 2) if since_s == math.inf else math.inf


def both_ways(pair: Pair) -> tuple[Pair, Pair]:
    """Return the two directions of a pair."""
    return pair, (pair[1], pair[0])


def _pair_of(flow: Pair) -> Pair:
    return min(flow), max(flow)
