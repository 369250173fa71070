"""Waits until the pods that a ``chaos()`` block stopped or replaced serve again."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.faults.disruptions import has_ended, rollout_obstacle, workload_of
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import is_true
from podwire.emulator.kube.client.meta import is_deleting
from podwire.emulator.kube.client.pod_references import KINDS
from podwire.emulator.kube.client.resource import PODS, SERVICES
from podwire.emulator.net.faults import DNS
from podwire.emulator.testing.conditions import is_ready
from podwire.emulator.testing.search.fabric_recovery import FabricRecovery
from podwire.emulator.testing.search.targets import is_live, key_of, stable_name
from podwire.emulator.testing.watches import time_limit, until, until_served

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.faults import Target
    from podwire.emulator.testing.cluster_faults import ClusterFaults
    from podwire.emulator.testing.search.core.steps import Step

# Longer than the kubelet's longest back-off.
WITHIN_S: Final = 330.0
LIST_WITHIN_S: Final = 1.0
PROBES: Final = ("readinessProbe", "livenessProbe")
DNS_WORKLOAD: Final = "kube-system/deployment/coredns"


def _containers(pod: Object) -> list[Any]:
    statuses = pod.get("status", {}).get("containerStatuses") or ()
    return [(each.get("containerID"), each.get("restartCount")) for each in statuses]


class Recovery:
    """Remembers the pods that were ready when a block began."""

    def __init__(self, cluster: ClusterFaults) -> None:
        self._cluster = cluster
        self._ready: set[tuple[str, str]] = set()
        self._unready_workloads: set[Target | None] = set()
        self._affected: set[tuple[str, str]] = set()
        # The status of a killed pod says Ready until its kubelet has reported the change.
        self._killed: dict[tuple[str, str], list[Any]] = {}
        self._pods: list[Object] = []
        self._fabric = FabricRecovery(cluster._machines)
        self._has_hit_machines = False

    async def begin(self) -> None:
        """Note which pods are ready."""
        self._cluster._disrupted.clear()
        pods = [pod for pod in await self._list() if not has_ended(pod) and not is_deleting(pod)]
        self._ready = {key_of(pod) for pod in self._pods if is_true(pod, "Ready")}
        self._unready_workloads = {workload_of(pod) for pod in pods if not is_ready(pod)}
        if self._cluster.routers:
            await self._fabric.begin()

    async def note(self, step: Step) -> None:
        """Note a fault that has just been injected."""
        places = (name.partition("/")[0] for name in step.names)
        self._has_hit_machines |= any(map(self._cluster._machines.find, places))
        kills = step.kind.kills and DNS not in step.names
        if kills and (self._killed or self._cluster._disrupted):
            # Pods have changed since they were listed.  The API server may have a fault too.
            with contextlib.suppress(PodwireError, OSError):
                async with asyncio.timeout(LIST_WITHIN_S):
                    await self._list()
        cluster = self._cluster
        nodes = {cluster._machines.node_name(each) for each in step.names & {*cluster.nodes}}
        names = step.names | ({DNS_WORKLOAD} if DNS in step.names else set())
        for pod in self._pods:
            own = stable_name(pod, (*cluster.nodes, *cluster.clients, *cluster.routers))
            is_hit = not names.isdisjoint((own, f"pod/{own}")) or pod["spec"]["nodeName"] in nodes
            is_probed = any(key in each for each in pod["spec"]["containers"] for key in PROBES)
            was_ready = key_of(pod) in self._ready or workload_of(pod) in self._replaced()
            if is_hit and was_ready and (step.kind.stops or is_probed):
                self._affected.add(key_of(pod))
                if kills and not dict(step.options).get("one"):
                    self._killed[key_of(pod)] = _containers(pod)

    async def _list(self) -> Sequence[Object]:
        pods = (await self._cluster._api.client.list(PODS)).items
        self._pods = [*filter(is_live, pods)]
        return pods

    def _replaced(self) -> list[Target]:
        """Return the workloads that have lost pods, and must become ready again."""
        workloads = self._cluster._disrupted - self._unready_workloads
        return sorted((each for each in workloads if each.kind != "job"), key=repr)

    async def wait(self) -> None:
        """Return when the affected pods are ready, and their Services forward to them.

        In a routed cluster, the BGP sessions and their routes are restored first.
        """
        if self._has_hit_machines and self._cluster.routers:
            await self._fabric.wait(WITHIN_S)
        for workload in self._replaced():
            self._affected.update(map(key_of, await self._until_replaced(workload)))
        if not self._affected:
            return
        client = self._cluster._api.client
        services = (await client.list(SERVICES)).items
        for namespace, name in sorted(self._affected):
            missing = f"chaos: all faults are healed, but pod/{name} did not become ready again"
            async with time_limit(WITHIN_S, missing, "check its logs and readiness probe"):
                pod = await self._until_back(namespace, name)
                for service in services if pod is not None else ():
                    assert pod is not None
                    selector, labels = (
                        service["spec"].get("selector"),
                        pod["metadata"].get("labels"),
                    )
                    if key_of(service)[0] == namespace and service_selects(selector, labels):
                        address = pod["status"]["podIP"]
                        machines = self._cluster._machines
                        await until_served(client, machines, *key_of(service), address)

    async def _until_replaced(self, workload: Target) -> list[Object]:
        """Return a workload's pods when its rollout is complete and its old pods have ended."""
        client, name, namespace = self._cluster._api.client, workload.name, workload.namespace

        def own(pods: Iterable[Object]) -> list[Object]:
            return [pod for pod in pods if workload_of(pod) == workload and not has_ended(pod)]

        def is_complete(found: Mapping[str, Object]) -> bool:
            return all(is_ready(each) or rollout_obstacle(each) for each in found.values())

        def are_ready(found: Mapping[str, Object]) -> bool:
            return len(pods := own(found.values())) >= wanted and all(map(is_ready, pods))

        missing = f"chaos: all faults are healed, but {workload.argument} did not replace its pods"
        # Pods can be replaced one by one, and kubelets need up to 615 s to replace a dead watch.
        limit_s = WITHIN_S * max(3, len(own(self._pods)))
        async with time_limit(limit_s, missing, "check their logs and readiness probe"):
            found = await until(client, KINDS[workload.kind], namespace, is_complete, name=name)
            if name not in found:  # the test has deleted it
                return []
            # Its status can be older than the deletion of a pod.
            scheduled = found[name]["status"].get("desiredNumberScheduled", 0)
            wanted = found[name]["spec"].get("replicas", scheduled)
            return own((await until(client, PODS, namespace, are_ready)).values())

    async def _until_back(self, namespace: str, name: str) -> Object | None:
        def is_back(found: Mapping[str, Object]) -> bool:
            if (pod := found.get(name)) is None or not is_live(pod):
                return True
            return is_true(pod, "Ready") and _containers(pod) != self._killed.get((namespace, name))

        found = await until(self._cluster._api.client, PODS, namespace, is_back, name=name)
        return next(filter(is_live, found.values()), None)
