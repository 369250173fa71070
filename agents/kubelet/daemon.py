"""The kubelet as a daemon: informers, a worker for each pod, registration, heartbeats, its API.

A pod that starts causes a token, one or two statuses and three events, whatever the numbers of pods
and nodes are.  Those of several pods go together while the API server is busy.
"""

from __future__ import annotations

import asyncio
import contextlib
import uuid
from typing import TYPE_CHECKING, Any

from podwire.agents.kubelet.container import Containers
from podwire.agents.kubelet.core.content import PodContent
from podwire.agents.kubelet.core.node import (
    LEASE_NAMESPACE,
    UNDERLAY_ANNOTATION,
    annotations_patch,
    differs,
    new_node,
    node_labels,
    node_lease,
    node_status,
    readiness,
)
from podwire.agents.kubelet.core.recover import recover_record
from podwire.agents.kubelet.core.sandbox import complaint_of
from podwire.agents.kubelet.core.spec import PodSpec
from podwire.agents.kubelet.core.status import pod_phase
from podwire.agents.kubelet.core.texts import PORTS_TAKEN, STARTING
from podwire.agents.kubelet.logs import drop_other_logs
from podwire.agents.kubelet.meter import Meter
from podwire.agents.kubelet.node_runtime import NodeRuntime
from podwire.agents.kubelet.server import KubeletServer
from podwire.agents.kubelet.worker import PodWorker
from podwire.emulator.apimachinery.hostports import host_ports, ports_clash
from podwire.emulator.errors import PodwireError
from podwire.emulator.images.table import default_registry
from podwire.emulator.kubeclient.batches import BatchingClient
from podwire.emulator.kubeclient.errors import ApiError, ApiUnreachableError
from podwire.emulator.kubeclient.events import EventRecorder
from podwire.emulator.kubeclient.informer import Informer
from podwire.emulator.kubeclient.meta import key_of, resource_version
from podwire.emulator.kubeclient.resource import LEASES, NODES, PODS, SERVICES
from podwire.emulator.kubeclient.sharing import SharedParts
from podwire.emulator.runtime.notices import API_SERVER, level_of
from podwire.emulator.runtime.ticks import next_tick, until_tick
from podwire.emulator.runtime.usage import count_tasks
from podwire.emulator.shell.processes import Processes
from podwire.emulator.workloads.cluster_watches import ClusterWatches

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.agents.kubelet.config import KubeletConfig
    from podwire.agents.kubelet.core.record import PodRecord
    from podwire.agents.kubelet.core.sandbox import PodNetwork
    from podwire.emulator.kubeclient.rest import RestClient
    from podwire.emulator.netstack.kernel import Kernel
    from podwire.emulator.runtime.role import RoleEnv
    from podwire.emulator.runtime.stack import StackNetwork
    from podwire.emulator.runtime.stack_servers import ServerNetwork
    from podwire.emulator.workloads.image import PulledImage
    from podwire.emulator.workloads.registry import ImageRegistry

    Object = dict[str, Any]

