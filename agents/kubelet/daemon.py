"""The kubelet as a daemon: informers, a worker for each pod, its Node (``own_node.py``), its API.

Starting a pod costs a token, one or two status updates and three events, regardless of cluster
size.  The requests of several pods are batched while the API server is busy.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from typing import TYPE_CHECKING, Any

from podwire.agents.kubelet.api.server import KubeletServer
from podwire.agents.kubelet.container import Containers
from podwire.agents.kubelet.core.admission import rejection
from podwire.agents.kubelet.core.recover import recover_record
from podwire.agents.kubelet.core.spec import PodSpec
from podwire.agents.kubelet.core.status import pod_phase
from podwire.agents.kubelet.core.sysctls import FORBIDDEN, forbidden
from podwire.agents.kubelet.core.texts import PORTS_TAKEN
from podwire.agents.kubelet.deleted_volumes import remove_deleted_volumes
from podwire.agents.kubelet.empty_dirs import other_pod_directories
from podwire.agents.kubelet.logs import drop_other_logs
from podwire.agents.kubelet.meter import Meter
from podwire.agents.kubelet.node_runtime import NodeRuntime
from podwire.agents.kubelet.own_node import READY_POLL_S, OwnNode
from podwire.agents.kubelet.pod_content import PodContent
from podwire.agents.kubelet.sandbox import complaint_of, config_error_of
from podwire.agents.kubelet.worker import PodWorker
from podwire.emulator.base.clock_jumps import clock_jumps
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.files.disk_errors import message_on_machine
from podwire.emulator.base.notices import API_SERVER
from podwire.emulator.base.ticks import until_tick
from podwire.emulator.base.usage import count_tasks
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.kube.apimachinery.hostports import host_ports, ports_clash
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.events import EventRecorder
from podwire.emulator.kube.client.heartbeats import KubeletClient
from podwire.emulator.kube.client.informer import Informer
from podwire.emulator.kube.client.meta import is_deleting, key_of, uid_of
from podwire.emulator.kube.client.resource import NODES, PODS, SERVICES
from podwire.emulator.kube.client.shared_parts import SharedParts
from podwire.emulator.userland.images.table import default_registry
from podwire.emulator.userland.shell.processes import Processes

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from podwire.agents.kubelet.config import KubeletConfig
    from podwire.agents.kubelet.core.record import PodRecord
    from podwire.agents.kubelet.sandbox import PodNetwork
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.aio.stack_servers import ServerNetwork
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.userland.workloads.image import PulledImage
    from podwire.emulator.userland.workloads.registry import ImageRegistry

# Pods that exist at startup wait up to a second for the network plugin, which is as long as their
# workers would back off after a failure.
FIRST_READY_POLLS = 50
# How long a start waits until the Node is Ready.  A network that never is must not stop it.
FIRST_READY_S = 5.0
# When a pod whose sync failed is synced again (backOffPeriod of the real kubelet).
SYNC_RETRY_S = 10.0
# How often to clean up deleted volumes, and failed sandboxes whose network is not released yet.
COLLECT_S = 20.0
# How often changed ConfigMaps and Secrets come into pods (syncFrequency).
VOLUMES_PERIOD_S = 60.0
# Concurrent requests; each needs a separate TLS connection, about 250 KiB of memory.
MAX_REQUESTS = 2


class Kubelet:
    """One node's kubelet; ``run`` returns only when cancelled."""

    def __init__(
        self,
        config: KubeletConfig,
        role: RoleEnv,
        kernel: Kernel,
        plugin: PodNetwork,
        network: StackNetwork,
        client: RestClient,
        registry: ImageRegistry,
        processes: Processes | None = None,
        containers: Containers | None = None,
    ) -> None:
        self.config = config
        self._role = role
        self._plugin = plugin
        self._client = client
        self.workers: dict[str, PodWorker] = {}
        # The images that were pulled, by the names that pods have for them.
        self.images: dict[str, PulledImage] = {}
        self.started_at = role.clock.time()
        self._pods = Informer(
            client,
            PODS,
            field_selector=f"spec.nodeName={config.node_name}",
            log=role.log,
            transform=SharedParts(),
        )
        self._services = Informer(client, SERVICES, log=role.log)
        self._recorder = EventRecorder(
            client, role.clock, "kubelet", host=config.node_name, log=role.log
        )
        self._runtime = NodeRuntime(
            config=config,
            role=role,
            kernel=kernel,
            plugin=plugin,
            network=network,
            registry=registry,
            images=self.images,
            client=client,
            recorder=self._recorder,
            content=PodContent(config, client, self._services.lister, role.clock),
            pods=self._pods,
            services=self._services,
            processes=processes or Processes(),
            on_sandbox=self._sandbox_changed,
            containers=containers or Containers(),
        )
        self._changed: asyncio.Queue[str] = asyncio.Queue()
        self._meter = Meter(config.node_name, role.clock, self.workers)
        self.server = KubeletServer(
            config,
            role.clock,
            self.find,
            self._pod_list,
            network,
            role.guard,
            self._meter,
            role.gate,
        )
        self.node = OwnNode(
            config, role, plugin, client, self._recorder, lambda: self.server.port, self._meter.note
        )

    @property
    def services(self) -> Informer:
        """The kubelet's cache of Services, which the DNS pods on this node share."""
        return self._services

    @property
    def content(self) -> PodContent:
        """The objects that its pods refer to."""
        return self._runtime.content

    def find(self, namespace: str, name: str) -> PodWorker | None:
        """The worker of a pod."""
        return self.workers.get(f"{namespace}/{name}")

    def lacks(self, key: str) -> bool:
        """Whether the pod NAMESPACE/NAME is known not to be on this node."""
        is_listed = key in self.workers or self._pods.lister.get_by_key(key) is not None
        return self._pods.synced.is_set() and not is_listed

    def service_at(self, address: str) -> Object | None:
        """The Service with this cluster address."""
        found = self._services.lister.list()
        return next((each for each in found if address in items(each, "spec", "clusterIPs")), None)

    async def delete_pod(self, namespace: str, name: str) -> None:
        """Delete a pod whose owner, a program on the host, has exited; API errors are ignored."""
        with contextlib.suppress(ApiError, ApiUnreachableError):
            await self._client.delete(PODS, namespace, name, grace_period_s=0)

    def renew_sandbox(self, sandbox_id: str, max_grace_s: float = math.inf) -> None:
        """Replace the sandbox of a pod: its network is gone."""
        for worker in self.workers.values():
            if sandbox_id in worker.sandbox_ids:
                worker.renew_sandbox(sandbox_id, max_grace_s)

    def _pod_list(self) -> list[Mapping[str, Any]]:
        return [worker.pod.obj for worker in self.workers.values()]

    async def run(self) -> None:
        """Serve until cancelled."""
        count_tasks(asyncio.get_running_loop())
        self._role.log.info('Hairpin mode set to "hairpin-veth"')
        if dead := await self._collect([]):
            self._role.log.info("released the addresses of %d dead sandboxes", len(dead))
        self.server.start()
        try:
            async with asyncio.TaskGroup() as group:
                self._pods.add_handler(self._pod_changed)
                self._pods.on_new_history = self._forget_versions
                group.create_task(self.server.run(), name="kubelet.server")
                group.create_task(self._recorder.run(), name="kubelet.events")
                group.create_task(self._services.run(), name="kubelet.services")
                # After a crash pods do not wait until this node is registered again.
                group.create_task(self._pods.run(), name="kubelet.pods")
                group.create_task(self._dispatch(group), name="kubelet.dispatch")
                await self.node.start(group)
                group.create_task(self._collect_garbage(), name="kubelet.sandboxes")
                group.create_task(self._refresh_volumes(), name="kubelet.volumes")
                group.create_task(self._follow_clock(), name="kubelet.clock")
                await self._services.synced.wait()
                if self.config.expects_network:
                    await self.until_node_ready()
                self._role.ready(f"kubelet {self.config.node_name} on port {self.server.port}")
        finally:
            await self.server.close()

    async def until_node_ready(self) -> None:
        """Wait a short time for the first report that the node is ready."""
        await wait_for_event(self.node.reported_ready, FIRST_READY_S)

    # Pods

    def _pod_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        obj = new or old
        assert obj is not None
        self._changed.put_nowait(key_of(obj))

    def _forget_versions(self) -> None:
        for worker in self.workers.values():
            worker.forget_version()

    async def _dispatch(self, group: asyncio.TaskGroup) -> None:
        """Pass each pod's newest object to its worker, which is created for a new pod."""
        await self._services.synced.wait()
        await self._pods.synced.wait()
        for _ in range(FIRST_READY_POLLS if self._pods.lister.list() else 0):
            if complaint_of(self._plugin, self.config) is None:
                break
            await asyncio.sleep(READY_POLL_S)
        # Pods may have been deleted while this node was down.
        uids = {*map(uid_of, self._pods.lister.list())}
        drop_other_logs(self.config.state_dir, uids)
        for directory in other_pod_directories(self.config.state_dir, uids):
            self._runtime.containers.remove(directory)
        while True:
            key = await self._changed.get()
            await self._role.gate.before_sync()
            worker = self.workers.get(key)
            obj = self._pods.lister.get_by_key(key)
            if worker is not None and (obj is None or obj["metadata"]["uid"] != worker.pod.uid):
                worker.remove()
                continue
            if obj is None:
                continue
            try:
                pod = PodSpec.parse(obj)
            except (AttributeError, KeyError, TypeError, ValueError) as error:
                # The real API server would have rejected such a pod.
                self._sync_failed(key, obj, error)
                continue
            if worker is not None:
                worker.update(pod)
                self.config.on_pods_changed()
                continue
            record = recover_record(pod, self._role.clock.time())
            self._reject_unsafe_sysctls(pod, record)
            self._reject_taken_ports(pod, record)
            await self._reject_if_unfit(pod, record)
            worker = PodWorker(self._runtime, pod, record)
            self.workers[key] = worker
            group.create_task(self._work(key, worker), name=f"pod.{key}")

    async def _work(self, key: str, worker: PodWorker) -> None:
        try:
            await worker.run()
        # An error in one pod's worker must not end the other pods of the node.
        except Exception as error:
            self._sync_failed(key, worker.pod.obj, error)
            try:
                await worker.clean_up()
            except Exception as another:  # its sandbox is collected later
                self._sync_failed(key, worker.pod.obj, another)
            await asyncio.sleep(SYNC_RETRY_S)
        finally:
            del self.workers[key]
            # By now there may be a new pod with the same name.
            self._changed.put_nowait(key)

    async def _refresh_volumes(self) -> None:
        """Bring changed ConfigMaps, Secrets and tokens into pods, and measure their volumes."""
        while True:
            await until_tick(VOLUMES_PERIOD_S)
            await self._update_volumes()
            for worker in self.workers.values():
                worker.enforce_size_limits()

    async def _update_volumes(self) -> None:
        await self._role.gate.until_open()
        pods = [each.pod for each in self.workers.values()]
        try:
            for failure in await self.content.renew_tokens(pods):
                self._role.log.info("cannot renew a token of pod %s", failure)
            await self.content.refresh(pods)
        except (ApiError, ApiUnreachableError, PodwireError) as error:
            self._role.log.info("cannot update volumes: %s", error)

    async def _follow_clock(self) -> None:
        """Renew tokens and check deadlines when the wall clock has jumped."""
        async for _ in clock_jumps(self._role.clock):
            await self._update_volumes()
            for worker in self.workers.values():
                worker.follow_clock_jump()

    def _sync_failed(self, key: str, obj: Mapping[str, Any], error: Exception) -> None:
        self._role.log.error("pod %s cannot be synced", key, exc_info=error)
        inner: BaseException = error
        while isinstance(inner, BaseExceptionGroup):
            inner = inner.exceptions[0]
        text = f"Error syncing pod, skipping: {type(inner).__name__}: {inner}"
        self._recorder.event(obj, PODS, "Warning", "FailedSync", text)

    # Admission

    def _reject(self, pod: PodSpec, record: PodRecord, reason: str, message: str) -> None:
        record.rejected = (reason, f"Pod was rejected: {message}")
        self._recorder.event(pod.obj, PODS, "Warning", reason, message)

    async def _reject_if_unfit(self, pod: PodSpec, record: PodRecord) -> None:
        """Reject a new pod that needs another system, other labels or more resources."""
        node, spec = self.node.known, pod.obj["spec"]
        was_admitted = dig(pod.obj, "status", "startTime") is not None
        if node is None or was_admitted or record.rejected:
            return
        if rejection(spec, node, self._active_specs()) is None:
            return
        # The scheduler may have seen a newer Node than this kubelet.
        try:
            node = await self._client.get(NODES, "", self.config.node_name)
        except (ApiError, ApiUnreachableError) as error:
            self._role.log.info("admitting pod %s, as its node is unknown: %s", pod.key, error)
            return
        if found := rejection(spec, node, self._active_specs()):
            self._reject(pod, record, *found)

    def _active_specs(self) -> Iterator[Mapping[str, Any]]:
        """Yield the spec of each pod that holds resources, and that the scheduler counts too."""
        for key, worker in self.workers.items():
            obj = self._pods.lister.get_by_key(key)
            if obj is None or uid_of(obj) != worker.pod.uid or is_deleting(obj):
                continue
            phases = {dig(obj, "status", "phase"), pod_phase(worker.pod, worker.record)}
            if phases.isdisjoint(("Succeeded", "Failed")):
                yield obj["spec"]

    def _reject_unsafe_sysctls(self, pod: PodSpec, record: PodRecord) -> None:
        message = forbidden(pod)
        if (
            message
            and not record.rejected
            and pod_phase(pod, record) not in ("Succeeded", "Failed")
        ):
            self._reject(pod, record, FORBIDDEN, message)

    # Host ports

    def _reject_taken_ports(self, pod: PodSpec, record: PodRecord) -> None:
        """Reject a new pod that wants a port of the node which another pod has."""
        wanted = host_ports(pod.obj["spec"])
        if not wanted or record.rejected or pod_phase(pod, record) in ("Succeeded", "Failed"):
            return
        others = (each for each in self.workers.values() if each.needs_ports)
        taken = [port for each in others for port in host_ports(each.pod.obj["spec"])]
        if ports_clash(wanted, taken):
            self._reject(pod, record, *PORTS_TAKEN)

    def _sandbox_changed(self, pod: PodSpec) -> None:
        self.config.on_pods_changed()
        if host_ports(pod.obj["spec"]):
            running = (each for each in self.workers.values() if each.sandbox is not None)
            self.config.on_host_ports(
                {
                    (port.protocol.lower(), port.port)
                    for each in running
                    for port in host_ports(each.pod.obj["spec"])
                    if port.protocol != "SCTP" and port.ip in ("", self.config.node_ip)
                }
            )

    async def _collect_garbage(self) -> None:
        while True:
            await until_tick(COLLECT_S)
            await self._role.gate.until_open()
            await remove_deleted_volumes(self._runtime, self.node.known)
            live = [each for worker in self.workers.values() for each in worker.sandbox_ids]
            if dead := await self._collect(live):
                self._role.log.info("released the addresses of %d failed sandboxes", len(dead))

    def cni_error(self) -> str | None:
        """Return why the CNI configuration cannot be read; None if it can."""
        return config_error_of(self._plugin, self.config)

    async def _collect(self, live: list[str]) -> tuple[str, ...]:
        """Clean up the other sandboxes and return their IDs; a failure leaves them for later."""
        try:
            return await self._plugin.collect(live)
        except (PodwireError, OSError) as error:
            cause = message_on_machine(error, self.config.state_dir)
            self._role.log.warning("dead sandboxes: %s", cause)
        except Exception:  # a bug in a pod network must not end the node
            self._role.log.exception("cannot garbage-collect dead sandboxes")
        return ()


