"""The Kubernetes side of removing nodes: eviction, volumes and the Node objects."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.node_volumes import NodeVolume, describe_volume, mark_volumes
from podwire.cluster.client.operator import FAULT_POLL_S
from podwire.cluster.client.status import check_api_server
from podwire.cluster.faults.disruptions import evict, pods_to_drain, set_cordon
from podwire.cluster.faults.planner import host_of
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.watched_process import is_suspended
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.resource import NODES, PODS
from podwire.emulator.net.faults import ProcessFault, machine, machine_links

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from podwire.cluster.client.operator import Operator
    from podwire.emulator.host.control.supervisor import SupervisorClient
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient

# Evicted pods have their own grace period, 30 s by default.
DRAIN_TIMEOUT_S: Final = 120.0
# How long a removal waits for an API server that fails after the node has stopped.
DELETE_TIMEOUT_S: Final = 120.0
POLL_S: Final = 0.2


class Removal:
    """For each node, call ``drain``, have the supervisor remove it, and call ``finish``."""

    def __init__(
        self,
        operator: Operator,
        status: ClusterStatus,
        client: RestClient,
        supervisor: SupervisorClient,
        *,
        force: bool,
    ) -> None:
        self.supervisor = supervisor
        self._operator = operator
        self._status = status
        self._client = client
        self._force = force
        self._nodes = {node["name"]: node for node in status["nodes"]}
        # By node: the evicted pods whose deletion a dead node cannot confirm.
        self._unconfirmed: dict[str, list[Object]] = {}
        self._volumes: dict[str, list[NodeVolume]] = {}

    @classmethod
    @contextlib.asynccontextmanager
    async def begin(
        cls, operator: Operator, status: ClusterStatus, names: Sequence[str], *, force: bool
    ) -> AsyncIterator[Removal]:
        """Connect; raises PodwireError, and changes nothing, if a node cannot be drained."""
        check_api_server(status, writes=True)
        async with operator.api(status) as client, operator.supervisor(status) as supervisor:
            removal = cls(operator, status, client, supervisor, force=force)
            drained = [] if force else [name for name in names if removal._node_name(name)]
            if drained and (fault := await operator.write_fault(status)):
                raise PodwireError(f"{fault}; no node was removed")
            for name in drained:
                fault = _why_unreachable(operator, status, name)
                if fault and await pods_to_drain(client, removal._node_name(name)):
                    reason = _cannot_drain(operator, name, fault)
                    raise PodwireError(f"{reason}; no node was removed")
            yield removal

    def _node_name(self, name: str) -> str:
        """Return the name of a node's Node object, which can be its address; "" if it has none."""
        return self._nodes[name].get("node_name", name)

    def _root(self, name: str) -> Path | None:
        """The node's files; None if they are on another machine."""
        is_local = self._nodes[name].get("machine") == self._status.get("machine")
        return Path(self._status["directory"], "nodes", name) if is_local else None

    async def cordon(self, name: str) -> None:
        """Keep a node from getting the pods that are evicted from others."""
        if node := self._node_name(name):
            await set_cordon(self._client, node, is_cordoned=True)

    async def drain(self, name: str) -> list[str]:
        """Evict a node's pods; return the paths of the volumes whose files must stay."""
        if not (node := self._node_name(name)):
            return []
        if not self._force:
            self._unconfirmed[name] = await _drain(self._operator, self._client, name, node)
        self._volumes[name] = await mark_volumes(self._client, node, self._root(name))
        return [volume.path for volume in self._volumes[name]]

    async def finish(self, name: str) -> None:
        """Delete the objects of a node that has stopped."""
        root = self._root(name)
        for volume in self._volumes.pop(name, ()):
            if root is not None or volume.needs_node:
                remedy = self._operator.how_to("add", name)
                self._operator.warn(describe_volume(volume, name, root, remedy))
        try:
            # The user cannot repeat the removal, because the cluster no longer has this node.
            async with asyncio.timeout(DELETE_TIMEOUT_S):
                await self._delete_when_possible(name)
        except TimeoutError:
            raise PodwireError(
                f"{name} was removed, but the API server could not delete its Node; when it works "
                f"again, run '{suggest('kubectl', 'delete', 'node', self._node_name(name))}'"
            ) from None
        self._operator.report(f"{name} left")

    async def _delete_when_possible(self, name: str) -> None:
        reported = False
        while True:
            try:
                await self._delete_objects(name)
                return
            except (ApiError, ApiUnreachableError) as error:
                if isinstance(error, ApiError) and error.status < 500:
                    raise
                if not reported:
                    reported = True
                    self._operator.report_wait(f"cannot delete the Node of {name}: {error}")
            await asyncio.sleep(FAULT_POLL_S)

    async def _delete_objects(self, name: str) -> None:
        for pod in self._unconfirmed.get(name, ()):
            await _delete_stopped(self._client, pod)
        try:
            if node := self._node_name(name):
                await self._client.delete(NODES, "", node)
        except ApiError as error:
            if not error.is_not_found:
                raise