# nodeStatusReportFrequency of the real kubelet.
STATUS_REPORT_S = 300.0
# How often to check the network plugin while it is not ready, and once it is (updateRuntimeUp).
READY_POLL_S = 0.02
READY_CHECK_S = 5.0
# Pods that are there at the start wait up to a second for the network plugin: so long would their
# workers back off.
FIRST_READY_POLLS = 50
# How often it is looked before a node registers.  Some networks need the Node to become ready.
REGISTER_POLLS = 10
# How long a start waits until the Node is Ready.  A network that never is must not stop it.
FIRST_READY_S = 5.0
API_RETRY_S = 0.2
# nodeStatusUpdateFrequency.
STATUS_RETRY_S = 10.0
API_RETRY_MAX_S = 3.0
# When a pod whose sync failed is synced again (backOffPeriod of the real kubelet).
SYNC_RETRY_S = 10.0
# How often to clean up failed sandboxes whose network could not be released at once.
COLLECT_S = 15.0
# How often changed ConfigMaps and Secrets come into pods (syncFrequency).
VOLUMES_PERIOD_S = 60.0
# Concurrent requests; each needs a TLS connection of its own, about 250 KiB of memory.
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
        self._nodes = Informer(
            client, NODES, field_selector=f"metadata.name={config.node_name}", log=role.log
        )
        self._recorder = EventRecorder(
            client, role.clock, "kubelet", host=config.node_name, log=role.log
        )
        self._watches = ClusterWatches(
            client, role.log, {SERVICES: self._services}, needs_account=config.has_rbac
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
            processes=processes or Processes(),
            watches=self._watches,
            on_sandbox=self._sandbox_changed,
            containers=containers or Containers(),
        )
        self._changed: asyncio.Queue[str] = asyncio.Queue()
        self._node: Mapping[str, Any] | None = None
        # The API server has had the Node's condition Ready.
        self._told_ready = asyncio.Event()
        self._look_at_node = asyncio.Event()
        # A new node has none: most kubelets start there.
        self._has_lease = False
        # The status of the Node's condition Ready that was reported last in the terminal.
        self._readiness = ""
        self._boot_id = str(uuid.UUID(int=role.rng.getrandbits(128), version=4))
        self._meter = Meter(config.node_name, role.clock, self.workers)
        self.server = KubeletServer(
            config, role.clock, self.find, self._pod_list, network, role.guard, self._meter
        )

    @property
    def services(self) -> Informer:
        """What it knows of Services; DNS pods on this node answer from the same."""
        return self._services

    def find(self, namespace: str, name: str) -> PodWorker | None:
        """The worker of a pod."""
        return self.workers.get(f"{namespace}/{name}")

    def service_at(self, address: str) -> Object | None:
        """The Service with this cluster address."""
        found = self._services.lister.list()
        return next((each for each in found if each["spec"].get("clusterIP") == address), None)

    async def delete_pod(self, namespace: str, name: str) -> None:
        """Delete a pod whose program has ended outside; it may be gone already."""
        with contextlib.suppress(ApiError, ApiUnreachableError):
            await self._client.delete(PODS, namespace, name, grace_period_s=0)

    def renew_sandbox(self, sandbox_id: str) -> None:
        """Replace the sandbox of a pod: its network is gone."""
        for worker in self.workers.values():
            if sandbox_id in worker.sandbox_ids:
                worker.renew_sandbox(sandbox_id)

    def _pod_list(self) -> list[Mapping[str, Any]]:
        return [worker.pod.obj for worker in self.workers.values()]

    async def run(self) -> None:
        """Serve until cancelled."""
        count_tasks(asyncio.get_running_loop())
        dead = await self._plugin.collect([])
        if dead:
            self._role.log.info("released the addresses of %d dead sandboxes", len(dead))
        self.server.start()
        try:
            async with asyncio.TaskGroup() as group:
                self._pods.add_handler(self._pod_changed)
                self._nodes.add_handler(self._node_changed)
                group.create_task(self.server.run(), name="kubelet.server")
                group.create_task(self._recorder.run(), name="kubelet.events")
                group.create_task(self._services.run(), name="kubelet.services")
                group.create_task(self._watches.run(), name="kubelet.watches")
                # After a crash pods do not wait until this node is registered again.
                group.create_task(self._pods.run(), name="kubelet.pods")
                group.create_task(self._dispatch(group), name="kubelet.dispatch")
                await self._until_network_is_ready()
                await self._register()
                group.create_task(self._renew_lease(), name="kubelet.lease")
                group.create_task(self._nodes.run(), name="kubelet.node")
                group.create_task(self._report_node(), name="kubelet.status")
                group.create_task(self._collect_sandboxes(), name="kubelet.sandboxes")
                group.create_task(self._refresh_volumes(), name="kubelet.volumes")
                await self._services.synced.wait()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(FIRST_READY_S):
                        await self._told_ready.wait()
                self._role.ready(f"kubelet {self.config.node_name} on port {self.server.port}")
        finally:
            await self.server.close()

    # Pods

    def _pod_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        obj = new or old
        assert obj is not None
        self._changed.put_nowait(key_of(obj))

    async def _dispatch(self, group: asyncio.TaskGroup) -> None:
        """Pass each pod's newest object to its worker, which is created for a new pod."""
        await self._services.synced.wait()
        await self._pods.synced.wait()
        for _ in range(FIRST_READY_POLLS if self._pods.lister.list() else 0):
            if complaint_of(self._plugin) is None:
                break
            await asyncio.sleep(READY_POLL_S)
        # Pods may have been deleted while this node was down.
        drop_other_logs(
            self.config.state_dir, {pod["metadata"]["uid"] for pod in self._pods.lister.list()}
        )
        while True:
            key = await self._changed.get()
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
                continue
            record = recover_record(pod, self._role.clock.time())
            self._reject_taken_ports(pod, record)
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
            # Meanwhile there may be a new pod with the same name.
            self._changed.put_nowait(key)

    async def _refresh_volumes(self) -> None:
        """Bring changed ConfigMaps and Secrets into the files of running pods."""
        while True:
            await until_tick(VOLUMES_PERIOD_S)
            try:
                await self._runtime.content.refresh([each.pod for each in self.workers.values()])
            except (ApiError, ApiUnreachableError, PodwireError) as error:
                self._role.log.info("volumes are not up to date: %s", error)

    def _sync_failed(self, key: str, obj: Mapping[str, Any], error: Exception) -> None:
        self._role.log.error("pod %s cannot be synced", key, exc_info=error)
        inner: BaseException = error
        while isinstance(inner, BaseExceptionGroup):
            inner = inner.exceptions[0]
        text = f"Error syncing pod, skipping: {type(inner).__name__}: {inner}"
        self._recorder.event(obj, PODS, "Warning", "FailedSync", text)

    # Host ports

    def _reject_taken_ports(self, pod: PodSpec, record: PodRecord) -> None:
        """Refuse a new pod that wants a port of the node which another pod has."""
        wanted = host_ports(pod.obj["spec"])
        if not wanted or record.rejected or pod_phase(pod, record) in ("Succeeded", "Failed"):
            return
        others = (each for each in self.workers.values() if each.needs_ports)
        taken = [port for each in others for port in host_ports(each.pod.obj["spec"])]
        if ports_clash(wanted, taken):
            reason, message = PORTS_TAKEN
            record.rejected = (reason, f"Pod was rejected: {message}")
            self._recorder.event(pod.obj, PODS, "Warning", reason, message)

    def _sandbox_changed(self, pod: PodSpec) -> None:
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

    # The node

    async def _until_network_is_ready(self) -> None:
        """Wait a moment for it: a Node that is Ready from the start needs no second report."""
        for _ in range(REGISTER_POLLS):
            if complaint_of(self._plugin) is None:
                return
            await asyncio.sleep(READY_POLL_S)

    async def _register(self) -> None:
        """Create the Node, or update the labels and status of an existing one."""
        while True:
            try:
                self._node = await self._create_or_update_node()
                break
            except (ApiError, ApiUnreachableError) as error:
                self._role.log.log(level_of(error), "cannot register node, trying again: %s", error)
            await asyncio.sleep(API_RETRY_S)
        self._node_event("Normal", "Starting", STARTING)

    async def _create_or_update_node(self) -> Object:
        status = self._status()
        wanted = new_node(self.config, status)
        try:
            return await self._client.create(NODES, wanted)
        except ApiError as error:
            if not error.is_already_exists:
                raise
        name = self.config.node_name
        metadata = {
            "labels": node_labels(self.config.node_name, self.config.labels, self.config.era),
            "annotations": {UNDERLAY_ANNOTATION: self.config.underlay_host},
        }
        self._node = await self._client.patch(NODES, "", name, {"metadata": metadata}, "merge")
        return await self._client.patch(
            NODES, "", name, {"status": self._status()}, "merge", subresource="status"
        )

    def _node_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        """Keep the newest Node object; ignore versions older than our last write."""
        if new is not None and resource_version(new) > resource_version(self._node):
            self._node = new
            self._look_at_node.set()
        self._report_readiness(new)

    def _report_readiness(self, node: Object | None) -> None:
        """Report in the terminal when this node becomes Ready or NotReady."""
        status, why = readiness(node)
        if status == self._readiness or "True" not in (status, self._readiness):
            return
        self._readiness = status
        if status == "True":
            self._role.log_event("node Ready", self.config.node_name)
        else:
            self._role.log_event("node NotReady", f"{self.config.node_name}: {why}")

    def _status(self) -> Object:
        return node_status(
            self.config,
            not_ready=complaint_of(self._plugin),
            known=self._node,
            boot_id=self._boot_id,
            now=self._role.clock.time(),
            port=self.server.port,
        )

    async def _report_node(self) -> None:
        """Report every five minutes, and at once when readiness or our conditions were changed.

        The node lifecycle controller sets the conditions to Unknown if a kubelet has not renewed
        its lease for a while.
        """
        reported: str | None = "never"
        due_at = 0.0
        while True:
            self._look_at_node.clear()
            not_ready, now = complaint_of(self._plugin), self._role.clock.monotonic()
            denied = differs(self.config, self._node, not_ready)
            if not_ready != reported or denied or now >= due_at:
                try:
                    # Else it was said just now, when the node registered.
                    if denied or reported != "never":
                        await self._send_node_status()
                except (ApiError, ApiUnreachableError) as error:
                    self._role.log.log(level_of(error), "node status not sent: %s", error)
                    # A deleted Node is registered again only when its kubelet restarts.
                    gone = isinstance(error, ApiError) and error.is_not_found
                    await asyncio.sleep(STATUS_RETRY_S if gone else API_RETRY_S)
                    continue
                if not_ready is None and reported is not None:
                    text = f"Node {self.config.node_name} status is now: NodeReady"
                    self._node_event("Normal", "NodeReady", text)
                elif not_ready is not None and reported is None:
                    text = f"Node {self.config.node_name} status is now: NodeNotReady"
                    self._node_event("Normal", "NodeNotReady", text)
                reported, due_at = not_ready, now + STATUS_REPORT_S
                if not_ready is None:
                    self._told_ready.set()
            if not_ready is not None:
                await asyncio.sleep(READY_POLL_S)
                continue
            loop = asyncio.get_running_loop()
            timer = loop.call_at(next_tick(loop.time(), READY_CHECK_S), self._look_at_node.set)
            await self._look_at_node.wait()
            timer.cancel()

    async def _collect_sandboxes(self) -> None:
        while True:
            await until_tick(COLLECT_S)
            live = [each for worker in self.workers.values() for each in worker.sandbox_ids]
            try:
                dead = await self._plugin.collect(live)
            except (PodwireError, OSError) as error:
                self._role.log.warning("dead sandboxes: %s", error)
                continue
            except Exception:  # a bug in a pod network must not end the node
                self._role.log.exception("dead sandboxes are not collected")
                continue
            if dead:
                self._role.log.info("released the addresses of %d failed sandboxes", len(dead))

    async def _send_node_status(self) -> None:
        name = self.config.node_name
        self._node = await self._client.get(NODES, "", name)
        told = {
            "metadata": {"annotations": annotations_patch(self.config, self._node)},
            "status": self._status(),
        }
        self._node = await self._client.patch(NODES, "", name, told, "merge", subresource="status")

    async def _renew_lease(self) -> None:
        """Create or renew the node's Lease in kube-node-lease; retry soon after a failure."""
        retry_s = API_RETRY_S
        while True:
            try:
                await self._put_lease()
            except (ApiError, ApiUnreachableError) as error:
                self._role.log.log(level_of(error), "node lease not renewed: %s", error)
                await asyncio.sleep(retry_s)
                retry_s = min(retry_s * 2, API_RETRY_MAX_S)
                continue
            retry_s = API_RETRY_S
            self._meter.note()
            await until_tick(self.config.heartbeat_s)

    async def _put_lease(self) -> None:
        uid = (self._node or {}).get("metadata", {}).get("uid", "")
        lease = node_lease(self.config, uid, self._role.clock.time())
        try:
            if self._has_lease:
                await self._client.patch(
                    LEASES, LEASE_NAMESPACE, self.config.node_name, {"spec": lease["spec"]}, "merge"
                )
                return
        except ApiError as error:
            if not error.is_not_found:
                raise
        try:
            await self._client.create(LEASES, lease)
        except ApiError as error:
            if not error.is_already_exists:
                raise
            self._has_lease = True
            await self._put_lease()
        self._has_lease = True

    def _node_event(self, kind: str, reason: str, message: str) -> None:
        # Like the real kubelet, use the node's name as the uid.
        name = self.config.node_name
        reference = {"kind": "Node", "name": name, "uid": name}
        self._recorder.event_about(reference, kind, reason, message)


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
    async with BatchingClient(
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