async def run_kubelet(
    config: KubeletConfig,
    env: RoleEnv,
    kernel: Kernel,
    plugin: PodNetwork,
    network: StackNetwork,
    registry: ImageRegistry | None = None,
    servers: ServerNetwork | None = None,
    on_created: Callable[[Kubelet], None] | None = None,
    processes: Processes | None = None,
) -> None:
    """Run a kubelet until cancelled.

    ``plugin`` is the CNI plugin, ``network`` has the sockets of the root namespace, ``registry``
    the available images.  ``servers`` reaches the API server in place of the host's network.
    ``on_created`` gets the kubelet before it runs.  ``processes`` is the node's table.

    Raises UsageError if the port is in use or the certificate is invalid.
    """
    containers = None
    if config.image_store is not None:
        # Few nodes may run them.
        from podwire.agents.kubelet.real_containers import real_containers

        registry, containers = real_containers(config, env.log)
    async with KubeletClient(
        config.kubeconfig,
        rng=env.rng,
        user_agent="kubelet",
        max_inflight=MAX_REQUESTS,
        notices=env.server(API_SERVER),
        network=servers,
    ) as client:
        registry = registry or default_registry()
        kubelet = Kubelet(
            config, env, kernel, plugin, network, client, registry, processes, containers
        )
        if on_created is not None:
            on_created(kubelet)
        await kubelet.run()
