"""Runs a program in the pods of one ``serve`` block, including those that a workload adds later."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from podwire.emulator.kube.apimachinery.objects import dig
from podwire.testing.instances.freezer import can_hold
from podwire.testing.instances.ownership import OlderObjects
from podwire.testing.serving.crash_hooks import prepared_for_crashes
from podwire.testing.serving.environment import ENVIRONMENT
from podwire.testing.serving.exit_handlers import EXIT_HANDLERS
from podwire.testing.serving.failures import ERRORS, EXITS
from podwire.testing.serving.files import files_in_pods
from podwire.testing.serving.files.native import tracking_files
from podwire.testing.serving.followed_containers import FollowedContainers
from podwire.testing.serving.in_cluster import IN_CLUSTER
from podwire.testing.serving.kr8s_clients import separate_kr8s_clients
from podwire.testing.serving.pod_log import copied_to_pods
from podwire.testing.serving.signals import LOOP_SIGNALS, SIGNALS
from podwire.testing.serving.threads import threads_in_pods

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.testing.serving.replica import Place, Replica
    from podwire.testing.serving.supervision import Watch


def is_running(pod: Object) -> bool:
    """Return whether a pod's container has started."""
    return bool(dig(pod, "status", "phase") == "Running")


class Replicas:
    """The replicas of one program; ``places`` lists those of the whole cluster."""

    def __init__(
        self,
        program: object,
        create: Callable[[Object, str], Replica],
        places: dict[Place, Replica],
        watch: Watch,
    ) -> None:
        self._older = OlderObjects([program])
        self._create = create
        self._places = places
        self.containers = FollowedContainers(self._add, self._forget, watch)

    @contextlib.asynccontextmanager
    async def running(self, pods: Sequence[Object]) -> AsyncGenerator[None]:
        """Start replicas in the first containers of ``pods``, and shut all down at the end."""
        loop = asyncio.get_running_loop()
        async with contextlib.AsyncExitStack() as stack:
            hooks = [threads_in_pods(), copied_to_pods(), ERRORS.installed(loop), files_in_pods()]
            hooks += [ENVIRONMENT.installed(), EXIT_HANDLERS.installed()]
            hooks += [SIGNALS.installed(), LOOP_SIGNALS.installed(loop), IN_CLUSTER.installed()]
            hooks += [prepared_for_crashes(), separate_kr8s_clients(), tracking_files(loop)]
            for each in (*hooks, *([EXITS.installed(loop)] if can_hold(loop) else [])):
                stack.enter_context(each)
            stack.callback(self._older.drop_strong_references)
            stack.push_async_callback(self.containers.close)
            starts = [self.containers.add(pod, "").start() for pod in pods]
            await asyncio.gather(*(self.containers.spawn(each, "served.start") for each in starts))
            yield

    def check_servable(self) -> None:
        """Raise the error of a replica whose server has failed just after it began to listen."""
        for replica in self.containers.programs.values():
            replica.check_servable()

    def _add(self, pod: Object, container: str) -> Replica:
        replica = self._create(pod, container)
        replica.older = self._older
        self._places[replica.place] = replica
        return replica

    def _forget(self, replica: Replica) -> None:
        if self._places.get(replica.place) is replica:
            del self._places[replica.place]
