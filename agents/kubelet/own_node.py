"""The kubelet's own Node: its registration, its status and its heartbeats."""

from __future__ import annotations

import asyncio
import contextlib
import uuid
from typing import TYPE_CHECKING, Any

from podwire.agents.kubelet.config import KUBELET_PORT
from podwire.agents.kubelet.core.node import (
    HOST_PORT_ANNOTATION,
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
from podwire.agents.kubelet.core.texts import STARTING
from podwire.agents.kubelet.sandbox import complaint_of
from podwire.emulator.base.backoff import Backoff, BackoffPolicy
from podwire.emulator.base.notices import ETCD, level_of
from podwire.emulator.base.ticks import next_tick, until_tick
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.heartbeats import KubeletClient
from podwire.emulator.kube.client.informer import Informer
from podwire.emulator.kube.client.meta import resource_version
from podwire.emulator.kube.client.resource import LEASES, NODES

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.agents.kubelet.config import KubeletConfig
    from podwire.agents.kubelet.sandbox import PodNetwork
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.events import EventRecorder
    from podwire.emulator.kube.client.rest import RestClient

# nodeStatusReportFrequency of the real kubelet.
STATUS_REPORT_S = 300.0
# How often to check the network plugin while it is not ready, and once it is: as often as the
# real kubelet looks at its status.
READY_POLL_S = 0.02
READY_CHECK_S = 10.0
# Checks of the plugin before the node registers anyway: some networks need the Node to get ready.
REGISTER_POLLS = 10
API_RETRY_S = 0.2
# nodeStatusUpdateFrequency.
STATUS_RETRY_S = 10.0
LEASE_RETRY = BackoffPolicy(API_RETRY_S, 3.0)


class OwnNode:
    """Keeps the Node and its Lease; ``reported_ready`` is set once it is reported Ready."""

    def __init__(
        self,
        config: KubeletConfig,
        role: RoleEnv,
        plugin: PodNetwork,
        client: RestClient,
        recorder: EventRecorder,
        port: Callable[[], int],
        on_heartbeat: Callable[[], None],
    ) -> None:
        """``port`` returns the host port of the kubelet's server."""
        self._config = config
        self._role = role
        self._plugin = plugin
        self._client = client
        self._recorder = recorder
        self._port = port
        self._on_heartbeat = on_heartbeat
        self._nodes = Informer(
            client, NODES, field_selector=f"metadata.name={config.node_name}", log=role.log
        )
        self._nodes.add_handler(self._node_changed)
        self._nodes.on_new_history = self._register_in_new_history
        self._node: Mapping[str, Any] | None = None
        self.reported_ready = asyncio.Event()
        self._resync_requested = asyncio.Event()
        # Whether the Lease is known to exist; most nodes are new and have none.
        self._has_lease = False
        self._has_restarted = asyncio.Event()
        # The status of the Node's condition Ready that was reported last in the terminal.
        self._readiness = ""
        self._boot_id = str(uuid.UUID(int=role.rng.getrandbits(128), version=4))

    async def start(self, group: asyncio.TaskGroup) -> None:
        """Wait for the network, register the Node, and start its background tasks in ``group``."""
        await self._until_network_is_ready()
        await self._register()
        group.create_task(self._renew_lease(), name="kubelet.lease")
        group.create_task(self._nodes.run(), name="kubelet.node")
        group.create_task(self._report_node(), name="kubelet.status")

    @property
    def known(self) -> Mapping[str, Any] | None:
        """The Node as it was last read; None before the registration."""
        return self._node

    def register_again(self) -> None:
        """Register as a restarted kubelet does, even if the Node was deleted."""
        self._has_restarted.set()
        self.resync()

    def _register_in_new_history(self) -> None:
        """Register again: etcd's new data may lack the Node, or have that of an earlier run."""
        self._role.server(ETCD).replaced("the API server's resource versions show it")
        self.register_again()

    def resync(self) -> None:
        """Handle a change that may affect the Node's annotations."""
        self._resync_requested.set()

    async def _until_network_is_ready(self) -> None:
        """Wait briefly for the plugin: a Node that registers as Ready needs no second report."""
        for _ in range(REGISTER_POLLS):
            if complaint_of(self._plugin, self._config) is None:
                return
            await asyncio.sleep(READY_POLL_S)

    async def _register(self) -> None:
        """Create the Node, or update the labels and status of an existing one."""
        while True:
            try:
                async with self._registering_client() as client:
                    self._node = await self._create_or_update_node(client)
                break
            except (ApiError, ApiUnreachableError) as error:
                self._role.log.log(level_of(error), "cannot register node, retrying: %s", error)
            await asyncio.sleep(API_RETRY_S)
        self._node_event("Normal", "Starting", STARTING)

    def _registering_client(self) -> contextlib.AbstractAsyncContextManager[RestClient]:
        if self._config.registrar is None:
            return contextlib.nullcontext(self._client)
        return self._client.acting_as(self._config.registrar)

    async def _create_or_update_node(self, client: RestClient) -> Object:
        status = self._status()
        wanted = new_node(self._config, status)
        host_port = None if self._port() == KUBELET_PORT else str(self._port())
        if host_port is not None:
            wanted["metadata"]["annotations"][HOST_PORT_ANNOTATION] = host_port
        try:
            return await client.create(NODES, wanted)
        except ApiError as error:
            if not error.is_already_exists:
                raise
        name = self._config.node_name
        metadata = {
            "labels": node_labels(
                self._config.node_name,
                self._config.labels,
                stable=self._config.behavior.has_stable_labels,
            ),
            "annotations": {
                UNDERLAY_ANNOTATION: self._config.underlay_host,
                HOST_PORT_ANNOTATION: host_port,
            },
        }
        self._node = await client.patch(NODES, "", name, {"metadata": metadata}, "merge")
        return await self._client.patch(
            NODES, "", name, {"status": self._status()}, "merge", subresource="status"
        )

    def _node_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        """Keep the newest Node object; ignore versions older than our last write."""
        if new is not None and resource_version(new) > resource_version(self._node):
            self._node = new
            self._resync_requested.set()
        self._report_readiness(new)

    def _report_readiness(self, node: Object | None) -> None:
        """Report in the terminal when this node becomes Ready or NotReady."""
        status, why = readiness(node)
        if status == self._readiness or "True" not in (status, self._readiness):
            return
        self._readiness = status
        if status == "True":
            self._role.log_event("node Ready", self._config.node_name)
        else:
            self._role.log_event("node NotReady", f"{self._config.node_name}: {why}")

    def _status(self) -> Object:
        return node_status(
            self._config,
            not_ready=complaint_of(self._plugin, self._config),
            known=self._node,
            boot_id=self._boot_id,
            now=self._role.clock.time(),
            port=self._port() if self._config.reports_host_port else KUBELET_PORT,
        )

    async def _report_node(self) -> None:
        """Report every five minutes, and immediately when readiness or our conditions were changed.

        The node lifecycle controller sets the conditions to Unknown if a kubelet has not renewed
        its lease for a while.
        """
        # The last reported reason for NotReady; None for Ready.
        reported: str | None = "never"
        due_at = 0.0
        while True:
            await self._role.gate.until_open()
            if self._has_restarted.is_set():
                self._has_restarted.clear()
                await self._register()
            self._resync_requested.clear()
            not_ready, now = complaint_of(self._plugin, self._config), self._role.clock.monotonic()
            denied = differs(self._config, self._node, not_ready)
            # The annotations that the Node is known to have; None ends the wait at its next check.
            annotations = None if denied or now >= due_at else self._config.annotations()
            if not_ready != reported or denied or now >= due_at:
                try:
                    # Otherwise it was just reported, when the node registered.
                    if denied or reported != "never":
                        await self._send_node_status()
                except (ApiError, ApiUnreachableError) as error:
                    self._role.log.log(level_of(error), "cannot update node status: %s", error)
                    # A deleted Node is registered again only when its kubelet restarts.
                    gone = isinstance(error, ApiError) and error.is_not_found
                    await wait_for_event(
                        self._has_restarted, STATUS_RETRY_S if gone else API_RETRY_S
                    )
                    continue
                if not_ready is None and reported is not None:
                    text = f"Node {self._config.node_name} status is now: NodeReady"
                    self._node_event("Normal", "NodeReady", text)
                elif not_ready is not None and reported is None:
                    text = f"Node {self._config.node_name} status is now: NodeNotReady"
                    self._node_event("Normal", "NodeNotReady", text)
                reported, due_at = not_ready, now + STATUS_REPORT_S
                if not_ready is None:
                    self.reported_ready.set()
            if not_ready is not None:
                await asyncio.sleep(READY_POLL_S)
                continue
            await self._wait_for_change(annotations, due_at)

    async def _wait_for_change(self, annotations: Mapping[str, str] | None, due_at: float) -> None:
        """Wait until the Node has changed, its network is not as it was, or a report is due."""
        loop = asyncio.get_running_loop()
        timer: asyncio.TimerHandle

        def check() -> None:
            nonlocal timer
            is_same = False
            try:
                is_same = (
                    complaint_of(self._plugin, self._config) is None
                    and self._config.annotations() == annotations
                )
            finally:  # an error wakes the task too, which repeats the failed call
                if is_same and self._role.clock.monotonic() < due_at:
                    timer = loop.call_at(next_tick(loop.time(), READY_CHECK_S), check)
                else:
                    self._resync_requested.set()

        timer = loop.call_at(next_tick(loop.time(), READY_CHECK_S), check)
        try:
            await self._resync_requested.wait()
        finally:
            timer.cancel()

    async def _send_node_status(self) -> None:
        name = self._config.node_name
        self._node = await self._client.get(NODES, "", name)
        reported = {
            "metadata": {"annotations": annotations_patch(self._config, self._node)},
            "status": self._status(),
        }
        self._node = await self._client.patch(
            NODES, "", name, reported, "merge", subresource="status"
        )

    async def _renew_lease(self) -> None:
        """Create or renew the node's Lease in kube-node-lease; retry soon after a failure."""
        backoff = Backoff(LEASE_RETRY)
        while True:
            await self._role.gate.until_open()
            try:
                await self._put_lease()
            except (ApiError, ApiUnreachableError) as error:
                self._role.log.log(level_of(error), "cannot renew node lease: %s", error)
                await asyncio.sleep(backoff.next_delay_s())
                continue
            backoff.reset()
            self._on_heartbeat()
            await until_tick(self._config.heartbeat_s)

    async def _put_lease(self) -> None:
        uid = (self._node or {}).get("metadata", {}).get("uid", "")
        lease = node_lease(self._config, uid, self._role.clock.time())
        try:
            if self._has_lease:
                client, name, patch = self._client, self._config.node_name, {"spec": lease["spec"]}
                if not (isinstance(client, KubeletClient) and await client.renew(name, patch)):
                    await client.patch(LEASES, LEASE_NAMESPACE, name, patch, "merge")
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
        name = self._config.node_name
        reference = {"kind": "Node", "name": name, "uid": name}
        self._recorder.event_about(reference, kind, reason, message)
