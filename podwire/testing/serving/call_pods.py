"""Finds the pod that a call names, and keeps it until its last call ends."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from podwire.cluster.faults.targets import Resolver, readings
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.client.pod_references import locate_pod

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.testing.backends.machines import Machines


async def locate(
    machines: Machines, client: RestClient, name: str, namespace: str
) -> tuple[str, str]:
    """Like ``locate_pod``, but also accept a replica's number, as faults do."""
    if "#" not in name:
        return await locate_pod(client, name, namespace)

    async def list_objects(resource: Resource) -> Sequence[Object]:
        return (await client.list(resource)).items

    resolver = Resolver((), list_objects)
    resolver.replicas = machines.replicas
    target = await resolver.resolve_pods(name, namespace)
    if target is None or not await resolver.pods_of(target):
        raise UsageError(f"call: {await resolver.unknown(name, readings(name, namespace))}")
    return target.namespace, target.name


class _SharedPod:
    def __init__(self) -> None:
        self.calls = 0
        self.exists = False
        self.cleanup = contextlib.AsyncExitStack()
        # Held while the pod is created or deleted.
        self.lock = asyncio.Lock()


class CallPods:
    """The pods of the running calls, by namespace and name."""

    def __init__(self) -> None:
        self._pods: dict[tuple[str, str], _SharedPod] = {}

    @contextlib.asynccontextmanager
    async def using(
        self,
        key: tuple[str, str],
        provide: Callable[[contextlib.AsyncExitStack], Awaitable[object]],
    ) -> AsyncGenerator[None]:
        """Share a pod: the first call runs ``provide``, and the last one closes its stack."""
        pod = self._pods.setdefault(key, _SharedPod())
        pod.calls += 1
        try:
            async with pod.lock:
                if not pod.exists:
                    await provide(pod.cleanup)
                    pod.exists = True
            yield
        finally:
            try:
                if pod.calls == 1:
                    async with pod.lock:
                        pod.exists = False
                        await pod.cleanup.aclose()
            finally:
                pod.calls -= 1
                if not pod.calls:
                    del self._pods[key]
