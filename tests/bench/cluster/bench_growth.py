"""How a cluster grows: many pods behind one Service, and what one more change costs.

``python -m tests.bench.cluster.bench_growth [PODS [NODES [SERVICES]]]`` (default 1000 pods on
30 nodes, and no more Services)
"""

from __future__ import annotations

import asyncio
import contextlib
import statistics
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.emulator.host.sockets.control import ControlClient
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.meta import resource_version
from podwire.emulator.kube.client.resource import DEPLOYMENTS, ENDPOINTSLICES, SERVICES
from podwire.emulator.kube.client.rest import RestClient
from podwire.testing.watches import until
from tests.bench.cluster.bench_cluster import node_mb
from tests.bench.rows import Row, show
from tests.bench.trees import tree
from tests.support.cluster.delivery import check_delivery

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.kube.client.rest import Object
    from tests.bench.trees import Tree

DEFAULTS = (1000, 30, 0)
CREATORS = 16
WITHIN_S = 300.0
CHANGES = 20
# After so long nodes no longer rest from a roll-out.
SETTLED_S = 2.0
BETWEEN_CHANGES_S = 0.7
LABELS = {"app": "many"}
META = {"name": "many", "namespace": "default"}
SERVICE = {"selector": LABELS, "ports": [{"port": 80, "targetPort": 80}]}
TEMPLATE = {
    "metadata": {"labels": LABELS},
    "spec": {"containers": [{"name": "pause", "image": "registry.k8s.io/pause:3.9"}]},
}


def processor_s(pid: int) -> float:
    """Return the CPU time of a process's main thread; ticks are too coarse for idle processes."""
    return int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) / 1e9


class Roles:
    """What the processes of a cluster have used."""

    def __init__(self, status: dict[str, Any]) -> None:
        self._pids = {role: [status[role]["pid"]] for role in ("etcd", "controlplane")}
        self._pids["nodes"] = [node["pid"] for node in status["nodes"]]
        self._before = dict.fromkeys(self._pids, 0.0)

    def used(self) -> dict[str, float]:
        """Return the CPU seconds of each component since ``forget``."""
        return {
            role: sum(map(processor_s, pids)) - self._before[role]
            for role, pids in self._pids.items()
        }

    def forget(self) -> None:
        """Reset the counters."""
        for role, used_s in self.used().items():
            self._before[role] += used_s


async def ready_endpoints(api: RestClient, wanted: int, began: float) -> int:
    """Return when the Service has so many ready endpoints, with the newest version of them."""
    ready = 0

    def are_ready(slices: dict[str, Object]) -> bool:
        nonlocal ready
        ready = sum(
            endpoint["conditions"].get("ready") is True
            for piece in slices.values()
            for endpoint in piece.get("endpoints") or ()
        )
        return ready == wanted

    labels = "kubernetes.io/service-name=many"
    try:
        async with asyncio.timeout(began + WITHIN_S - time.monotonic()):
            slices = await until(api, ENDPOINTSLICES, "default", are_ready, labels=labels)
    except TimeoutError:
        sys.exit(f"{ready} of {wanted} endpoints are ready after {WITHIN_S:.0f} s")
    return max(map(resource_version, slices.values()))


async def in_all_nodes(nodes: Sequence[ControlClient], version: int, began: float) -> list[float]:
    """Seconds until each node has the rules of a version of Services and EndpointSlices.

    Nodes report that time, using the clock that all processes share.
    """

    async def ask(node: ControlClient) -> float:
        applied_at: float = await node.call("until_applied", resource_version=version)
        return applied_at - began

    async with asyncio.timeout(WITHIN_S):
        return await asyncio.gather(*map(ask, nodes))