def _is_dead(status: ClusterStatus, name: str) -> bool:
    """Whether a node has crashed, is powered off or is lost: its pods will never run again."""
    return any(
        node.get("lost") or (node["fault"] and not ProcessFault(node["fault"]).keeps_state)
        for node in status["nodes"]
        if node["name"] == name
    )


def _why_unreachable(operator: Operator, status: ClusterStatus, name: str) -> str:
    """Why a node whose pods may still run cannot report to the API server; "" if it can."""
    node = next((each for each in status["nodes"] if each["name"] == name), None)
    if node is None or _is_dead(status, name):
        return ""
    if node["fault"]:
        return ProcessFault(node["fault"], name).with_remedy()
    # 'podwire slow' suspends a process too, but resumes it.
    if (pid := node["pid"]) and not node["pause_s"] and is_suspended(pid):
        return f"its process is suspended; 'kill -CONT {pid}' resumes it"
    node_end, server = machine(name), machine(host_of(status, "controlplane"))
    for link in machine_links(operator.faults(status)) if server != node_end else ():
        is_crossed = link.affects(node_end, server) or link.affects(server, node_end)
        if is_crossed and link.impairment.loss == 100:
            return f"{link}; '{suggest('heal', str(link.near[0]))}' restores it"
    return ""


def _cannot_drain(operator: Operator, name: str, fault: str) -> str:
    return (
        f"{name} cannot confirm the eviction of its pods: {fault}, or use {operator.force_option} "
        "to remove the node with its pods"
    )


async def _drain(operator: Operator, client: RestClient, name: str, node: str) -> list[Object]:
    """Cordon the Kubernetes node ``node`` and evict its pods, as ``kubectl drain`` does.

    Returns the evicted pods that remain because the node is dead and cannot confirm their end.
    """
    if not await set_cordon(client, node, is_cordoned=True):
        return []
    pods = await pods_to_drain(client, node)
    remains = f"{name} remains in the cluster, cordoned"
    clock = asyncio.get_running_loop().time
    try:
        async with asyncio.timeout(DRAIN_TIMEOUT_S):
            for pod in pods:
                await _evict(operator, client, pod)
            uids = {pod["metadata"]["uid"] for pod in pods}
            check_at = clock()
            while left := [
                p for p in await pods_to_drain(client, node) if p["metadata"]["uid"] in uids
            ]:
                if clock() >= check_at:
                    check_at = clock() + FAULT_POLL_S
                    status = await operator.status()
                    if _is_dead(status, name):
                        return left
                    if fault := _why_unreachable(operator, status, name):
                        raise PodwireError(f"{_cannot_drain(operator, name, fault)}; {remains}")
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        raise PodwireError(
            f"{name}: its pods were not evicted within {DRAIN_TIMEOUT_S:.0f} s; use "
            f"{operator.force_option} to remove the node with its pods; {remains}"
        ) from None
    return []


async def _delete_stopped(client: RestClient, pod: Object) -> None:
    """Finish the deletion of a pod whose node has stopped, so that a StatefulSet replaces it."""
    meta = pod["metadata"]
    try:
        await client.delete(
            PODS, meta["namespace"], meta["name"], grace_period_s=0, uid=meta["uid"]
        )
    except ApiError as error:
        if error.status not in (404, 409):  # gone, or already replaced
            raise


async def _evict(operator: Operator, client: RestClient, pod: Object) -> None:
    """Evict a pod, and retry while a disruption budget forbids that."""
    operator.report(f"evicting pod {pod['metadata']['namespace']}/{pod['metadata']['name']}")
    reported = False
    while rejection := await evict(client, pod):
        if not reported:
            reported = True
            operator.report_wait(f"{rejection} ({operator.force_option} does not wait)")
        await asyncio.sleep(POLL_S)
