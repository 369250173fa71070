"""Makes a starting node wait for its system pods, unless they will not become ready."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.agents.node_base.core.system_pod import INSTALLED, SYSTEM_NAMESPACE
from podwire.emulator.kube.apimachinery.labels import has_labels
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.meta import annotations_of, labels_of
from podwire.emulator.kube.client.resource import DAEMONSETS, NAMESPACES, NODES
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.net.faults import KUBE_PROXY

if TYPE_CHECKING:
    from podwire.agents.kubelet.daemon import Kubelet
    from podwire.agents.kubelet.worker import PodWorker
    from podwire.agents.node_base.core.system_pod import SystemPod
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.net.aio.stack_servers import ServerNetwork

POLL_S: Final = 0.05
# A pod that takes longer to arrive may not be meant for this node.
SOON_S: Final = 2.0
# The longest wait for a pod to arrive, and then to become ready: its BGP peers may be down.
ARRIVAL_S: Final = 30.0
READY_S: Final = 15.0


async def until_started(
    pod: SystemPod, kubelet: Kubelet, config: NodeConfig, servers: ServerNetwork, *, gathers: bool
) -> None:
    """Return when the pod is ready, or waiting is useless.

    At the startup barrier (``gathers``), the pod only has to run: its peers start later.
    """
    is_users = not config.installs_network and pod.name != KUBE_PROXY
    if is_users and not await _is_created(pod, config, servers):
        return
    worker = await _arrival(pod, kubelet, SOON_S)
    if worker is None and await _is_expected(pod, config, servers):
        worker = await _arrival(pod, kubelet, ARRIVAL_S)
    if worker is not None:
        await until_settled(worker, gathers=gathers)


async def until_settled(worker: PodWorker, *, gathers: bool) -> None:
    """Like ``until_started``, for a pod that has arrived."""
    # After a restart, the status of the pod is at first that of its former containers.
    former = {each.container_id for each in worker.record.containers.values() if each.ended}
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(READY_S):
            while not _is_settled(worker, former, gathers=gathers):  # noqa: ASYNC110
                await asyncio.sleep(POLL_S)


def find_worker(pod: SystemPod, kubelet: Kubelet) -> PodWorker | None:
    """Return the worker of the DaemonSet's current pod on this node."""
    workers = (each for each in kubelet.workers.values() if not each.pod.deleting)
    return next((each for each in workers if pod.owns(each.pod.obj)), None)


async def _arrival(pod: SystemPod, kubelet: Kubelet, timeout_s: float) -> PodWorker | None:
    for _ in range(int(timeout_s / POLL_S)):
        if (worker := find_worker(pod, kubelet)) is not None:
            return worker
        await asyncio.sleep(POLL_S)
    return None


def _is_settled(worker: PodWorker, former: set[str], *, gathers: bool) -> bool:
    records = [worker.record.container(each.name) for each in worker.pod.containers]
    if worker.pod.deleting or any(e.ended and e.container_id not in former for e in records):
        return True
    if not all(each.is_running for each in records):
        return False
    reported = (worker.pod.obj.get("status") or {}).get("containerStatuses") or ()
    ready = {
        each.get("containerID", "").partition("://")[2] for each in reported if each.get("ready")
    }
    return gathers or all(each.container_id in ready for each in records)


async def _is_created(pod: SystemPod, config: NodeConfig, servers: ServerNetwork) -> bool:
    """False if the user has not created a DaemonSet of this name."""
    async with RestClient(config.kubeconfig_of("kubeadm"), network=servers) as client:
        try:
            found = await client.list(DAEMONSETS, field_selector=f"metadata.name={pod.name}")
        except ApiError, ApiUnreachableError:
            return True
    return bool(found.items)


async def _is_expected(pod: SystemPod, config: NodeConfig, servers: ServerNetwork) -> bool:
    """False if the DaemonSet was deleted, or its nodeSelector excludes this node."""
    async with RestClient(config.kubeconfig_of("kubeadm"), network=servers) as client:
        try:
            namespace = await client.get(NAMESPACES, "", SYSTEM_NAMESPACE)
            is_supplied = config.installs_network or pod.name == KUBE_PROXY
            if is_supplied and INSTALLED + pod.name not in annotations_of(namespace):
                return True
            labels = labels_of(await client.get(NODES, "", config.kubernetes_name))
        except ApiError, ApiUnreachableError:
            return True
        try:
            found = await client.get(DAEMONSETS, pod.namespace, pod.name)
        except (ApiError, ApiUnreachableError) as error:
            return not (isinstance(error, ApiError) and error.is_not_found)
    selector = found["spec"]["template"]["spec"].get("nodeSelector") or {}
    return has_labels(labels, selector)
