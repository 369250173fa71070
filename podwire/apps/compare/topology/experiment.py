"""The phases of one run on a topology, which are equally long for every network.

Without a schedule, a running full mesh is cut down to the topology.  The network has ``settle_s``
to recover, and then pods exchange echoes for ``duration_s``.  A protocol file starts on the
topology instead, so its recovery is its first convergence.

With a schedule, the cluster starts on the topology, and has ``settle_s`` to converge.  Then the
faults happen while pods exchange echoes for ``duration_s``.

Control traffic is counted for another ``duration_s``, without echoes, because the counters would
include tunneled packets.
"""

from __future__ import annotations

import asyncio
import math
import statistics
from typing import TYPE_CHECKING, Final

from podwire.apps.compare.topology.core.outages import both_ways, longest_recovery_s
from podwire.apps.compare.topology.core.periods import periods_of
from podwire.apps.compare.topology.core.results import Sample
from podwire.apps.compare.topology.core.round_trips import round_trip_metrics
from podwire.apps.compare.topology.echoes import ROUND_S, Echoes, echo_timeout_s
from podwire.apps.compare.topology.paths import Paths, gateway_owners
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.single_error import single_error
from podwire.emulator.net.faults import Impairment

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from podwire.apps.compare.cluster import MeasuredCluster, Pod
    from podwire.apps.compare.topology.core.periods import Period
    from podwire.apps.compare.topology.core.results import Condition
    from podwire.apps.compare.topology.schedule import Schedule
    from podwire.emulator.net.graphs.graph import Graph, Pair

# All pairs of up to 32 nodes.  In larger clusters, a random sample of this size exchanges echoes.
MAX_PAIRS: Final = 500
# Enough for a standard error of at most 1.6 percentage points, unless that exceeds the rate.
ECHOES: Final = 1000
MAX_ECHOES_PER_S: Final = 50
# The regular echoes while a network settles, which notice a pair that fails later than the cut.
SETTLING_ECHOES_PER_S: Final = 5
# For the full mesh to deliver between all pods, before the cut.
START_TIMEOUT_S: Final = 120.0
START_POLL_S: Final = 1.0
# For the traffic of the start to end.
WARM_UP_S: Final = 10.0
MAX_SAMPLES: Final = 600
# A timeline's sample is taken just after its time, so that it includes that time's echoes.
SAMPLE_OFFSET_S: Final = 0.01


