"""Runs a program in the pods of one ``serve`` block, including those that a workload adds later."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from podwire.emulator.base import task_order
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.testing.instances.freezer import can_hold
from podwire.testing.instances.ownership import OlderObjects
from podwire.testing.serving.crash_hooks import prepared_for_crashes
from podwire.testing.serving.environment import ENVIRONMENT
from podwire.testing.serving.exit_handlers import EXIT_HANDLERS
from podwire.testing.serving.failures import ERRORS, EXITS
from podwire.testing.serving.files import files_in_pods
from podwire.testing.serving.files.native import tracking_files
from podwire.testing.serving.in_cluster import IN_CLUSTER
from podwire.testing.serving.kr8s_clients import separate_kr8s_clients
from podwire.testing.serving.pod_log import copied_to_pods
from podwire.testing.serving.signals import LOOP_SIGNALS, SIGNALS
from podwire.testing.serving.threads import threads_in_pods

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.informer import Informer
    from podwire.testing.serving.replica import Replica
    from podwire.testing.serving.supervision import Watch


def is_running(pod: Object) -> bool:
    """Return whether a pod's container has started."""
    return bool(dig(pod, "status", "phase") == "Running")


class Replicas:
    """The replicas of one program; ``places`` lists those of a cluster by namespace, pod, node."""

    def __init__(
        self,
        program: object,
        create: Callable[[Object], Replica],
        places: dict[tuple[str, str, str], Replica],
        watch: Watch,
    ) -> None:
        self._older = OlderObjects([program])
        self._watch = watch
        self._create = create
        self._places = places
        self._by_uid: dict[str, Replica] = {}
        self._tasks: dict[asyncio.Task[None], None] = {}

    @contextlib.asynccontextmanager
    async def running(self, pods: Sequence[Object], later: Informer | None) -> AsyncGenerator[None]:
        """Start all replicas concurrently, and shut them down when the block exits."""
        loop = asyncio.get_running_loop()
        async with contextlib.AsyncExitStack() as stack:
            hooks = [threads_in_pods(), copied_to_pods(), ERRORS.installed(loop), files_in_pods()]
            hooks += [ENVIRONMENT.installed(), EXIT_HANDLERS.installed()]
            hooks += [SIGNALS.installed(), LOOP_SIGNALS.installed(loop), IN_CLUSTER.installed()]
            hooks += [prepared_for_crashes(), separate_kr8s_clients(), tracking_files(loop)]
            for each in (*hooks, *([EXITS.installed(loop)] if can_hold(loop) else [])):
                stack.enter_context(each)
            stack.callback(self._older.drop_strong_references)
            stack.push_async_callback(self._close)
            for pod in pods:
                starting = self._add(pod).start()
                self._tasks[asyncio.create_task(starting, name="served.start")] = None
            await asyncio.gather(*self._tasks)
            if later is not None:
                later.add_handler(self._on_change)
                self._tasks[asyncio.create_task(later.run(), name="served.pods")] = None
            yield

    def check_servable(self) -> None:
        """Raise the error of a replica whose server has failed just after it began to listen."""
        for replica in self._by_uid.values():
            replica.check_servable()

    def _add(self, pod: Object) -> Replica:
        replica = self._by_uid[pod["metadata"]["uid"]] = self._create(pod)
        replica.older = self._older
        self._watch.add(replica.record)
        self._places[replica.place] = replica
        return replica

    def _on_change(self, _: str, old: Object | None, new: Object | None) -> None:
        if new is not None and is_running(new) and new["metadata"]["uid"] not in self._by_uid:
            self._add(new).follow()
        elif new is None and old is not None and (uid := old["metadata"]["uid"]) in self._by_uid:
            task = asyncio.create_task(self._retire(uid), name="served.retire")
            self._tasks[task] = None
            task.add_done_callback(self._tasks.pop)

    async def _retire(self, uid: str) -> None:
        replica = self._by_uid[uid]
        await replica.until_removed()
        await self._remove(uid)
        self._watch.remove(replica.record)

    async def _remove(self, uid: str) -> None:
        replica = self._by_uid[uid]
        try:
            await replica.close()
        finally:
            if self._places.get(replica.place) is replica:
                del self._places[replica.place]
        del self._by_uid[uid]

    async def _close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await task_order.join(*self._tasks)
        async with contextlib.AsyncExitStack() as stack:
            for uid in self._by_uid:
                stack.push_async_callback(self._remove, uid)
