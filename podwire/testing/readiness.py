"""What ``Cluster.wait`` adds to a wait for readiness.

It ends early if a pod can never start, because its image is missing.  And a pod without a readiness
probe is Ready before its program listens, so it also waits for the programs that replace images.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.text.printable import printable
from podwire.emulator.host.control.image_rules import containers_of, workload_of
from podwire.emulator.kube.apimachinery.objects import dig, name_of
from podwire.emulator.kube.client.resource import PODS
from podwire.testing.advice import explain_state
from podwire.testing.conditions import UnreachableError, describe_state, is_ready
from podwire.testing.polling import pause_after
from podwire.testing.serving.images.pods import (
    has_ended,
    keeps_running,
    missing_images,
    pods_of,
    rule_of,
)

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.testing.backends.machines import Machines
    from podwire.testing.objects import Objects
    from podwire.testing.serving.images.blocks import ImageBlocks

READINESS: Final = ("ready", "served", *("condition=" + each for each in ("ready", "available")))
COMPLETION: Final = "condition=complete"
# Most waits end before the first check, and cost nothing.
CHECK_S: Final = 0.5


def asks_for_readiness(condition: str) -> bool:
    """Return whether a condition of ``wait`` needs running containers."""
    return str(condition).lower().removesuffix("=true") in (*READINESS, COMPLETION)


class ReadinessWait:
    """One wait for an object, which ``read`` returns as it is now."""

    def __init__(
        self,
        machines: Machines,
        api: Objects,
        blocks: ImageBlocks,
        namespace: str,
        read: Callable[[], Awaitable[Object]],
    ) -> None:
        self._machines, self._api, self._blocks = machines, api, blocks
        self._namespace, self._read = namespace, read

    @contextlib.asynccontextmanager
    async def ending_early(self, wanted: str) -> AsyncGenerator[None]:
        """Interrupt the block with the reason if the object will never be what is ``wanted``."""
        errors: list[Exception] = []
        checks: list[asyncio.Task[None]] = []

        async def check() -> None:
            while not errors:
                with contextlib.suppress(PodwireError, OSError):  # the wait itself reports these
                    errors.extend(await self._problems(wanted))
                await asyncio.sleep(0 if errors else CHECK_S)
            limit.reschedule(0)

        loop = asyncio.get_running_loop()
        timer = loop.call_later(CHECK_S, lambda: checks.append(loop.create_task(check())))
        try:
            async with asyncio.timeout(None) as limit:
                yield
        except TimeoutError:
            if limit.expired():
                raise errors[0] from None
            raise
        finally:
            timer.cancel()
            for task in checks:
                task.cancel()

    async def _problems(self, wanted: str) -> list[Exception]:
        if mistakes := [
            *filter(None, (each.find_mistake() for each in self._blocks.open.values()))
        ]:
            return mistakes
        pods = await self._machines.known_pods(self._api.client, self._namespace)
        can_appear = self._machines.has_real_images
        if not (pods := [pod for pod in pods if missing_images(pod, can_appear=can_appear)]):
            return []
        obj = await self._read()
        # The pods of an earlier revision are about to be replaced.
        template = dig(obj, "spec", "template")
        current = None if template is None else [each["image"] for each in containers_of(template)]
        missing = {
            f"the image {printable(image)} of container {workload_of(pod)}/{container}"
            for pod in pods_of(obj, pods)
            for container, image in missing_images(pod, can_appear=can_appear).items()
            if current is None or image in current
        }
        if not missing or await self._has_other_backends(obj, pods):
            return []
        names = ", ".join(sorted(missing))
        advice = "pass it as image= to serve() or run()"
        if self._blocks.open:
            blocks = ", ".join(map(str, self._blocks.open.values()))
            advice = f"correct or add a block, because none of these selects it: {blocks}"
        reason = f"{names} is neither built in nor real; {advice}"
        return [UnreachableError(f"{wanted}: {reason}; {await explain_state(self._api, obj)}")]

    async def _has_other_backends(self, obj: Object, failed: Iterable[Object]) -> bool:
        """Return whether a Service, which needs only one pod, has any that may still start."""
        if obj["kind"] != "Service":
            return False
        pods = pods_of(obj, (await self._api.client.list(PODS, self._namespace)).items)
        return bool({*map(name_of, pods)} - {*map(name_of, failed)})

    async def until_serving(
        self, obj: Object, wanted: str, timeout_s: float, *, needs_all: bool
    ) -> None:
        """Wait until the programs in an object's pods listen.

        Unless the condition ``needs_all`` pods, only the ready ones count.  The status of a
        workload can be older than a crash of its pods.
        """
        loop, missing = asyncio.get_running_loop(), "the API server has not responded"
        began_at = loop.time()
        try:
            async with asyncio.timeout(timeout_s):
                while True:
                    pods = [pod for pod in await self._pods(obj) if needs_all or is_ready(pod)]
                    if not (missing := await self._why_not_serving(pods)):
                        break
                    await asyncio.sleep(pause_after(loop.time() - began_at))
        except TimeoutError:
            raise TimeoutError(f"{wanted}: {missing}") from None

    async def _pods(self, obj: Object) -> list[Object]:
        pods = pods_of(obj, (await self._api.client.list(PODS, self._namespace)).items)
        return [pod for pod in pods if self._containers(pod) and not has_ended(pod)]

    def _containers(self, pod: Object) -> list[str]:
        """Return the containers of a pod in which a program of the test keeps running."""
        names = [each["name"] for each in containers_of(pod)]
        return [
            name
            for name in names
            if rule_of(pod, name) in self._blocks.open and keeps_running(pod, name)
        ]

    async def _why_not_serving(self, pods: Iterable[Object]) -> str:
        for pod in pods:
            for name in self._containers(pod):
                block = self._blocks.open[rule_of(pod, name)]
                program = block.programs.get((pod["metadata"]["uid"], name))
                reason = "has not started" if program is None else await program.why_not_serving()
                if reason:
                    return f"the program of {block} in pod/{name_of(pod)} {reason}"
            if not is_ready(pod):
                return f"pod/{name_of(pod)} is not ready: {describe_state(pod)}"
        return ""
