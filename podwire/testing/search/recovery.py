"""Waits until the pods that a ``chaos()`` block stopped or replaced serve again.

Healing a fault does not end its effects: a killed container restarts after a back-off, must pass
its probe, and is then added to its Services.  A test that checks its application right after the
block would see these delays as failures.  So the block ends only when every pod that a fault may
have made unready has recovered.  Pods that were not ready before the block are not waited for.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import math
from typing import TYPE_CHECKING, Final

from podwire.cluster.faults.disruptions import has_ended, rollout_obstacle, workload_of
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import is_true
from podwire.emulator.kube.client.meta import controller_of, is_deleting
from podwire.emulator.kube.client.pod_references import KINDS
from podwire.emulator.kube.client.resource import PODS, SERVICES
from podwire.emulator.net.faults import DNS
from podwire.testing.conditions import is_ready
from podwire.testing.instances.verdict import STABLE_S, Period
from podwire.testing.known_exits import failed_containers
from podwire.testing.readiness import ReadinessWait
from podwire.testing.search.fabric_recovery import FabricRecovery
from podwire.testing.search.targets import is_live, key_of, stable_name
from podwire.testing.serving.host_health import last_output, showing_output
from podwire.testing.watches import all_of, time_limit, until, until_served

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.faults import Target
    from podwire.testing.cluster_faults import ClusterFaults
    from podwire.testing.search.core.steps import Step
    from podwire.testing.serving.host_health import HostProgram

# Longer than the kubelet's longest back-off.
WITHIN_S: Final = 330.0
# Shorter, so that its error, which has the reason, comes first.
LISTENS_WITHIN_S: Final = WITHIN_S - 10
# The limit for listing the pods again during a fault.
LIST_WITHIN_S: Final = 1.0
PROBES: Final = ("readinessProbe", "livenessProbe")
DNS_WORKLOAD: Final = "kube-system/deployment/coredns"


def _container_instances(pod: Object) -> list[tuple[object, object]]:
    """Return a value that changes whenever one of a pod's containers is restarted."""
    statuses = pod.get("status", {}).get("containerStatuses") or ()
    return [(status.get("containerID"), status.get("restartCount")) for status in statuses]


def _has_probe(pod: Object) -> bool:
    """Return whether a pod has a probe, through which a mere link fault can make it unready."""
    return any(container.keys() & PROBES for container in pod["spec"]["containers"])


def _is_never_restarted(pod: Object) -> bool:
    return pod["spec"].get("restartPolicy") == "Never" and controller_of(pod) is None


