"""Sends the echoes of a run at fixed times, without ever waiting for a response.

*Regular* echoes visit all pairs in turn, whatever happens, so their delivered share has no bias.
*Rounds* add an echo for each pair that is in doubt, to find the end of its outage.  Rounds for all
pairs would give the same results for ten times the CPU time.
"""

from __future__ import annotations

import asyncio
import bisect
import math
from typing import TYPE_CHECKING, Final

from podwire.apps.compare.topology.core.outages import Outages, both_ways
from podwire.emulator.base.single_error import single_error

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.apps.compare.cluster import MeasuredCluster, Pod
    from podwire.apps.compare.topology.core.outages import Echo
    from podwire.apps.compare.topology.core.periods import Period
    from podwire.emulator.net.graphs.graph import Pair

# The interval of the rounds, or this share of the time since the last change if that is longer.
ROUND_S: Final = 0.2
ROUND_SHARE: Final = 0.002
# The first round after a change must not overtake it.
AFTER_CHANGE_S: Final = 0.001
# Added to the longest possible round trip.
ECHO_TIMEOUT_S: Final = 1.0


def echo_timeout_s(period: Period) -> float:
    """Return enough time for a round trip through all nodes, with ARP on every link."""
    return ECHO_TIMEOUT_S + 4 * (period.graph.nodes - 1) * period.hop_s


class Echoes:
    """The echoes of one phase, which begins now.  The caller keeps ``pods`` up to date."""

    def __init__(
        self,
        cluster: MeasuredCluster,
        pods: Sequence[Pod],
        pairs: Sequence[Pair],
        periods: Sequence[Period],
    ) -> None:
        self._cluster, self._pods, self._pairs = cluster, pods, pairs
        self._began = cluster.now()
        self._timeout_s = max(map(echo_timeout_s, periods))
        round_trips: dict[Pair, float] = {}
        self.outages = [Outages(period, pairs, round_trips) for period in periods]
        self.regular: list[Echo] = []
        self._group = asyncio.TaskGroup()

    def elapsed_s(self) -> float:
        """Return the time since the phase began."""
        return self._cluster.now() - self._began

    async def sleep_until(self, at_s: float) -> None:
        """Wait for a time of the phase."""
        await asyncio.sleep(max(0.0, at_s - self.elapsed_s()))

    def at(self, at_s: float) -> Outages:
        """Return the outages of the period that contains a time."""
        position = bisect.bisect_right(self.outages, at_s, key=lambda each: each.period.start_s)
        return self.outages[position - 1]

    async def run(self, count: float, *, with_rounds: bool) -> None:
        """Send about ``count`` regular echoes; return when every echo has its result."""
        with single_error():
            async with self._group:
                if with_rounds:
                    self._group.create_task(self._send_rounds(), name="rounds")
                await self._send_regular(math.ceil(count / len(self._pairs)))

    async def _send_regular(self, per_pair: int) -> None:
        flows = [both_ways(pair)[turn % 2] for turn in range(per_pair) for pair in self._pairs]
        length_s = self.outages[-1].period.end_s
        for position, flow in enumerate(flows):
            await self.sleep_until(length_s * (position + 0.5) / len(flows))
            outages = self.at(now_s := self.elapsed_s())
            if outages.period.connects(flow):
                self.regular.append(self._send(outages, flow, now_s))
        await self.sleep_until(length_s)

    async def _send_rounds(self) -> None:
        for outages in self.outages:
            period = outages.period
            at_s = period.start_s + AFTER_CHANGE_S
            while at_s < period.end_s:
                await self.sleep_until(at_s)
                flows = outages.in_doubt(at_s)
                for flow in flows:
                    self._send(outages, flow, self.elapsed_s())
                busy_s = len(flows) / self._cluster.max_echoes_per_s
                at_s += max(ROUND_S, ROUND_SHARE * (at_s - period.start_s), busy_s)

    def _send(self, outages: Outages, flow: Pair, now_s: float) -> Echo:
        echo = outages.send(flow, now_s)
        source, destination = (self._pods[node] for node in flow)

        async def exchange() -> None:
            round_trip_s = await self._cluster.echo(source, destination.ip, self._timeout_s)
            echo.round_trip_s = round_trip_s or 0.0
            outages.finish(echo, self.elapsed_s(), is_delivered=round_trip_s is not None)

        self._group.create_task(exchange(), name="echo")
        return echo
