"""The story in virtual time: the same agents, deterministic by a seed."""

from __future__ import annotations

import asyncio
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.agents.node.fault_store import distribute
from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.spec.plan import API_PORT, ETCD_PORT
from podwire.emulator.cluster.virtual.plan import ETCD_HOST
from podwire.emulator.cluster.virtual.simulated import start_nodes
from podwire.emulator.compare import counters
from podwire.emulator.compare.cluster import Pod, Traffic, loss_everywhere
from podwire.emulator.compare.story import play
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.sim.world import simulate
from podwire.emulator.net.stack.ip.fib import RouteType

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.agents.kubelet.core.sandbox import Sandbox
    from podwire.emulator.cluster.virtual.simulated import SimulatedNode
    from podwire.emulator.compare.contestants import Contestant
    from podwire.emulator.compare.story import Pace, Values
    from podwire.emulator.net.sim.world import World

# A node is up in milliseconds; with many, or on lossy links, it takes longer.
READY_WITHIN_S: Final = 120.0
# In larger clusters what nodes tell each other passes no emulated kernel: that takes too long.
MAX_EMULATED: Final = 50


def play_in_virtual_time(
    contestant: Contestant,
    pace: Pace,
    *,
    nodes: int,
    loss: float,
    seed: int,
    tell: Callable[[str], None],
) -> Values:
    """Play the story on simulated nodes; ``loss`` is the share of packets that get lost.

    Raises UsageError for losses in a cluster of more than MAX_EMULATED nodes.
    """
    is_direct = nodes > MAX_EMULATED
    if is_direct and loss:
        raise UsageError(f"packet loss is supported only in clusters of up to {MAX_EMULATED} nodes")

    async def story(world: World) -> Values:
        network = contestant.network
        world.trace.is_kept = False
        with tempfile.TemporaryDirectory(prefix="nodes-") as root:
            tell("starting nodes")
            started = await start_nodes(
                world,
                network,
                Path(root),
                count=nodes,
                etcd=contestant.uses_etcd,
                later=1,
                direct=is_direct,
                within_s=READY_WITHIN_S,
            )
            await network.prepare_comparison(
                f"http://{ETCD_HOST}:{ETCD_PORT}",
                [node.name for node in started],
                world.clock,
                world.rng("resources"),
            )
            cluster = _VirtualCluster(world, started, contestant)
            for node in cluster.nodes[:-1]:
                await cluster.count(node)
            if loss:
                store = started[0].fault_store
                store.change(lambda _: loss_everywhere(cluster.nodes, loss * 100))
                await distribute(store)
            return await play(cluster, pace, tell)

    return simulate(story, seed=seed)


class _VirtualCluster:
    """See ``Cluster``."""

    def __init__(self, world: World, nodes: list[SimulatedNode], contestant: Contestant) -> None:
        self.nodes: Sequence[str] = [node.name for node in nodes]
        self._world = world
        self._by_name = {node.name: node for node in nodes}
        self._network = contestant.network
        self._uses_etcd = contestant.uses_etcd
        self._pods: dict[str, Sandbox] = {}

    def now(self) -> float:
        return self._world.loop.time()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def count(self, node: str) -> None:
        """Begin to count what a node sends."""
        for rule in counters.rules(API_PORT, ETCD_PORT):
            await self._by_name[node].run(*rule)

    async def traffic(self) -> dict[str, Traffic]:
        texts = {name: await node.run(*counters.READ) for name, node in self._by_name.items()}
        counted = counters.by_machine(texts, uses_etcd=self._uses_etcd)
        # Nothing, unless packets pass no emulated kernel.
        direct = self._world.fabric.sent
        for name in self.nodes:
            octets, packets = counted[name]
            more = direct[name]
            counted[name] = Traffic(octets + more.octets, packets + more.packets)
        return counted

    async def start(self, node: str) -> None:
        one = self._by_name[node]
        one.start()
        await self.count(node)
        await self._world.until(lambda: one.is_ready, within_s=READY_WITHIN_S, what=f"{node} is up")

    async def crash(self, node: str) -> None:
        await self._by_name[node].kill()

    async def power_off(self, node: str) -> None:
        await self._by_name[node].crash()

    async def cut(self, one: str, other: str) -> None:
        self._world.fabric.partition([self._by_name[one].host], [self._by_name[other].host])

    async def heal(self) -> None:
        self._world.fabric.heal()

    async def add_pod(self, node: str) -> Pod:
        sandbox = await self._by_name[node].add_pod()
        self._pods[sandbox.ip] = sandbox
        return Pod(node, sandbox.ip)

    async def remove_pod(self, pod: Pod) -> None:
        await self._by_name[pod.node].delete_pod(self._pods.pop(pod.ip))

    async def announces(self, pod: Pod) -> bool:
        route = self._by_name[pod.node].kernel.root.main.lookup(parse_ip(pod.ip))
        return route is not None and route.type is RouteType.BLACKHOLE

    async def withdraw(self, pod: Pod) -> bool:
        return await self._network.withdraw_subnet(
            f"http://{ETCD_HOST}:{ETCD_PORT}",
            pod.ip,
            self._world.clock,
            self._world.rng("withdraw"),
        )

    async def ping(self, source: Pod, ip: str, timeout_s: float) -> bool:
        pod = self._pods.get(source.ip)
        network = self._by_name[source.node].sockets if pod is None else pod.network
        try:
            answer = await network.ping(ip, timeout=timeout_s)
        except OSError:
            return False
        return answer is not None and answer.ok

    async def has_way(self, node: str, pod: Pod) -> bool:
        one = self._by_name[node]
        found = one.network.reaches(pod.node)
        if found is None:
            route = one.kernel.root.main.lookup(parse_ip(pod.ip))
            return route is not None and route.gateway is not None and route.dst.length > 0
        return found
