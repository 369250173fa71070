"""The pods of one ``serve`` block."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.client.container_watch import OUTSIDE_PROGRAM
from podwire.emulator.cluster.client.program_pods import program_pod
from podwire.emulator.testing.instances.freezer import can_hold
from podwire.emulator.testing.serving.failures import ERRORS, EXITS
from podwire.emulator.testing.serving.pod_log import copied_to_pods
from podwire.emulator.testing.serving.threads import threads_in_pods

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.testing.serving.replica import Replica


def pod_names(name: str, replicas: int | None) -> list[str]:
    """Return the names of the pods; raise UsageError for an invalid number of replicas."""
    if replicas is None:
        return [name]
    if type(replicas) is not int or replicas < 1:
        raise UsageError(f"replicas must be a positive integer, got {replicas!r}")
    return [f"{name}-{number}" for number in range(replicas)]


def served_pod(
    name: str, namespace: str, labels: Mapping[str, str], node: str, *, spread: bool
) -> Object:
    """Return a pod that is Ready only while its program listens.

    With ``spread``, it prefers a node without other pods that have its labels.
    """
    pod = program_pod(name, namespace, labels, node)
    pod["metadata"]["annotations"] = {OUTSIDE_PROGRAM: "true"}
    if spread:
        term = {
            "labelSelector": {"matchLabels": dict(labels)},
            "topologyKey": "kubernetes.io/hostname",
        }
        preferred = [{"weight": 100, "podAffinityTerm": term}]
        pod["spec"]["affinity"] = {
            "podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}
        }
    return pod


@contextlib.asynccontextmanager
async def running(replicas: Sequence[Replica]) -> AsyncGenerator[None]:
    """Start all replicas concurrently, and shut them down when the block exits."""
    loop = asyncio.get_running_loop()
    exits = EXITS.installed(loop) if can_hold(loop) else contextlib.nullcontext()
    with threads_in_pods(), copied_to_pods(), ERRORS.installed(loop), exits:
        async with contextlib.AsyncExitStack() as stack:
            for replica in replicas:
                stack.push_async_callback(replica.close)
            starting = [asyncio.create_task(each.start(), name="served.start") for each in replicas]
            try:
                await asyncio.gather(*starting)
            finally:
                for task in starting:
                    task.cancel()
            yield
