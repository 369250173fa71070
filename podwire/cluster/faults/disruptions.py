"""Replaces pods through the API server, as kubectl does: the kinds whose shape is "disruption"."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import created_at, format_micro_time, is_deleting, uid_of
from podwire.emulator.kube.client.pod_references import KINDS
from podwire.emulator.kube.client.resource import NODES, PODS
from podwire.emulator.net.faults import Target

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient

    Pod = Mapping[str, Any]

RESTARTED_AT: Final = "kubectl.kubernetes.io/restartedAt"
# kubectl's pause after a disruption budget has rejected an eviction.
EVICT_AGAIN_S: Final = 5.0


def workload_of(pod: Pod) -> Target | None:
    """Return the built-in workload that owns a pod."""
    suffix = f"-{pod['metadata'].get('labels', {}).get('pod-template-hash')}"
    for owner in pod["metadata"].get("ownerReferences") or ():
        if owner["kind"] == "ReplicaSet" and owner["name"].endswith(suffix):
            return Target("deployment", owner["name"].removesuffix(suffix), namespace_of(pod))
        if owner["kind"] in ("ReplicaSet", "StatefulSet", "DaemonSet", "Job"):
            return Target(owner["kind"].lower(), owner["name"], namespace_of(pod))
    return None


def has_ended(pod: Pod) -> bool:
    """Return whether a pod has succeeded or failed."""
    return dig(pod, "status", "phase") in ("Succeeded", "Failed")


async def delete_oldest(client: RestClient, pods: Iterable[Pod]) -> Pod | None:
    """Delete and return the oldest pod that is not terminating; repeated calls reach each one."""
    running = [pod for pod in pods if not is_deleting(pod) and not has_ended(pod)]
    for pod in sorted(running, key=lambda pod: (created_at(pod), pod["spec"].get("nodeName", ""))):
        try:
            await client.delete(PODS, namespace_of(pod), name_of(pod), uid=uid_of(pod))
        except ApiError as error:
            if not (error.is_not_found or error.is_conflict):  # gone, or already replaced
                raise
        else:
            return pod
    return None


def rollout_obstacle(workload: Object) -> str:
    """Return why a change of the template would not replace all pods, or ""."""
    strategy = workload["spec"].get("updateStrategy") or {}
    if workload["spec"].get("paused"):
        return "it is paused"
    if strategy.get("type") == "OnDelete" or dig(strategy, "rollingUpdate", "partition"):
        return "its updateStrategy is OnDelete, or has a partition"
    return ""


async def restart(client: RestClient, workload: Target, now: float) -> None:
    """Start a rollout that replaces all pods; raises UsageError if it could not complete."""
    key = KINDS[workload.kind], workload.namespace, workload.name
    if obstacle := rollout_obstacle(await client.get(*key)):
        raise UsageError(f"rollout_restart: {workload.argument}: {obstacle}; use delete_pod")
    # With kubectl's whole seconds, a second restart within one second would have no effect.
    metadata = {"annotations": {RESTARTED_AT: format_micro_time(now)}}
    await client.patch(*key, {"spec": {"template": {"metadata": metadata}}})


async def pods_to_drain(client: RestClient, node: str) -> list[Object]:
    """Return a node's pods, except those of DaemonSets."""
    pods = (await client.list(PODS, field_selector=f"spec.nodeName={node}")).items
    return [pod for pod in pods if not (each := workload_of(pod)) or each.kind != "daemonset"]


async def evict(client: RestClient, pod: Pod) -> str:
    """Request a pod's eviction; return the rejection of a disruption budget, or ""."""
    metadata = {"name": name_of(pod), "namespace": namespace_of(pod)}
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata}
    try:
        await client.create(PODS, eviction, subresource="eviction")
    except ApiError as error:
        if error.status == 429:
            return str(error)
        if not error.is_not_found:
            raise
    return ""


async def set_cordon(client: RestClient, node: str, *, is_cordoned: bool) -> bool:
    """Cordon or uncordon a node; return False if it never registered, or was deleted."""
    try:
        await client.patch(NODES, "", node, {"spec": {"unschedulable": is_cordoned or None}})
    except ApiError as error:
        if not error.is_not_found:
            raise
        return False
    return True


@contextlib.asynccontextmanager
async def draining(
    client: RestClient,
    node: str,
    is_chosen: Callable[[Pod], Awaitable[bool]],
    on_evict: Callable[[Pod], None],
) -> AsyncGenerator[None]:
    """Keep a node cordoned, and evict the chosen pods as soon as their budgets allow it."""
    over = asyncio.Event()

    async def evict_all() -> bool:
        pods = await pods_to_drain(client, node)
        pods = [pod for pod in pods if not is_deleting(pod) and await is_chosen(pod)]
        evicted = [pod for pod in pods if not await evict(client, pod)]
        for pod in evicted:
            on_evict(pod)
        return evicted == pods

    async def retry(is_done: bool) -> None:
        while not is_done and not await wait_for_event(over, EVICT_AGAIN_S):
            is_done = await evict_all()

    async with contextlib.AsyncExitStack() as stack:
        if not (await client.get(NODES, "", node))["spec"].get("unschedulable"):
            stack.push_async_callback(set_cordon, client, node, is_cordoned=False)
            await set_cordon(client, node, is_cordoned=True)
        retrying = asyncio.create_task(retry(await evict_all()), name="drain")
        try:
            yield
        finally:
            over.set()
            await retrying  # a cancelled request could still evict its pod later
