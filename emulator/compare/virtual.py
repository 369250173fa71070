"""Runs the scenario in virtual time: the same agents, deterministic for a seed.

To scale to 1,000 nodes, the nodes run only their pod network, without kubelet and kube-proxy.
"""

from __future__ import annotations

import asyncio
import shutil
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final, NoReturn, cast

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.faults.injector import Injector
from podwire.emulator.cluster.supervisor.component_state import ComponentState
from podwire.emulator.cluster.supervisor.status_document import status_document
from podwire.emulator.cluster.virtual.faults import HostFaults
from podwire.emulator.cluster.virtual.simulated import start_nodes
from podwire.emulator.compare.cluster import Cluster, Pod
from podwire.emulator.compare.counters import Traffic
from podwire.emulator.compare.scenario import run_scenario
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.sim.world import simulate
from podwire.emulator.net.stack.ip.fib import RouteType
from podwire.emulator.testing.backends.machines import Machines

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping

    from podwire.agents.kubelet.sandbox import Sandbox
    from podwire.emulator.cluster.virtual.hosts import Component
    from podwire.emulator.cluster.virtual.simulated import SimulatedNode
    from podwire.emulator.compare.scenario import Pace, Values
    from podwire.emulator.compare.variants import Variant
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.net.sim.world import World

# A node starts in milliseconds, but takes longer in a large cluster or on lossy links.
READY_WITHIN_S: Final = 120.0
# In larger clusters the daemons' traffic bypasses the emulated kernels, which are too slow.
MAX_EMULATED: Final = 50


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
    """Run the scenario on simulated nodes; ``loss`` is the fraction of packets that are dropped.

    Raises UsageError for loss in a cluster of more than MAX_EMULATED nodes.
    """
    if nodes > MAX_EMULATED and loss:
        raise UsageError(f"packet loss is supported only in clusters of up to {MAX_EMULATED} nodes")

    async def run(world: World) -> Values:
        world.trace.is_kept = False
        report("starting nodes")
        direct = nodes > MAX_EMULATED and not racks
        async with VirtualCluster(world, variant, nodes, racks, direct=direct) as cluster:
            await cluster.prepare(loss * 100)
            return await run_scenario(cluster, pace, report)

    return simulate(run, seed=seed)


def _no_kubernetes(*_: object) -> NoReturn:
    raise UsageError("the nodes of a comparison in virtual time run no Kubernetes pods")


class _NetworkNodes(Machines):
    """The nodes of ``start_nodes``; the last one is not booted."""

    def __init__(
        self, world: World, variant: Variant, count: int, racks: int, *, direct: bool
    ) -> None:
        self._world, self._variant, self._count, self._racks = world, variant, count, racks
        self._direct = direct
        self._root = Path(tempfile.mkdtemp(prefix="nodes-"))
        self.by_name: dict[str, SimulatedNode] = {}

    async def start(self) -> None:
        nodes = await start_nodes(
            self._world,
            self._variant.network_on(self._racks),
            self._root,
            count=self._count,
            etcd=self._variant.uses_etcd,
            later=1,
            direct=self._direct,
            racks=self._racks,
            within_s=READY_WITHIN_S,
        )
        self.by_name.update({node.name: node for node in nodes})
        self._site, plan = nodes[0].site, nodes[0].plan
        self.transport = self._site.control
        states = {name: ComponentState(name) for name in plan.spec.components()}
        self._initial = status_document(plan, states, plan.topology, None, is_up=True)

    async def stop(self) -> None:
        shutil.rmtree(self._root, ignore_errors=True)  # the hosts end with the world

    async def status(self) -> ClusterStatus:
        return self.initial_status

    def client(self) -> RestClient:
        return RestClient(KubeConfig(self.initial_status["controlplane"]["server"]))

    def network(self, api: RestClient, namespace: str, pod: str, node: str = "") -> NoReturn:
        _no_kubernetes()

    async def injector(self, api: RestClient) -> Injector:
        async def until_booted(_: Collection[Component]) -> None:
            await asyncio.sleep(0)  # a node serves its control methods after its first step

        # A SimulatedNode starts and stops like a Component.
        hosts = cast("dict[str, Component]", self.by_name)
        failed = HostFaults(self._world.fabric, hosts, until_booted)
        return Injector(self.initial_status, self._site.faults, failed, _no_kubernetes)


class VirtualCluster(Cluster):
    """Creates sandboxes instead of pods, and polls kernels directly: millions of times in a run."""

    def __init__(
        self, world: World, variant: Variant, count: int, racks: int = 0, *, direct: bool = False
    ) -> None:
        """With ``direct``, the daemons' packets bypass the emulated kernels and their faults."""
        backend = _NetworkNodes(world, variant, count, racks, direct=direct)
        super().__init__(backend, variant, world.clock, world.rng)
        self._by_name = backend.by_name
        self._world = world
        self._sandboxes: dict[str, Sandbox] = {}

    async def start(self, node: str) -> None:
        await super().start(node)
        one = self._by_name[node]
        await self._world.until(lambda: one.is_ready, within_s=READY_WITHIN_S, what=f"{node} is up")

    async def traffic(self) -> dict[str, Traffic]:
        counted = await super().traffic()
        for name in self.nodes:
            # Zero, unless the traffic bypasses the emulated kernels.
            direct, (octets, packets) = self._world.fabric.sent[name], counted[name]
            counted[name] = Traffic(octets + direct.octets, packets + direct.packets)
        return counted

    async def add_pod(self, node: str) -> Pod:
        sandbox = await self._by_name[node].add_pod()
        self._sandboxes[sandbox.ip] = sandbox
        return Pod(node, sandbox.ip)

    async def remove_pod(self, pod: Pod) -> None:
        await self._by_name[pod.node].delete_pod(self._sandboxes.pop(pod.ip))

    async def announces(self, pod: Pod) -> bool:
        route = self._by_name[pod.node].kernel.root.main.lookup(parse_ip(pod.ip))
        return route is not None and route.type is RouteType.BLACKHOLE

    async def ping(self, source: Pod, ip: str, timeout_s: float) -> bool:
        return await self.echo(source, ip, timeout_s)

    async def echo(self, source: Pod, ip: str, timeout_s: float) -> bool:
        pod = self._sandboxes.get(source.ip)
        network = self._by_name[source.node].sockets if pod is None else pod.network
        try:
            response = await network.ping(ip, timeout=timeout_s)
        except OSError:
            return False
        return response is not None and response.ok

    async def detours(self, node: str) -> Mapping[str, str]:
        return self._by_name[node].network.detours()

    async def has_route(self, node: str, pod: Pod) -> bool:
        one = self._by_name[node]
        found = one.network.reaches(pod.node)
        if found is None:
            route = one.kernel.root.main.lookup(parse_ip(pod.ip))
            return route is not None and route.gateway is not None and route.dst.length > 0
        return found