class Growth:
    """The steps of one cluster; each returns when all nodes have their rules."""

    def __init__(self, api: RestClient, nodes: Sequence[ControlClient]) -> None:
        self._api = api
        self._nodes = nodes

    async def pods(self, count: int) -> tuple[float, float]:
        """Seconds for the pods of a Deployment behind one Service, from nothing.

        The first are those until all are ready in its EndpointSlices.
        """
        began = time.monotonic()
        await self._api.create(SERVICES, {"metadata": META, "spec": SERVICE})
        await self._api.create(DEPLOYMENTS, deployment(count))
        version = await ready_endpoints(self._api, count, began)
        ready_s = time.monotonic() - began
        return ready_s, max(await in_all_nodes(self._nodes, version, began))

    async def services(self, count: int) -> float:
        """Seconds for Services that all select the same pods, with their EndpointSlices."""
        began = time.monotonic()
        numbers = iter(range(count))

        async def create() -> None:
            for number in numbers:
                meta = {"name": f"service-{number}", "namespace": "default"}
                await self._api.create(SERVICES, {"metadata": meta, "spec": SERVICE})

        async with asyncio.TaskGroup() as group:
            for _ in range(CREATORS):
                group.create_task(create())
        async with asyncio.timeout(WITHIN_S):
            # "many" and "kubernetes" have one, too.
            slices = await until(
                self._api, ENDPOINTSLICES, "default", lambda found: len(found) >= count + 2
            )
        version = max(map(resource_version, slices.values()))
        return max(await in_all_nodes(self._nodes, version, began))

    async def changes_ms(self, count: int) -> list[float]:
        """A Service's port changes: how long it takes each node, each time."""
        await asyncio.sleep(SETTLED_S)
        took: list[float] = []
        for number in range(count):
            spec = {"ports": [{"port": 8000 + number, "targetPort": 80}]}
            began = time.monotonic()
            changed = await self._api.patch(SERVICES, "default", "many", {"spec": spec})
            # One change at a time, not a rollout; polling would only slow the nodes down.
            await asyncio.sleep(BETWEEN_CHANGES_S)
            took += await in_all_nodes(self._nodes, resource_version(changed), began)
        return [1e3 * each for each in took]


def deployment(pods: int) -> Object:
    """So many pods that do nothing."""
    spec = {"replicas": pods, "selector": {"matchLabels": LABELS}, "template": TEMPLATE}
    return {"metadata": META, "spec": spec}


class Figures(NamedTuple):
    """The results of one cluster."""

    ready_s: float  # until all pods are ready in the EndpointSlices
    pods_s: float  # until they are in all nodes' rules
    cpu_s: dict[str, float]  # of each component, for the pods
    services_s: float
    node_mb: float  # with the pods and the Services
    changes_ms: list[float]


async def measure(status: dict[str, Any], pods: int, services: int, changes: int) -> Figures:
    """Measure one cluster."""
    async with (
        RestClient(KubeConfig.from_file(status["kubeconfig"])) as api,
        contextlib.AsyncExitStack() as stack,
    ):
        # They are polled often, and would otherwise be busy with new connections.
        clients = [ControlClient(node["control"]) for node in status["nodes"]]
        growth = Growth(api, [await stack.enter_async_context(client) for client in clients])
        roles = Roles(status)
        roles.forget()
        ready_s, pods_s = await growth.pods(pods)
        cpu_s = roles.used()
        services_s = await growth.services(services) if services else 0.0
        memory_mb = node_mb(status)
        changes_ms = await growth.changes_ms(changes) if changes else []
        return Figures(ready_s, pods_s, cpu_s, services_s, memory_mb, changes_ms)


def grow(
    ours: Tree, pods: int, nodes: int, services: int = 0, *, changes: int = CHANGES
) -> Figures:
    """Measure a new cluster, then check that it delivers packets to all of its pods."""
    with ours.cluster(nodes) as podwire:
        found = asyncio.run(measure(podwire.status(), pods, services, changes))
        check_delivery(podwire)
    return found


def rows(ours: Tree, pods: int, nodes: int, services: int) -> Iterator[Row]:
    """Yield the results of one cluster."""
    found = grow(ours, pods, nodes, services)
    what = f"{pods:,} pods on {nodes} nodes behind one Service, in all nodes' rules"
    yield Row(what, found.pods_s, "s")
    yield Row("… pods Running and in the EndpointSlices", pods / found.ready_s, "/s")
    for role, used_s in found.cpu_s.items():
        yield Row(f"… CPU time of {role}", used_s, "s")
    if services:
        what = f"… {services:,} more Services of these pods, in all nodes' rules"
        yield Row(what, found.services_s, "s")
    yield Row("… memory (PSS) of a node", found.node_mb, "MB")
    yield Row("… latency of a Service update, median", statistics.median(found.changes_ms), "ms")
    yield Row("… p99", statistics.quantiles(found.changes_ms, n=100)[98], "ms")


def main() -> None:
    """Print the results."""
    given = [int(word) for word in sys.argv[1:] if word.isdigit()]
    with tree() as ours:
        show(rows(ours, *given, *DEFAULTS[len(given) :]))


if __name__ == "__main__":
    main()
