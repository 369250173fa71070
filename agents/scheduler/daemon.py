"""The scheduler as a daemon: watches pods and nodes, and binds pods."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from podwire.agents.scheduler.core.algorithm import schedule
from podwire.agents.scheduler.core.claims import Storage, claims_of
from podwire.agents.scheduler.core.cluster import ClusterState, PodInfo, pod_info
from podwire.agents.scheduler.core.preemption import Budget, Preemption, read_budgets
from podwire.agents.scheduler.core.scheduling_queue import (
    INITIAL_BACKOFF_S,
    MAX_BACKOFF_S,
    SchedulingQueue,
)
from podwire.agents.scheduler.victims import end_victims, pod_reference
from podwire.agents.scheduler.volumes import VolumeBinder
from podwire.emulator.base.notices import API_SERVER, level_of
from podwire.emulator.base.values import value_class
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.events import EventRecorder
from podwire.emulator.kube.client.informer import SharedInformers
from podwire.emulator.kube.client.meta import is_deleting, key_of, labels_of, uid_of
from podwire.emulator.kube.client.podclaims import uses_claim
from podwire.emulator.kube.client.resource import (
    NAMESPACES,
    NODES,
    PERSISTENTVOLUMECLAIMS,
    PERSISTENTVOLUMES,
    PODDISRUPTIONBUDGETS,
    PODS,
    STORAGECLASSES,
)
from podwire.emulator.kube.client.rest import RestClient

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.kube.client.informer import Informer

# Concurrent bindings; the next pod is scheduled before the last binding is written.
MAX_BINDING = 16
# Pods that wait are bound in rounds of up to so many, node by node: a kubelet needs less
# time for several pods together, and the API server fewer requests of it.
MAX_ROUND = 512
# In the order of ``Storage``.
_STORAGE_KINDS = (PERSISTENTVOLUMECLAIMS, PERSISTENTVOLUMES, STORAGECLASSES)


@value_class
class SchedulerConfig:
    """The settings of a scheduler.

    ``connect`` makes the client of the API server, with the arguments of ``RestClient``.
    """

    kubeconfig: KubeConfig
    scheduler_name: str = "default-scheduler"
    initial_backoff_s: float = INITIAL_BACKOFF_S
    max_backoff_s: float = MAX_BACKOFF_S
    connect: Callable[..., RestClient] = RestClient


async def run_scheduler(config: SchedulerConfig, env: RoleEnv) -> None:
    """Schedule pods until cancelled; ready once nodes and pods are known."""
    async with config.connect(
        config.kubeconfig,
        rng=env.rng,
        user_agent="kube-scheduler",
        notices=env.server(API_SERVER),
    ) as client:
        await Scheduler(client, config, env).run()


class Scheduler:
    """Takes pods from the queue, chooses a node for each and binds it."""

    def __init__(self, client: RestClient, config: SchedulerConfig, env: RoleEnv) -> None:
        self._client = client
        self._config = config
        self._env = env
        self._informers = SharedInformers(client, env.log)
        self._recorder = EventRecorder(
            client, env.clock, config.scheduler_name, action="Binding", log=env.log
        )
        self._cluster = ClusterState()
        self._queue = SchedulingQueue(config.initial_backoff_s, config.max_backoff_s)
        self._wakeup = asyncio.Event()
        self._binding = asyncio.Semaphore(MAX_BINDING)
        self._pods: dict[str, Object] = {}
        # Watched only once a pod selects namespaces by their labels.
        self._namespaces: Informer | None = None
        self._budget_lister = self._informers.informer(PODDISRUPTIONBUDGETS).lister
        self._storage = Storage(*(self._informers.informer(kind).lister for kind in _STORAGE_KINDS))
        self._volumes = VolumeBinder(client, self._storage, self._informers.informer(NODES).lister)

    async def run(self) -> None:
        """Run until cancelled."""
        self._informers.informer(NODES).add_handler(self._on_node)
        self._informers.informer(PODS).add_handler(self._on_pod)
        self._informers.informer(PERSISTENTVOLUMECLAIMS).add_handler(self._on_claim)
        self._informers.informer(PERSISTENTVOLUMES).add_handler(self._on_volume)
        self._informers.informer(STORAGECLASSES).add_handler(self._on_class)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._informers.run(), name="scheduler.informers")
            group.create_task(self._recorder.run(), name="scheduler.events")
            await self._informers.wait_synced()
            self._env.ready("scheduler")
            await self._loop(group)

    # Events

    def _on_node(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is None:
            assert old is not None
            self._cluster.remove_node(name_of(old))
            self._volumes.recheck()
            return
        self._cluster.set_node(new)
        if old is None or _scheduling_fields(old) != _scheduling_fields(new):
            self._move_all()

    def _on_pod(self, event: str, old: Object | None, new: Object | None) -> None:
        pod = new if new is not None else old
        assert pod is not None
        uid = uid_of(pod)
        finished = (pod.get("status") or {}).get("phase") in ("Succeeded", "Failed")
        if new is None or finished:
            self._dequeue(uid)
            self._cluster.withdraw(uid)
            if self._cluster.is_placed(uid):
                self._cluster.remove_pod(uid)
                self._move_all()
        elif node := new["spec"].get("nodeName"):
            self._dequeue(uid)
            self._on_bound_pod(old, new, node)
        elif self._responsible_for(new):
            self._pods[uid] = new
            changed = old is None or old["spec"] != new["spec"] or _labels(old) != _labels(new)
            if changed and not self._cluster.is_placed(uid):
                self._queue.add(self._read(new))
                self._wakeup.set()
        else:
            self._dequeue(uid)

    def _on_bound_pod(self, old: Object | None, new: Object, node: str) -> None:
        if old is None or old["spec"].get("nodeName") != node:
            if not self._cluster.confirm_binding(old, new):
                self._cluster.confirm(self._read(new), node)
            if self._queue.wake_dependent(self._env.clock.monotonic()):
                self._wakeup.set()
        elif _labels(old) != _labels(new):
            self._cluster.confirm(self._read(new), node)
            self._move_all()
        elif is_deleting(new) and not is_deleting(old):
            self._cluster.mark_terminating(uid_of(new))

    def _read(self, pod: Object) -> PodInfo:
        """Parse a pod, and start watching namespaces if its rules need their labels."""
        info = pod_info(pod)
        if info.rules.needs_namespace_labels and self._namespaces is None:
            self._namespaces = self._informers.informer(NAMESPACES)
            self._namespaces.add_handler(self._on_namespace)
        return info

    def _on_namespace(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is None:
            assert old is not None
            self._cluster.namespace_labels.pop(name_of(old), None)
        elif old is None or _labels(old) != _labels(new):
            self._cluster.namespace_labels[name_of(new)] = labels_of(new)
            self._move_all()

    def _dequeue(self, uid: str) -> None:
        self._pods.pop(uid, None)
        self._queue.remove(uid)
        self._volumes.cancel(uid)

    def _on_claim(self, event: str, old: Object | None, new: Object | None) -> None:
        """Try the pods of a claim immediately: they may only have waited for it."""
        claim = new if new is not None else old
        assert claim is not None
        self._volumes.recheck(key_of(claim))
        if new is None:
            return
        for uid, pod in self._pods.items():
            uses = namespace_of(pod) == namespace_of(new) and uses_claim(pod, new)
            if uses and not self._cluster.is_placed(uid):
                self._queue.add(pod_info(pod))
                self._wakeup.set()

    def _on_volume(self, event: str, old: Object | None, new: Object | None) -> None:
        self._volumes.recheck()
        if old is None or (new is not None and not new["spec"].get("claimRef")):
            self._move_all()

    def _on_class(self, event: str, old: Object | None, new: Object | None) -> None:
        if old is None:
            self._move_all()

    def _responsible_for(self, pod: Object) -> bool:
        name = pod["spec"].get("schedulerName") or "default-scheduler"
        gated = pod["spec"].get("schedulingGates")
        return name == self._config.scheduler_name and not is_deleting(pod) and not gated

    def _move_all(self) -> None:
        self._queue.wake_all(self._env.clock.monotonic())
        self._wakeup.set()

    # Decisions

    async def _loop(self, group: asyncio.TaskGroup) -> None:
        clock = self._env.clock
        chosen: dict[str, list[PodInfo]] = {}
        count = 0
        while True:
            if self._namespaces is not None:
                await self._namespaces.synced.wait()
            pod = self._queue.pop(clock.monotonic()) if count < MAX_ROUND else None
            if pod is None:
                await (self._bind_all(group, chosen) if chosen else self._wait())
                chosen, count = {}, 0
                continue
            count += 1
            claims = claims_of(pod, self._storage, self._volumes.assumptions)
            decision = schedule(pod, self._cluster, self._env.rng, claims, self._budgets)
            if not decision.node:
                self._queue.failed(pod.uid, clock.monotonic())
                candidate = decision.preemption
                if candidate is not None:
                    victims = [victim.uid for victim in candidate.victims]
                    self._cluster.nominate(pod, candidate.node, victims)
                    group.create_task(self._preempt(pod, candidate), name=f"preempt.{pod.key}")
                group.create_task(
                    self._report_unschedulable(
                        pod, decision.message, candidate.node if candidate else ""
                    ),
                    name=f"unfit.{pod.key}",
                )
                # Let other tasks run, also while many pods in a row fit nowhere.
                await asyncio.sleep(0)
                continue
            self._cluster.assume(pod, decision.node)
            if claims.waiting:
                self._volumes.reserve(pod.uid, decision.node, claims)
                group.create_task(
                    self._bind_with_volumes(pod, decision.node), name=f"claims.{pod.key}"
                )
            else:
                chosen.setdefault(decision.node, []).append(pod)
            if count % MAX_BINDING == 0:
                await asyncio.sleep(0)

    async def _bind_all(self, group: asyncio.TaskGroup, chosen: dict[str, list[PodInfo]]) -> None:
        for node, pods in chosen.items():
            for pod in pods:
                await self._binding.acquire()
                group.create_task(self._bind(pod, node), name=f"bind.{pod.key}")

    def _budgets(self) -> tuple[Budget, ...]:
        return read_budgets(self._budget_lister.list())

    async def _preempt(self, pod: PodInfo, candidate: Preemption) -> None:
        name = self._config.scheduler_name
        if not await end_victims(pod, candidate, self._client, self._recorder, self._env, name):
            # Another try may find others.
            self._cluster.withdraw(pod.uid)
            self._move_all()

    async def _wait(self) -> None:
        """Wait for an event or the end of a pod's backoff."""
        self._wakeup.clear()
        due = self._queue.next_due()
        delay = None if due is None else max(0.0, due - self._env.clock.monotonic())
        await wait_for_event(self._wakeup, delay)

    async def _bind(self, pod: PodInfo, node: str) -> None:
        """Create the binding; on failure, remove the pod from the node's sums and retry."""
        binding = {
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": {"name": pod.name, "namespace": pod.namespace, "uid": pod.uid},
            "target": {"apiVersion": "v1", "kind": "Node", "name": node},
        }
        try:
            await self._client.create(PODS, binding, subresource="binding")
        except (ApiError, ApiUnreachableError) as error:
            self._release(pod)
            if isinstance(error, ApiError) and error.is_not_found:
                self._queue.remove(pod.uid)
            else:
                self._env.log.log(level_of(error), "binding %s to %s: %s", pod.key, node, error)
            return
        finally:
            self._binding.release()
        # The watch may have removed it already.
        self._queue.remove(pod.uid)
        self._env.log_routine("pod scheduled", f"{pod.key} on {node}")
        message = f"Successfully assigned {pod.key} to {node}"
        self._recorder.event_about(pod_reference(pod), "Normal", "Scheduled", message)

    async def _bind_with_volumes(self, pod: PodInfo, node: str) -> None:
        """Bind an assumed pod once its claims are bound; it counts on its node until then."""
        if error := await self._volumes.bind(pod.uid):
            self._release(pod)
            if pod.uid in self._pods:
                message = f'running PreBind plugin "VolumeBinding": binding volumes: {error}'
                await self._report_unschedulable(pod, message, reason="SchedulerError")
            return
        await self._binding.acquire()
        await self._bind(pod, node)

    def _release(self, pod: PodInfo) -> None:
        """Stop counting an assumed pod, and retry it and the pods that it may have kept out."""
        self._cluster.forget(pod.uid)
        if (current := self._pods.get(pod.uid)) is not None:
            # Changes of the pod did not reach the queue while it was assumed.
            self._queue.add(pod_info(current))
        self._queue.failed(pod.uid, self._env.clock.monotonic(), retry=True)
        self._move_all()

    async def _report_unschedulable(
        self, pod: PodInfo, message: str, node: str = "", *, reason: str = "Unschedulable"
    ) -> None:
        """Write the event and the PodScheduled condition of an unschedulable pod.

        ``node`` is where others make room for it.
        """
        self._recorder.event_about(pod_reference(pod), "Warning", "FailedScheduling", message)
        current = self._pods.get(pod.uid)
        if current is None:
            return
        conditions = (current.get("status") or {}).get("conditions") or []
        wanted: Object = {"type": "PodScheduled", "status": "False", "message": message}
        wanted["reason"] = reason
        if not node and any(wanted.items() <= condition.items() for condition in conditions):
            return
        self._env.log_event("pod without a node", f"{pod.key}: {message}")
        others = [c for c in conditions if c.get("type") != "PodScheduled"]
        wanted |= {"lastProbeTime": None, "lastTransitionTime": self._env.clock.rfc3339()}
        # With uid and version, the write fails if the pod was bound or replaced concurrently.
        meta = {"uid": pod.uid, "resourceVersion": current["metadata"]["resourceVersion"]}
        status: Object = {"phase": "Pending", "conditions": [*others, wanted]}
        if node:
            status["nominatedNodeName"] = node
        body = {"metadata": meta, "status": status}
        try:
            await self._client.patch(PODS, pod.namespace, pod.name, body, subresource="status")
        except (ApiError, ApiUnreachableError) as error:
            self._env.log.debug("cannot update the condition of %s: %s", pod.key, error)


def _labels(obj: Mapping[str, Any]) -> Any:
    return obj["metadata"].get("labels")


def _scheduling_fields(node: Mapping[str, Any]) -> tuple[Any, ...]:
    """The fields of a node that scheduling depends on; heartbeats do not change them."""
    spec, status = node.get("spec") or {}, node.get("status") or {}
    return (
        spec.get("unschedulable"),
        spec.get("taints"),
        _labels(node),
        status.get("allocatable") or status.get("capacity"),
    )
