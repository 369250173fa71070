"""Runs comparisons in virtual time, where a seed determines the results."""

from __future__ import annotations

import asyncio
import math
from typing import TYPE_CHECKING, cast

from podwire.apps.compare.cluster import Layout, MeasuredCluster, Pod
from podwire.apps.compare.crashes import failing_on_crash
from podwire.apps.compare.scenario import run_scenario
from podwire.emulator.net.addr import format_ip, parse_ip
from podwire.emulator.net.sim.fabric import LinkQuality
from podwire.emulator.net.sim.world import World
from podwire.emulator.net.stack.ip.fib import RouteType
from podwire.testing.run import run

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from podwire.agents.kubelet.sandbox import Sandbox
    from podwire.agents.node.daemon import Node
    from podwire.apps.compare.scenario import Pace, Values
    from podwire.apps.compare.variants import Variant
    from podwire.cluster.virtual.hosts import NodeHost
    from podwire.emulator.base.clock import Clock
    from podwire.emulator.net.sim.loop import SimLoop
    from podwire.testing.backends.virtual import Simulated


def run_in_virtual_time(
    variant: Variant,
    pace: Pace,
    *,
    nodes: int,
    loss: float,
    seed: int,
    report: Callable[[str], None],
    racks: int = 0,
) -> Values:
    """Run the failure scenario; ``loss`` is the fraction of packets that are dropped."""

    async def measure(cluster: MeasuredCluster) -> Values:
        await cluster.add_loss(loss * 100)
        return await run_scenario(cluster, pace, report)

    report("starting nodes")
    return simulate_cluster(variant, Layout(nodes, racks, last_joins_later=True), seed, measure)


def simulate_cluster[T](
    variant: Variant,
    layout: Layout,
    seed: int,
    measure: Callable[[MeasuredCluster], Awaitable[T]],
    on_log: Callable[[str, str], None] | None = None,
) -> T:
    """Call ``measure`` with a running cluster; ``on_log`` receives each component and message.

    Raises PodwireError if a component has an unhandled exception.
    """

    async def main() -> T:
        _world().trace.is_kept = False
        async with (
            failing_on_crash(_world(), on_log),
            _InspectedCluster(variant, layout, seed) as cluster,
        ):
            return await measure(cluster)

    return run(main, time="virtual", seed=seed)


def _world() -> World:
    return World.of(cast("SimLoop", asyncio.get_running_loop()))


class _InspectedCluster(MeasuredCluster):
    """Uses the nodes' kernels without control requests, since a run polls millions of times."""

    time = "virtual"
    poll_s = 0.001
    max_echoes_per_s = math.inf
    base_latency_s = LinkQuality().latency_s

    def _clock(self) -> Clock:
        return _world().clock

    @property
    def _hosts(self) -> Mapping[str, NodeHost]:
        return cast("Mapping[str, NodeHost]", cast("Simulated", self.machines)._known().components)

    def _node(self, name: str) -> Node:
        return self._hosts[name].node

    def _sandbox(self, pod: Pod) -> Sandbox | None:
        host = self._hosts.get(pod.node)
        kubelet = host.node.services.kubelet if host is not None and host.host.is_up else None
        worker = None if kubelet is None else kubelet.find("default", pod.name)
        return None if worker is None else worker.sandbox

    async def current(self, pod: Pod) -> Pod:
        sandbox = self._sandbox(pod)
        return pod if sandbox is None else pod._replace(ip=sandbox.ip)

    async def announces(self, pod: Pod) -> bool:
        route = self._node(pod.node).kernel.root.main.lookup(parse_ip(pod.ip))
        return route is not None and route.type is RouteType.BLACKHOLE

    async def ping(self, source: Pod, ip: str, timeout_s: float) -> bool:
        return await self.echo(source, ip, timeout_s) is not None

    async def echo(self, source: Pod, ip: str, timeout_s: float) -> float | None:
        sender = self._sandbox(source) if source.ip else self._node(source.node).uplink
        try:
            response = None if sender is None else await sender.network.ping(ip, timeout=timeout_s)
        except OSError:
            return None
        return response.rtt_s if response is not None and response.ok else None

    async def gateway(self, node: str, ip: str) -> str | None:
        route = self._node(node).kernel.root.route_output(parse_ip(ip))
        if route is None or route.type is not RouteType.UNICAST or not route.dst.length:
            return None
        return "" if route.gateway is None else format_ip(route.gateway)

    async def detours(self, node: str) -> Mapping[str, str]:
        network = self._node(node).services.pods
        return {} if network is None else network.detours()

    async def _daemon_reaches(self, node: str, other: str) -> bool | None:
        network = self._node(node).services.pods
        return None if network is None else network.reaches(other)
