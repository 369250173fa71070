"""Waits for objects by watching them, and combines and limits such waits."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any

from podwire.cluster.client.program_pods import ready_addresses
from podwire.emulator.base import task_order
from podwire.emulator.kube.client.meta import resource_version
from podwire.emulator.kube.client.resource import ENDPOINTSLICES, SERVICES

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.testing.backends.machines import Machines


@contextlib.asynccontextmanager
async def time_limit(
    limit_s: float, missing: str, advice: str, state: Callable[[], Awaitable[str]] | None = None
) -> AsyncGenerator[None]:
    """End the block after ``limit_s`` with a TimeoutError: what is missing, and what to try.

    ``state`` then describes the pod that the block has waited for, or returns "".
    """
    try:
        async with asyncio.timeout(limit_s) as limit:
            yield
    except TimeoutError:
        if not limit.expired():
            raise
        if state is not None and (found := await state()):
            advice = f"{advice}; {found}"
        raise TimeoutError(f"{missing} within {limit_s:g} s: {advice}") from None


async def first_of(*waits: Coroutine[Any, Any, object]) -> None:
    """Run coroutines until one returns or raises, and cancel the others."""
    await _run_concurrently(waits, asyncio.FIRST_COMPLETED)


async def all_of(*waits: Coroutine[Any, Any, object]) -> None:
    """Run coroutines like a task group, but raise the first error itself instead of a group."""
    await _run_concurrently(waits, asyncio.FIRST_EXCEPTION)


async def _run_concurrently(waits: Sequence[Coroutine[Any, Any, object]], return_when: str) -> None:
    tasks = [asyncio.create_task(wait) for wait in waits]
    try:
        done, _ = await asyncio.wait(tasks, return_when=return_when)
    finally:
        for task in tasks:
            task.cancel()
        await task_order.join(*tasks)
    for task in tasks:
        if task in done:
            task.result()


async def until(
    client: RestClient,
    resource: Resource,
    namespace: str,
    is_met: Callable[[dict[str, Object]], bool],
    *,
    name: str = "",
    labels: str = "",
) -> dict[str, Object]:
    """Watch objects until a condition on all of them, by name, is met; returns them."""
    fields = f"metadata.name={name}" if name else ""
    while True:
        listed = await client.list(
            resource, namespace, label_selector=labels, field_selector=fields
        )
        objects = {each["metadata"]["name"]: each for each in listed.items}
        if is_met(objects):
            return objects
        version = listed.resource_version
        async with client.watch(
            resource,
            namespace,
            resource_version=version,
            bookmarks=False,
            label_selector=labels,
            field_selector=fields,
        ) as batches:
            async for batch in batches:
                for event in batch:
                    changed = event.object["metadata"]["name"]
                    if event.type == "DELETED":
                        objects.pop(changed, None)
                    else:
                        objects[changed] = event.object
                if is_met(objects):
                    return objects


async def until_served(
    client: RestClient, machines: Machines, namespace: str, service: str, address: str = ""
) -> None:
    """Return when all nodes send traffic for a Service to ``address``, or else to any pod."""

    def is_served(found: dict[str, Object]) -> bool:
        ready = ready_addresses(list(found.values()))
        return address in ready if address else bool(ready)

    slices = await until(
        client,
        ENDPOINTSLICES,
        namespace,
        is_served,
        labels=f"kubernetes.io/service-name={service}",
    )
    known = await client.get(SERVICES, namespace, service)
    versions = map(resource_version, slices.values())
    await machines.until_applied(max(versions), resource_version(known))
