"""Creates a blueprint's objects in its cluster, and waits until they have taken effect."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.apps.reach.blueprint.objects import identity
from podwire.apps.reach.blueprint.readiness import GATE, has_gate
from podwire.apps.reach.core.ends import WORKLOAD
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.kube.apimachinery.objects import (
    condition_of,
    dig,
    is_true,
    items,
    name_of,
    namespace_of,
)
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import annotations_of, is_deleting, key_of, resource_version
from podwire.emulator.kube.client.resource import ENDPOINTSLICES, EVENTS, NODES, PODS
from podwire.testing.objects import Objects

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from podwire.apps.reach.blueprint.plan import Blueprint
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient

# Concurrent requests.  Nodes handle the changes of one batch together.
MAX_BATCH: Final = 256
POLL_S: Final = 0.5
# Longer than any daemon defers a change.  In virtual time, where work takes no time, nodes have
# therefore applied everything after so long without a change.
QUIET_S: Final = 3.0
# A pod counts as stuck if it is still not ready after this long without any change.
STUCK_S: Final = 45.0
# This limits the whole wait, because pods that keep failing never stop changing.
MAX_WAIT_S: Final = 600.0
# The resolution of ``creationTimestamp``, by which the older of two Ingresses wins.
TIMESTAMP_S: Final = 1.0


async def install(blueprint: Blueprint, api: RestClient, progress: Callable[[str], None]) -> None:
    """Create the objects, and return when the cluster has settled.

    Raises UsageError for an object that the API server rejects.  A pod that cannot be scheduled
    stays Pending, with the reason in its condition PodScheduled.
    """
    kinds = Objects(api)
    total, done = len(blueprint.objects), 0
    for stage in blueprint.stages:
        for start in range(0, len(stage), MAX_BATCH):
            batch = stage[start : start + MAX_BATCH]
            await _create_batch(kinds, batch, blueprint)
            done += len(batch)
            progress(f"created {done} of {counted(total, 'object')}")
        # Controllers must find the input's pods, and nodes save work if pods precede the rest.
        if stage[0]["kind"] in ("Pod", "Deployment"):
            await settle(api, quiet_s=POLL_S)
            await _add_pod_conditions(api, stage)
        elif stage[0]["kind"] == "Ingress":
            await asyncio.sleep(TIMESTAMP_S)
    progress("waiting for pods")
    pods = await settle(api, blueprint.workloads)
    if without_pod := blueprint.workloads.keys() - _workloads(pods):
        namespace, label = min(without_pod)
        message = f"{blueprint.workloads[namespace, label]}: {label} gets no pod"
        events = (await api.list(EVENTS, namespace, field_selector="reason=FailedCreate")).items
        if events:
            message += f": {events[0]['message']}"
        raise UsageError(message)


async def _create_batch(kinds: Objects, batch: Sequence[Object], blueprint: Blueprint) -> None:
    """Create objects concurrently; raises UsageError with the origin of the first rejected one."""
    await kinds.kind("pods")  # loads the API's kinds once, not for each request
    requests = [_create(kinds, obj) for obj in batch]
    errors = await asyncio.gather(*requests, return_exceptions=True)
    for obj, error in zip(batch, errors, strict=True):
        if isinstance(error, ApiError | UsageError):
            origin = blueprint.origins.get(identity(obj), "the input")
            raise UsageError(f"{origin}: {obj['kind']} {name_of(obj)}: {error}") from None
        if error is not None:
            raise error


async def _create(kinds: Objects, obj: Object) -> None:
    """Create an object with its status, or update one that every cluster has."""
    resource, api = (await kinds.kind_of(obj)).resource, kinds.client
    namespace, name = namespace_of(obj), name_of(obj)
    try:
        await api.create(resource, obj)
    except ApiError as error:
        # Every cluster has some namespaces, service accounts, tiers and IngressClasses.
        if not error.is_already_exists or "template" in obj.get("spec", {}):
            raise
        if obj["kind"] == "IngressClass":  # Its controller is immutable.
            await api.delete(resource, namespace, name)
            await api.create(resource, obj)
        else:
            await api.patch(resource, namespace, name, obj)
    if "status" in obj and obj["kind"] != "Pod":
        await api.patch(resource, namespace, name, {"status": obj["status"]}, subresource="status")


async def _add_pod_conditions(api: RestClient, objects: Sequence[Object]) -> None:
    """Add the planned conditions to pods that have started, and so have those of their kubelet."""
    for obj in objects:
        if obj["kind"] == "Pod" and "status" in obj:
            namespace, name, body = namespace_of(obj), name_of(obj), {"status": obj["status"]}
            await api.patch(PODS, namespace, name, body, "strategic", subresource="status")


async def settle(
    api: RestClient, workloads: Collection[tuple[str, str]] = (), *, quiet_s: float = QUIET_S
) -> Sequence[Object]:
    """Wait until pods and endpoints stop changing, and return the pods.

    Each pod is then ready, unready as in the dump, unschedulable, on a failed node, or stuck.
    ``workloads`` are those that must have a pod, as in ``Blueprint``.
    Raises PodwireError if the changes do not stop.
    """
    now = asyncio.get_running_loop().time
    started_at = changed_at = now()
    last_versions = None
    while True:
        pods = (await api.list(PODS)).items
        slices = (await api.list(ENDPOINTSLICES)).items
        nodes = (await api.list(NODES)).items
        versions = list(map(resource_version, (*pods, *slices)))
        if versions != last_versions:
            last_versions, changed_at = versions, now()
        failed_nodes = {name_of(node) for node in nodes if not is_true(node, "Ready")}
        waiting = [pod for pod in pods if not _is_final(pod, failed_nodes)]
        is_complete = not waiting and _workloads(pods).issuperset(workloads)
        if now() - changed_at >= (quiet_s if is_complete else STUCK_S):
            return pods
        if now() - started_at > MAX_WAIT_S:
            message = f"the cluster did not settle within {MAX_WAIT_S:g} s"
            if waiting:
                message += f": pod {key_of(waiting[0])} is not ready"
            raise PodwireError(message)
        if is_complete:
            await asyncio.sleep(quiet_s)
        else:
            # The longer it takes, the more pods there are to list.
            await asyncio.sleep(max(POLL_S, (now() - started_at) / 4))


def why_not_ready(pod: Object) -> str:
    """Return the scheduler's or the kubelet's reason for a pod that is not ready."""
    for status in items(pod, "status", "containerStatuses"):
        if message := dig(status, "state", "waiting", "message"):
            return str(message)
    gate = condition_of(pod, GATE) if is_true(pod, "ContainersReady") else None
    for condition in (gate, *items(pod, "status", "conditions")):
        if message := dig(condition, "message"):
            return str(message)
    return "unknown"


def _is_final(pod: Object, failed_nodes: Collection[str]) -> bool:
    """Return whether a pod is ready, or will never become ready."""
    if pod["spec"].get("nodeName") in failed_nodes:
        return True
    is_unschedulable = (condition_of(pod, "PodScheduled") or {}).get("status") == "False"
    has_started = is_true(pod, "ContainersReady" if has_gate(pod) else "Ready")
    # CoreDNS keeps exiting if its Corefile has a forwarding loop.
    statuses = items(pod, "status", "containerStatuses")
    crashes = has_gate(pod) and any(status["restartCount"] for status in statuses)
    return is_unschedulable or ((has_started or crashes) and not is_deleting(pod))


def _workloads(pods: Sequence[Object]) -> set[tuple[str, str]]:
    """Return the namespace and the label, such as ``deployment/web``, of each pod's workload."""
    return {(namespace_of(pod), annotations_of(pod).get(WORKLOAD, "")) for pod in pods}