class Recovery:
    """Tracks the pods that the faults of one block affect, and waits for them afterwards."""

    def __init__(self, cluster: ClusterFaults, *, has_outages: bool = False) -> None:
        """With ``has_outages``, faults may outlast the hold time of the sessions between nodes."""
        self._cluster = cluster
        # The state when the block began.  Pods are known by their namespace and name.
        self._ready: set[tuple[str, str]] = set()
        self._unready_workloads: set[Target | None] = set()
        # The live pods, as they were last listed.
        self._pods: list[Object] = []
        # The pods to wait for.
        self._affected: set[tuple[str, str]] = set()
        # The containers that each killed pod had.  Its status says Ready until its kubelet has
        # reported the change, so it has recovered only when it is ready with other containers.
        self._killed: dict[tuple[str, str], list[tuple[object, object]]] = {}
        self._fabric = FabricRecovery(cluster._machines)
        self._awaits_sessions = has_outages or bool(cluster.routers)
        self._has_hit_machines = False
        # The event loop's time when the block began, and at its first fault.
        self._began_at = 0.0
        self._first_fault_at: float | None = None
        # The UIDs of the pods that nothing would restart.
        self._never_restarted: set[str] = set()

    async def begin(self) -> None:
        """Record which pods are ready, before the first fault."""
        self._cluster._disrupted.clear()
        pods = await self._list_pods()
        for pod in pods:
            if not (has_ended(pod) or is_deleting(pod) or is_ready(pod)):
                self._unready_workloads.add(workload_of(pod))
        self._ready = {key_of(pod) for pod in self._pods if is_true(pod, "Ready")}
        self._began_at = asyncio.get_running_loop().time()
        final = filter(_is_never_restarted, self._pods)
        self._never_restarted = {pod["metadata"]["uid"] for pod in final}
        if self._awaits_sessions:
            await self._fabric.begin()

    async def note(self, step: Step) -> None:
        """Record the pods that are affected by a fault that has just been injected."""
        if self._first_fault_at is None:
            self._first_fault_at = asyncio.get_running_loop().time()
        for name in step.names:
            # A program on a machine has a name such as node-0/kubelet.
            if self._cluster._machines.find(name.partition("/")[0]):
                self._has_hit_machines = True
        kills = step.kind.kills and DNS not in step.names
        if kills and (self._killed or self._cluster._disrupted):
            # Pods have changed since they were listed.  The API server may have a fault too.
            with contextlib.suppress(PodwireError, OSError):
                async with asyncio.timeout(LIST_WITHIN_S):
                    await self._list_pods()

        for pod in self._pods_hit_by(step):
            was_ready = key_of(pod) in self._ready or workload_of(pod) in self._replaced()
            if not was_ready or not (step.kind.stops or _has_probe(pod)):
                continue
            self._affected.add(key_of(pod))
            # With the option ``one``, it is unknown which pod of a workload was killed.
            if kills and not dict(step.options).get("one"):
                self._killed[key_of(pod)] = _container_instances(pod)

    def _pods_hit_by(self, step: Step) -> Iterator[Object]:
        """Yield the pods that a fault names, and those on the nodes that it names."""
        cluster = self._cluster
        machines = (*cluster.nodes, *cluster.clients, *cluster.routers)
        nodes = {cluster._machines.node_name(node) for node in step.names & {*cluster.nodes}}
        names = step.names
        if DNS in names:
            names.add(DNS_WORKLOAD)
        for pod in self._pods:
            name = stable_name(pod, machines)
            own_names = {name, f"pod/{name}", cluster._machines.replicas.name_of(pod)}
            if own_names & names or pod["spec"]["nodeName"] in nodes:
                yield pod

    async def _list_pods(self) -> Sequence[Object]:
        """Return all pods, and remember the live ones."""
        pods = (await self._cluster._api.client.list(PODS)).items
        self._pods = [pod for pod in pods if is_live(pod)]
        return pods

    def _replaced(self) -> list[Target]:
        """Return the workloads that have lost pods, and must become ready again."""
        workloads = self._cluster._disrupted - self._unready_workloads
        return sorted((workload for workload in workloads if workload.kind != "job"), key=repr)

    async def wait(self) -> None:
        """Return when all has recovered; raises TimeoutError, or PodwireError if a pod died."""
        cluster, loop = self._cluster, asyncio.get_running_loop()
        programs = [each for each in cluster._host_programs if each.process.returncode is None]
        # The effects of the faults last until the recovery is complete.
        period = Period(math.inf if self._first_fault_at is None else self._first_fault_at)
        cluster._supervision.faults.append(period)
        try:
            if programs:  # these come first, because their time limits are shorter
                await self._until_serving(programs)
            await self._until_recovered()
            unchecked = [each.pod for each in programs if each.ready is None]
            if any((pod.namespace, pod.name) in self._killed for pod in unchecked):
                await asyncio.sleep(STABLE_S)
        finally:
            period.ended_at = loop.time()
        if self._never_restarted:
            await self._check_containers()

    async def _until_serving(self, programs: Sequence[HostProgram]) -> None:
        machines, client = self._cluster._machines, self._cluster._api.client
        try:
            await all_of(*(each.until_serving(machines, client) for each in programs))
        except (PodwireError, TimeoutError) as error:
            error.add_note("chaos() had healed all faults before it began to wait.")
            raise

    async def _check_containers(self) -> None:
        """Raise PodwireError if a container has failed unnoticed in a pod that nothing restarts."""
        cluster, client = self._cluster, self._cluster._api.client
        for pod in (await client.list(PODS)).items:
            is_watched = pod["metadata"]["uid"] in self._never_restarted
            if not is_watched or key_of(pod) in self._killed or is_deleting(pod):
                continue
            for container, code in failed_containers(pod):
                if not cluster._known_exits.has(pod, container):
                    output = await last_output(cluster._machines, client, *key_of(pod), container)
                    raise PodwireError(
                        f"chaos: the program of pod/{key_of(pod)[1]} exited with code {code}, "
                        "although no fault killed it; if that is intended, await its end with "
                        "cluster.wait() in the block, or use a Job or another restartPolicy."
                        f"\n{output}"
                    )

    async def wait_after(self, error: Exception) -> None:
        """Wait after a block that has failed.  Its error matters more, so ours becomes a note."""
        try:
            await self.wait()
        except (PodwireError, OSError) as problem:
            for note in (str(problem), *getattr(problem, "__notes__", ())):
                error.add_note(note)

    async def _until_recovered(self) -> None:
        """Return when the affected pods are ready, and their Services forward to them.

        In a routed cluster and after outages, the sessions and their routes are restored first.
        """
        if self._has_hit_machines and self._awaits_sessions:
            await self._fabric.wait(WITHIN_S)
        for workload in self._replaced():
            self._affected.update(map(key_of, await self._until_replaced(workload)))
        supervision = self._cluster._supervision
        await supervision.until_recovered()
        self._affected |= self._ready & supervision.pods_that_failed_since(self._began_at)
        if not self._affected:
            return
        services = (await self._cluster._api.client.list(SERVICES)).items
        for namespace, name in sorted(self._affected):
            message = f"chaos: all faults are healed, but pod/{name} did not become ready again"
            async with (
                showing_output(self._cluster._machines, self._cluster._api.client, namespace, name),
                time_limit(WITHIN_S, message, "check its logs and readiness probe"),
            ):
                pod = await self._until_ready(namespace, name)
                if pod is not None:
                    await self._until_listening(pod)
                    await self._until_served(pod, services)

    async def _until_replaced(self, workload: Target) -> list[Object]:
        """Return a workload's pods when its rollout is complete and its old pods have ended."""
        client, name, namespace = self._cluster._api.client, workload.name, workload.namespace

        def own_pods(pods: Iterable[Object]) -> list[Object]:
            return [pod for pod in pods if workload_of(pod) == workload and not has_ended(pod)]

        def is_rolled_out(workloads: Mapping[str, Object]) -> bool:
            return all(is_ready(obj) or rollout_obstacle(obj) for obj in workloads.values())

        def are_ready(pods_by_name: Mapping[str, Object]) -> bool:
            pods = own_pods(pods_by_name.values())
            return len(pods) >= replicas and all(map(is_ready, pods))

        message = f"chaos: all faults are healed, but {workload.argument} did not replace its pods"
        # Pods can be replaced one by one, and kubelets need up to 615 s to replace a dead watch.
        limit_s = WITHIN_S * max(3, len(own_pods(self._pods)))
        async with time_limit(limit_s, message, "check their logs and readiness probe"):
            resource = KINDS[workload.kind]
            workloads = await until(client, resource, namespace, is_rolled_out, name=name)
            if name not in workloads:  # the test has deleted it
                return []
            # Its status can be older than the deletion of a pod, so the pods are counted too.
            daemon_pods = workloads[name]["status"].get("desiredNumberScheduled", 0)
            replicas = workloads[name]["spec"].get("replicas", daemon_pods)
            pods_by_name = await until(client, PODS, namespace, are_ready)
            return own_pods(pods_by_name.values())

    async def _until_ready(self, namespace: str, name: str) -> Object | None:
        """Return a pod when it is ready again, or None when it has ended or is deleted."""

        def is_settled(pods_by_name: Mapping[str, Object]) -> bool:
            pod = pods_by_name.get(name)
            if pod is None or not is_live(pod):
                return True
            is_stale = _container_instances(pod) == self._killed.get((namespace, name))
            return is_true(pod, "Ready") and not is_stale

        pods_by_name = await until(
            self._cluster._api.client, PODS, namespace, is_settled, name=name
        )
        pod = pods_by_name.get(name)
        if pod is None or not is_live(pod):
            return None
        return pod

    async def _until_listening(self, pod: Object) -> None:
        """Wait for the programs that replace a pod's images, which may start after it is Ready."""
        cluster, (namespace, name) = self._cluster, key_of(pod)
        if cluster._image_blocks.open:
            read = functools.partial(cluster._api.client.get, PODS, namespace, name)
            wait = ReadinessWait(
                cluster._machines, cluster._api, cluster._image_blocks, namespace, read
            )
            await wait.until_serving(
                pod, "chaos: all faults are healed", LISTENS_WITHIN_S, needs_all=True
            )

    async def _until_served(self, pod: Object, services: Iterable[Object]) -> None:
        """Return when each of the Services that select a pod forwards to it."""
        client, machines = self._cluster._api.client, self._cluster._machines
        pod_namespace, _ = key_of(pod)
        labels = pod["metadata"].get("labels")
        for service in services:
            namespace, name = key_of(service)
            selector = service["spec"].get("selector")
            if namespace == pod_namespace and service_selects(selector, labels):
                await until_served(client, machines, namespace, name, pod["status"]["podIP"])
