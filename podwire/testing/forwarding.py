"""Waits until the rules of all nodes follow the readiness of pods.

A pod is Ready before its EndpointSlice lists it, and each node applies that slice later still.  A
request that follows ``Cluster.wait`` immediately could otherwise find a Service without endpoints.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.delays import ENDPOINTS_UPDATE
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import dig, is_true, name_of
from podwire.emulator.kube.client.meta import (
    controller_of,
    is_deleting,
    labels_of,
    pod_ips,
    resource_version,
    service_versions,
)
from podwire.emulator.kube.client.resource import ENDPOINTSLICES, PODS, SERVICES
from podwire.testing.polling import pause_after
from podwire.testing.watches import first_of

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.testing.backends.machines import Machines

# A node that has not followed after this time is held up by a fault, if there is one.
PATIENCE_S: Final = 2 * ENDPOINTS_UPDATE.max_s


def leads_to(service: Object, obj: Object | None) -> bool:
    """Return whether a Service is ``obj`` or selects its pods; None is any deleted object."""
    selector = service["spec"].get("selector")
    if not selector or service["spec"].get("type") == "ExternalName":
        return False
    if obj is None:
        return True
    if obj["kind"] == "Service":
        return name_of(obj) == name_of(service)
    labels = dig(obj, "spec", "template", "metadata", "labels")
    return service_selects(selector, labels_of(obj) if obj["kind"] == "Pod" else labels)


def lists_ready_pods(service: Object, slices: Iterable[Object], pods: Iterable[Object]) -> bool:
    """Return whether the slices that a Service owns have its ready pods, and no others."""
    spec = service["spec"]
    ready = {
        pod["metadata"]["uid"]
        for pod in pods
        if service_selects(spec["selector"], labels_of(pod))
        if is_true(pod, "Ready") and not is_deleting(pod)
        if any((6 if ":" in ip else 4) in service_versions(service) for ip in pod_ips(pod))
    }
    listed = {
        dig(endpoint, "targetRef", "uid")
        for each in slices
        if (controller_of(each) or {}).get("uid") == service["metadata"]["uid"]
        for endpoint in each.get("endpoints") or ()
        if dig(endpoint, "conditions", "ready") is not False
    }
    return ready <= listed if spec.get("publishNotReadyAddresses") else ready == listed


async def until_forwarded(
    client: RestClient, machines: Machines, namespace: str, obj: Object | None
) -> None:
    """Return when all nodes forward the Services that lead to an object to their ready pods.

    A fault may keep a node from ever doing so, and therefore ends the wait after ``PATIENCE_S``.
    """
    await first_of(_until_applied(client, machines, namespace, obj), _until_fault(machines))


async def _until_applied(
    client: RestClient, machines: Machines, namespace: str, obj: Object | None
) -> None:
    loop = asyncio.get_running_loop()
    began_at = loop.time()
    while True:
        services, pods, slices = [
            (await client.list(each, namespace)).items for each in (SERVICES, PODS, ENDPOINTSLICES)
        ]
        services = [each for each in services if leads_to(each, obj)]
        if all(lists_ready_pods(each, slices, pods) for each in services):
            break
        await asyncio.sleep(pause_after(loop.time() - began_at))
    versions = (max(map(resource_version, each), default=0) for each in (slices, services))
    if services:
        await machines.until_applied(*versions)


async def _until_fault(machines: Machines) -> None:
    while True:
        await asyncio.sleep(PATIENCE_S)
        if (await machines.topology()).faults:
            return
