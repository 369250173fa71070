"""Follows the routes of the nodes' kernels from one pod to another."""

from __future__ import annotations

import contextlib
import itertools
from functools import cached_property
from typing import TYPE_CHECKING

from podwire.apps.compare.topology.core.best_paths import BestPaths
from podwire.emulator.base.errors import PodwireError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.apps.compare.cluster import MeasuredCluster, Pod
    from podwire.apps.compare.topology.core.periods import Period
    from podwire.emulator.net.graphs.graph import Pair


async def gateway_owners(cluster: MeasuredCluster, period: Period) -> dict[str, int]:
    """Return the running nodes by their addresses, which include those of tunnels."""
    owners: dict[str, int] = {}
    for number, name in enumerate(cluster.nodes):
        if number not in period.stopped:
            with contextlib.suppress(PodwireError, OSError):  # it is restarting
                owners |= dict.fromkeys(await cluster.addresses(name), number)
    return owners


class Paths:
    """The paths at one moment: each route is read only once."""

    def __init__(
        self,
        cluster: MeasuredCluster,
        pods: Sequence[Pod],
        period: Period,
        owners: Mapping[str, int],
    ) -> None:
        self._cluster, self._pods, self._period, self._owners = cluster, pods, period, owners
        self._numbers = {name: number for number, name in enumerate(cluster.nodes)}
        self._next_hops: dict[Pair, int | None] = {}
        self._detours: dict[str, Mapping[str, str]] = {}

    async def stretch(self, source: int, destination: int) -> float | None:
        """Return the cost of a path divided by that of a cheapest one; None if it ends early."""
        path = await self._follow(source, destination)
        if path[-1] != destination:
            return None
        cost = sum(self._period.graph.cost(*link) for link in itertools.pairwise(path))
        return cost / self._cheapest.length(source, destination)

    @cached_property
    def _cheapest(self) -> BestPaths:
        graph = self._period.graph
        return BestPaths(graph, graph.cost)

    async def loops(self, source: int, destination: int) -> bool:
        """Return whether a path returns to one of its nodes."""
        *visited, last = await self._follow(source, destination)
        return last in visited

    async def _follow(self, source: int, destination: int) -> list[int]:
        """Return the nodes up to the destination, a repeated node, or a missing route or link."""
        path = [source]
        while (node := path[-1]) != destination and node not in path[:-1]:
            if (node, destination) not in self._next_hops:
                self._next_hops[node, destination] = await self._next_hop(node, destination)
            hop = self._next_hops[node, destination]
            if hop is None or not self._period.graph.carries(node, hop):
                break
            path.append(hop)
        return path

    async def _next_hop(self, node: int, destination: int) -> int | None:
        if node in self._period.stopped:
            return None
        name, pod = self._cluster.nodes[node], self._pods[destination]
        try:
            if (gateway := await self._cluster.gateway(name, pod.ip)) is None:
                return None
            if gateway in self._owners:
                return self._owners[gateway]
            # The route names no node: a daemon forwards the packets, as Weave's does.
            if name not in self._detours:
                self._detours[name] = await self._cluster.detours(name)
        except PodwireError, OSError:
            return None  # it is restarting
        return self._numbers.get(self._detours[name].get(pod.node, pod.node))
