"""The failure scenario that is run on every network, and its measurements."""

from __future__ import annotations

import asyncio
import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.apps.compare.cluster import Pod
from podwire.emulator.base.single_error import single_error

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping, Sequence

    from podwire.apps.compare.cluster import MeasuredCluster

    # By the names of METRICS: a value for each node, machine, or change.  ``inf``: not within the
    # limit of the scenario.
    Values = Mapping[str, Sequence[float]]


@dataclass(frozen=True)
class Quantity:
    """A measured quantity."""

    title: str
    unit: str


METRICS: Final = {
    "join": Quantity("node start: pod reachable", "s"),
    "block": Quantity("new subnet: pod reachable", "s"),
    "withdrawn": Quantity("subnet withdrawal: routes removed", "s"),
    "crash": Quantity("node crash: detected", "s"),
    "poweroff": Quantity("node power loss: detected", "s"),
    "link": Quantity("link failure: traffic rerouted", "s"),
    "lost": Quantity("link failure: ping loss", "%"),
    "heal": Quantity("link restored: pings succeed", "s"),
    "octets": Quantity("idle traffic per machine", "B/s"),
    "packets": Quantity("idle traffic per machine", "packets/s"),
    "share": Quantity("idle traffic: busiest machine / mean", ""),
    "change_octets": Quantity("new subnet: total traffic", "B"),
    "change_packets": Quantity("new subnet: total traffic", "packets"),
    "alarms": Quantity("CPU starvation: false failure detections", ""),
}


@dataclass(frozen=True)
class Pace:
    """The timeouts and durations of the scenario, in seconds."""

    # For a change to arrive everywhere.
    change_s: float
    # For a dead node to be noticed.
    death_s: float
    # How long the link stays broken, 0 to leave that part out.
    break_s: float
    # How long the idle cluster is watched, after its startup traffic has settled.
    idle_s: float
    # The initial polling interval.
    look_s: float
    settle_s: float = 15.0
    # How long to count what machines send for a change, 0 to skip it.  Gossip and Weave send their
    # full state every 30 s, so that is counted once, as in the idle baseline.
    watch_s: float = 30.0
    # How long some nodes are starved of CPU time; only with processes.
    starve_s: float = 0.0

    @property
    def limits(self) -> Mapping[str, float]:
        """The timeout of each measurement."""
        change, death = self.change_s, self.death_s
        waits = {"join": change, "block": change, "withdrawn": change}
        waits |= {"crash": death, "poweroff": death}
        return {**waits, "link": self.break_s, "heal": HEAL_S}


# Addresses in a block, where networks have blocks: so few that some pods fill one.
BLOCK_SIZE: Final = 8
# The relative error of a time, so that long waits need few polls.
INEXACT: Final = 0.005
# Networks that give back unused blocks by themselves do it within this time.
UNUSED_S: Final = 60.0
# Before a change is measured, for what the last one has caused to end.
PAUSE_S: Final = 2.0
# An answer takes milliseconds, also through another node.
PING_TIMEOUT_S: Final = 0.2
PING_EVERY_S: Final = 0.2
# A healed link is used again immediately, or when the next packet is sent.
HEAL_S: Final = 10.0


async def run_scenario(
    cluster: MeasuredCluster, pace: Pace, report: Callable[[str], None]
) -> Values:
    """Run the scenario; ``report`` is called before each step.

    The values of "octets" and "packets" are in the order of ``MeasuredCluster.traffic``.
    """
    *others, last = cluster.nodes
    scenario = _Scenario(cluster, pace)
    report("starting the first pods")
    here, there = await cluster.add_pod(others[0]), await cluster.add_pod(others[1])
    await scenario.reached(others, here)
    await scenario.reached(others, there)
    await asyncio.sleep(pace.settle_s)
    report("a node starts")
    found: dict[str, Sequence[float]] = {}
    found["join"], pod = await scenario.new_node(last)
    report("idle")
    found |= await scenario.idle()
    report("a subnet is added")
    found["block"], newest = await scenario.new_block(there)
    if pace.watch_s:
        costs, newest = await scenario.cost_of_block(newest, found)
        found |= costs
    report("a subnet is withdrawn")
    found |= await scenario.unused_block(newest)
    if pace.break_s:
        report("a link fails")
        found |= await scenario.broken_link(here, there)
    report("a node crashes")
    since = cluster.now()
    await cluster.crash(last)
    found["crash"] = await scenario.forgotten(others, pod, since)
    await cluster.start(last)
    pod = await cluster.add_pod(last)
    await scenario.reached(others, pod)
    report("a node loses power")
    since = cluster.now()
    await cluster.power_off(last)
    found["poweroff"] = await scenario.forgotten(others, pod, since)
    if "withdrawn" not in found and math.inf in found["poweroff"]:
        found |= await scenario.subnet_of_dead_node(others, pod)
    return found