class Experiment:
    """One run on a cluster whose nodes are those of ``graph``."""

    def __init__(
        self,
        cluster: MeasuredCluster,
        graph: Graph,
        condition: Condition,
        schedule: Schedule | None,
        rng: random.Random,
    ) -> None:
        self._cluster, self._graph, self._condition = cluster, graph, condition
        self._schedule = schedule
        # Random, so that faults do not always meet periodic timers at the same point.
        self._phase_s = WARM_UP_S * rng.random()
        self._pods: list[Pod] = []
        pairs = graph.connected_pairs()
        self._pairs = rng.sample(pairs, min(len(pairs), MAX_PAIRS))
        self._uniform = Impairment(condition.loss_percent, delay_s=condition.latency_ms / 1000)
        effects = () if schedule is None else schedule.effects(graph)
        self.periods = periods_of(graph, self._uniform, effects, condition.duration_s)
        # Only with a schedule: a sample for each change.
        self.timeline: list[Sample] = []

    async def prepare(self) -> None:
        """Start a pod on each node, and let the network converge before any fault."""
        self._pods += [await self._cluster.add_pod(node) for node in self._cluster.nodes]
        if self._schedule is not None:
            await asyncio.sleep(self._condition.settle_s + self._phase_s)
        elif not self._condition.is_protocol_file:
            await self._until_mesh_delivers()
            await asyncio.sleep(WARM_UP_S + self._phase_s)
        await self._update_pods(range(len(self._pods)))

    async def _until_mesh_delivers(self) -> None:
        """Wait for all pairs; one that fails even in the full mesh is a result, not an error."""
        cluster, pods, failing = self._cluster, self._pods, self._pairs
        deadline = cluster.now() + START_TIMEOUT_S
        while failing and cluster.now() < deadline:
            pings = (cluster.ping(pods[one], pods[other].ip, ROUND_S) for one, other in failing)
            responses = await asyncio.gather(*pings)
            if failing := [pair for pair, ok in zip(failing, responses, strict=True) if not ok]:
                await asyncio.sleep(START_POLL_S)
        if failing == self._pairs:
            raise PodwireError(
                f"no two pods reached each other within {START_TIMEOUT_S:.0f} s, before any link "
                "was cut; check the network's fields"
            )

    async def _update_pods(self, nodes: Iterable[int]) -> None:
        for node in nodes:
            self._pods[node] = await self._cluster.current(self._pods[node])

    async def measure(self, report: Callable[[str], None]) -> dict[str, float]:
        """Inject the faults, and return all metrics except for the false failures."""
        count = min(ECHOES, MAX_ECHOES_PER_S * self._condition.duration_s)
        if self._schedule is None:
            report("waiting for the recovery")
            recovery_s = await self._settle()
            report("sending echoes")
            echoes = self._echoes(self.periods)
            await echoes.run(count, with_rounds=False)
            return {"recovery_s": recovery_s} | await self._conclude(echoes, report)
        report("running the schedule")
        owners = await gateway_owners(self._cluster, self.periods[0])
        async with self._cluster.schedule(self._schedule.text, may_miss=True):
            echoes = self._echoes(self.periods)
            with single_error():
                async with asyncio.TaskGroup() as group:
                    loops = group.create_task(self._sample_loops(echoes, owners), name="loops")
                    following = group.create_task(self._follow_restarted_pods(), name="pods")
                    await echoes.run(count, with_rounds=True)
                    following.cancel()
            self._record_timeline(echoes, loops.result())
            recovery_s = longest_recovery_s(echoes.outages)
            return {"recovery_s": recovery_s} | await self._conclude(echoes, report)

    def _echoes(self, periods: Sequence[Period]) -> Echoes:
        return Echoes(self._cluster, self._pods, self._pairs, periods)

    async def _settle(self) -> float:
        """Cut a full mesh down to the topology, and return the recovery time."""
        settle_s = self._condition.settle_s
        if self._condition.is_protocol_file:
            # Its nodes wait for their routes before they are ready, and so before pods start.
            elapsed_s = self._cluster.now() - self._cluster.started_at
        else:
            elapsed_s = 0.0
            await self._cluster.inject(self._graph.faults(self._cluster.nodes, self._uniform))
        echoes = self._echoes([self.periods[0]._replace(end_s=settle_s)])
        await echoes.run(min(ECHOES, SETTLING_ECHOES_PER_S * settle_s), with_rounds=True)
        return round(elapsed_s + longest_recovery_s(echoes.outages), 2)

    async def _follow_restarted_pods(self) -> None:
        restarted = sorted({node for period in self.periods for node in period.stopped})
        while restarted:
            await self._update_pods(restarted)
            await asyncio.sleep(ROUND_S / 4)

    async def _sample_loops(self, echoes: Echoes, owners: Mapping[str, int]) -> dict[float, float]:
        """Return the percentage of looping paths by time, also towards unreachable nodes."""
        duration_s = self._condition.duration_s
        step_s = max(ROUND_S, duration_s / MAX_SAMPLES)
        flows = [flow for pair in self._pairs for flow in both_ways(pair)]
        samples, percent, next_s = {}, 0.0, 0.0
        for number in range(math.ceil(round(duration_s / step_s, 6))):
            at_s = round(number * step_s, 3)
            # With processes, reading all routes can take several steps.
            if at_s >= next_s:
                await echoes.sleep_until(at_s + SAMPLE_OFFSET_S)
                period = echoes.at(at_s + SAMPLE_OFFSET_S).period
                paths = Paths(self._cluster, self._pods, period, owners)
                percent = 100 * statistics.fmean([await paths.loops(*flow) for flow in flows])
                next_s = echoes.elapsed_s() + len(flows) / self._cluster.max_echoes_per_s
            samples[at_s] = percent
        return samples

    def _record_timeline(self, echoes: Echoes, loops: Mapping[float, float]) -> None:
        for at_s, looping in loops.items():
            sampled_s = at_s + SAMPLE_OFFSET_S
            delivering = echoes.at(sampled_s).delivering_percent(sampled_s)
            sample = Sample(at_s, round(delivering, 1), round(looping, 1))
            if not self.timeline or self.timeline[-1][1:] != sample[1:]:
                self.timeline.append(sample)

    async def _conclude(self, echoes: Echoes, report: Callable[[str], None]) -> dict[str, float]:
        values = round_trip_metrics(echoes.regular, self.periods, self._cluster.base_latency_s)
        if results := [bool(echo.is_delivered) for echo in echoes.regular]:
            values["delivered_percent"] = 100 * sum(results) / len(results)
        if stretches := await self._stretches(echoes.outages[-1].delivering()):
            values["stretch"] = statistics.fmean(stretches)
        report("counting control traffic")
        return values | await self._control_traffic()

    async def _stretches(self, pairs: Sequence[Pair]) -> list[float]:
        """Return the stretch of both directions; nothing if packets contradict the routes."""
        cluster, pods, period = self._cluster, self._pods, self.periods[-1]
        owners = await gateway_owners(cluster, period)
        paths = Paths(cluster, pods, period, owners)
        found = {flow: await paths.stretch(*flow) for pair in pairs for flow in both_ways(pair)}

        async def is_contradicted(source: int, destination: int) -> bool:
            # The routes may also have changed since the pair's last echo.
            if not await cluster.ping(pods[source], pods[destination].ip, echo_timeout_s(period)):
                return False
            return await Paths(cluster, pods, period, owners).stretch(source, destination) is None

        broken = [flow for flow, stretch in found.items() if stretch is None]
        if any(await asyncio.gather(*(is_contradicted(*flow) for flow in broken))):
            return []
        return [stretch for stretch in found.values() if stretch is not None]

    async def _control_traffic(self) -> dict[str, float]:
        cluster, stopped = self._cluster, self.periods[-1].stopped
        nodes = [name for number, name in enumerate(cluster.nodes) if number not in stopped]
        if not nodes:
            return {}
        await cluster.traffic(nodes)  # the first call takes longer
        began, before = cluster.now(), await cluster.traffic(nodes)
        await asyncio.sleep(began + self._condition.duration_s - cluster.now())
        node_seconds = (cluster.now() - began) * len(nodes)
        after = await cluster.traffic(nodes)
        octets = sum(after[node].octets - before[node].octets for node in nodes)
        packets = sum(after[node].packets - before[node].packets for node in nodes)
        return {
            "control_bytes_per_s": octets / node_seconds,
            "control_packets_per_s": packets / node_seconds,
        }
