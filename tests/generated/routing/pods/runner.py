"""Runs one case with pods and packets."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import podwire
from tests.generated.routing.aiming import aimed
from tests.generated.routing.changes import Kind
from tests.generated.routing.graph import Graph, Paths, Use
from tests.generated.routing.observation import name_of
from tests.generated.routing.pods.echoes import Echoes
from tests.generated.routing.pods.faults import Faults
from tests.generated.routing.pods.tables import Tables
from tests.generated.routing.referee import Referee
from tests.generated.routing.results import Result

if TYPE_CHECKING:
    from tests.generated.routing.changes import Case, Flow, Step

# How often the tables are read: two commands on each node.
CHECK_S = 1.0
# Without added latency, a packet that has not arrived after this time is lost.
IN_FLIGHT_S = 0.5


def run_case_with_pods(case: Case, **cluster_options: Any) -> Result:
    """Run and judge a case up to its first join, which virtual time does not support."""
    steps = tuple(itertools.takewhile(lambda step: Kind.JOIN not in step.kinds, case.steps))
    result = Result(replace(case, steps=steps))
    file = {"network": {"type": "gossip", "metric": case.metric}}
    options = {"nodes": case.nodes, "file": file, "control_traffic": "host", "dns": False}
    options |= cluster_options

    async def main() -> None:
        async with podwire.Cluster(time="virtual", **options) as cluster:
            addresses = {node: await _address_of(cluster, node) for node in range(case.nodes)}
            await _Run(cluster, addresses, result).run()

    with result.recording():
        podwire.run(main, time="virtual", seed=case.seed)
    return result


async def _address_of(cluster: podwire.Cluster, node: int) -> str:
    status = (await cluster.get(f"node/{name_of(node)}"))["status"]
    return next(each["address"] for each in status["addresses"] if each["type"] == "InternalIP")


class _Run:
    def __init__(self, cluster: podwire.Cluster, addresses: dict[int, str], result: Result) -> None:
        self._cluster = cluster
        self._result = result
        self._graph = Graph(result.case.nodes)
        self._tables = Tables(cluster, self._graph, addresses)
        self._faults = Faults(cluster, addresses, lambda: self._tables.now)
        self._echoes = Echoes(cluster, self._graph, to_nodes=result.case.routes_node_addresses)
        self._referee = Referee(self._tables, result)

    async def run(self) -> None:
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(self._faults.heal)
            stack.callback(self._echoes.close)
            await asyncio.gather(*map(self._echoes.start_pod, self._graph.running))
            for index, step in enumerate(self._result.case.steps):
                self._result.step = index
                await self._run_step(aimed(step, self._tables))
                if self._result.failures:
                    break
        self._result.counts["packets between pods"] += self._echoes.sent

    async def _run_step(self, step: Step) -> None:
        referee = self._referee
        await self._apply(step)
        referee.begin(step)
        await self._read_tables()
        while not referee.check():
            remaining_s = (
                referee.deadlines.began_at + (step.interrupted_after_s or 0) - self._tables.now
            )
            await asyncio.sleep(remaining_s if 0.01 < remaining_s < CHECK_S else CHECK_S)
            await self._read_tables()
        graph = self._graph
        is_steady = not (graph.uniform_loss or graph.flaps or graph.has_varying_delays)
        if step.interrupted_after_s is None and is_steady:
            self._check_packets()
        self._echoes.missing.clear()

    async def _read_tables(self) -> None:
        for observer, node in await self._tables.read():
            self._referee.members.on_failed(observer, node)

    async def _apply(self, step: Step) -> None:
        """Apply a step; one that boots a node begins when the node's new pod is ready."""
        restarted = step.nodes(Kind.RESTART)
        booted = self._graph.dead.intersection(restarted)
        for node in step.nodes(Kind.DEATH):
            self._echoes.stop_pod(node)
        transfers = set(self._graph.transfers)
        for change in step.changes:
            change.apply(self._graph)
        await self._faults.apply(self._graph)
        for pair in sorted(self._graph.transfers.keys() - transfers):
            self._echoes.start_transfer(*pair)
        for node in restarted:
            if node in booted:
                await self._echoes.start_pod(node)
            else:
                async with self._cluster.crash(f"{name_of(node)}/gossip"):
                    pass
            self._tables.restarted(node)
        for flow in step.flows:
            self._echoes.start_flow(flow)

    def _check_packets(self) -> None:
        """Fail if a flow with a clean path has lost a packet after its routes were due."""
        deadlines, result = self._referee.deadlines, self._result
        clean = Paths(self._graph, Use.PODS_WITHOUT_LOSS)
        arrived_by = self._tables.now - IN_FLIGHT_S - self._graph.longest_round_trip_s()
        lost = [
            (at, flow, ends)
            for flow, at, ends in self._echoes.missing.values()
            if deadlines.began_at <= at < arrived_by and flow.target in clean.distances(flow.source)
        ]
        last_s = lost[-1][0] - deadlines.began_at if lost else 0.0
        if deadlines.category:
            result.samples[f"last lost packet after {deadlines.category}, s"].append(last_s)
        if lost and lost[-1][0] > max(deadlines.delivery(0), self._referee.routes.correct_since):
            self._fail_packet("lost-packet", *lost[-1])
        if late := [each for each in lost if each[0] > deadlines.failover(each[1])]:
            self._fail_packet("slow-failover", *late[-1])

    def _fail_packet(self, criterion: str, sent_at: float, flow: Flow, ends: str) -> None:
        elapsed_s = sent_at - self._referee.deadlines.began_at
        self._result.fail(criterion, f"after {elapsed_s:.1f} s, flow {flow}: a packet {ends}")