class _Scenario:
    def __init__(self, cluster: MeasuredCluster, pace: Pace) -> None:
        self._cluster = cluster
        self._pace = pace

    async def _all(
        self,
        nodes: Sequence[str],
        holds: Callable[[str], Awaitable[bool]],
        since: float,
        limit_s: float,
    ) -> list[float]:
        """Return the seconds from ``since`` until a condition is true, for each node."""
        cluster = self._cluster

        async def one(node: str) -> float:
            while not await holds(node):
                passed = cluster.now() - since
                if passed > limit_s:
                    return math.inf
                await asyncio.sleep(max(self._pace.look_s, passed * INEXACT))
            return cluster.now() - since

        return list(await asyncio.gather(*map(one, nodes)))

    async def reached(
        self, nodes: Sequence[str], pod: Pod, since: float | None = None
    ) -> list[float]:
        """Return when each node first got a response from a pod."""

        def is_reached(node: str) -> Awaitable[bool]:
            return self._cluster.ping(Pod(node, ""), pod.ip, self._pace.look_s)

        nodes = [node for node in nodes if node != pod.node]
        began = self._cluster.now() if since is None else since
        return await self._all(nodes, is_reached, began, self._pace.change_s)

    async def forgotten(
        self, nodes: Sequence[str], pod: Pod, since: float, limit_s: float | None = None
    ) -> list[float]:
        """Return when each node stopped routing to a pod whose node or block is gone."""

        async def is_forgotten(node: str) -> bool:
            return not await self._cluster.has_route(node, pod)

        return await self._all(nodes, is_forgotten, since, limit_s or self._pace.death_s)

    async def new_node(self, node: str) -> tuple[list[float], Pod]:
        """Return when the first pod of a new node became reachable, and that pod."""
        cluster = self._cluster
        since = cluster.now()
        with single_error():
            async with asyncio.TaskGroup() as group:
                # The pod can be reachable before a poll finds its node ready.
                group.create_task(cluster.start(node), name="start")
                pod = await cluster.add_pod(node)
                return await self.reached(cluster.nodes, pod, since), pod

    async def _fill_block(self, pod: Pod) -> None:
        """Add pods to a node until the block of its newest one is full."""
        while int(pod.ip.rpartition(".")[2]) % BLOCK_SIZE != BLOCK_SIZE - 1:
            pod = await self._cluster.add_pod(pod.node)
        await asyncio.sleep(PAUSE_S)

    async def new_block(self, newest: Pod) -> tuple[list[float], Pod]:
        """Return when a pod in a node's next block became reachable, and that pod."""
        cluster = self._cluster
        await self._fill_block(newest)
        since = cluster.now()
        pod = await cluster.add_pod(newest.node)
        return await self.reached(cluster.nodes, pod, since), pod

    async def cost_of_block(self, newest: Pod, idle: Values) -> tuple[Values, Pod]:
        """Count what machines send for one more block, above ``idle`` and without pings."""
        cluster = self._cluster
        await self._fill_block(newest)
        since, before = cluster.now(), await cluster.traffic()
        pod = await cluster.add_pod(newest.node)
        await asyncio.sleep(self._pace.watch_s)
        after, passed = await cluster.traffic(), cluster.now() - since
        octets = sum(after[name].octets - before[name].octets for name in before)
        packets = sum(after[name].packets - before[name].packets for name in before)
        costs = {
            "change_octets": [max(0.0, round(octets - sum(idle["octets"]) * passed))],
            "change_packets": [max(0.0, packets - sum(idle["packets"]) * passed)],
        }
        return costs, pod

    async def unused_block(self, pod: Pod) -> Values:
        """Delete the only pod of a block, and measure when other nodes stop routing to it.

        The time starts when the node releases the block.  Returns nothing if there are no blocks.
        """
        cluster = self._cluster
        await cluster.remove_pod(pod)
        if not await cluster.announces(pod):
            return {}
        await cluster.withdraw(pod)
        since = cluster.now()
        end = since + UNUSED_S
        while await cluster.announces(pod) and cluster.now() < end:
            since = cluster.now()
            await asyncio.sleep(self._pace.look_s)
        others = [node for node in cluster.nodes if node != pod.node]
        return {"withdrawn": await self.forgotten(others, pod, since, self._pace.change_s)}

    async def subnet_of_dead_node(self, nodes: Sequence[str], pod: Pod) -> Values:
        """Release a dead node's subnet, if the network leaves that to an administrator."""
        since = self._cluster.now()
        if not await self._cluster.withdraw(pod):
            return {}
        return {"withdrawn": await self.forgotten(nodes, pod, since, self._pace.change_s)}

    async def idle(self) -> Values:
        """Measure the traffic of an idle cluster."""
        seconds = self._pace.idle_s
        await asyncio.sleep(self._pace.settle_s)
        before = await self._cluster.traffic()
        await asyncio.sleep(seconds)
        after = await self._cluster.traffic()
        return {
            "octets": [(after[name].octets - before[name].octets) / seconds for name in before],
            "packets": [(after[name].packets - before[name].packets) / seconds for name in before],
        }

    async def broken_link(self, here: Pod, there: Pod) -> Values:
        """Ping over a link that breaks and heals."""
        cluster = self._cluster
        await cluster.partition(here.node, there.node)
        answered = await self._pings(here, there, self._pace.break_s)
        await cluster.heal()
        healed = await self._pings(here, there, HEAL_S, until_answered=True)
        return {
            "link": [_first(answered)],
            "lost": [100 * answered.count(False) / len(answered)],
            "heal": [_first(healed)],
        }

    async def _pings(
        self, here: Pod, there: Pod, seconds: float, *, until_answered: bool = False
    ) -> list[bool]:
        """Ping periodically, and return whether each ping got a response."""
        cluster = self._cluster
        end = cluster.now() + seconds
        answers: list[bool] = []
        while cluster.now() < end and not (until_answered and answers and answers[-1]):
            at = cluster.now()
            answers.append(await cluster.ping(here, there.ip, PING_TIMEOUT_S))
            await asyncio.sleep(max(0.0, at + PING_EVERY_S - cluster.now()))
        return answers


def _first(answers: Sequence[bool]) -> float:
    """Return the seconds until the first response."""
    return answers.index(True) * PING_EVERY_S if True in answers else math.inf
