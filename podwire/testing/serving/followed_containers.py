"""Keeps one program in each container of a ``serve`` or ``run`` block, as pods come and go."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Protocol

from podwire.emulator.base import task_order

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Iterable

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.informer import Informer
    from podwire.testing.serving.supervision import ProgramRecord, Watch


class ContainerProgram(Protocol):
    """A test's program in one container, across its restarts."""

    @property
    def record(self) -> ProgramRecord:
        """What has happened to it."""

    def follow(self) -> None:
        """Run the program whenever the container runs."""

    @property
    def unservable(self) -> Exception | None:
        """Why the program can never run, if that is known."""

    async def why_not_serving(self) -> str:
        """Return what a client would have to wait for, or ""."""

    async def until_removed(self) -> None:
        """Wait until the program of a deleted pod has stopped."""

    async def close(self) -> None:
        """Stop the program for good."""


class FollowedContainers[T: ContainerProgram]:
    """The programs of one block; ``forget`` receives each after it has been closed."""

    def __init__(
        self, create: Callable[[Object, str], T], forget: Callable[[T], None], watch: Watch
    ) -> None:
        # By the UID of the pod and the name of the container.
        self.programs: dict[tuple[str, str], T] = {}
        self._create, self._forget = create, forget
        self._watch = watch
        self._tasks: dict[asyncio.Task[None], None] = {}

    def add(self, pod: Object, container: str) -> T:
        """Create the program of a container, without starting it."""
        program = self.programs[pod["metadata"]["uid"], container] = self._create(pod, container)
        self._watch.add(program.record)
        return program

    def spawn(self, work: Coroutine[None, None, None], name: str) -> asyncio.Task[None]:
        """Start a task that ``close`` cancels."""
        task = asyncio.create_task(work, name=name)
        self._tasks[task] = None
        return task

    def follow(self, pods: Informer, select: Callable[[Object], Iterable[str]]) -> None:
        """From now on, start a program in each container that ``select`` names for a pod."""

        def on_change(_: str, old: Object | None, new: Object | None) -> None:
            if new is not None:
                for container in select(new):
                    if (new["metadata"]["uid"], container) not in self.programs:
                        self.add(new, container).follow()
            elif old is not None:
                for key in [each for each in self.programs if each[0] == old["metadata"]["uid"]]:
                    self.spawn(self._retire(key), "served.retire").add_done_callback(
                        self._tasks.pop
                    )

        pods.add_handler(on_change)
        self.spawn(pods.run(), "served.pods")

    async def _retire(self, key: tuple[str, str]) -> None:
        program = self.programs[key]
        await program.until_removed()
        await self._remove(key)
        self._watch.remove(program.record)

    async def _remove(self, key: tuple[str, str]) -> None:
        program = self.programs[key]
        try:
            await program.close()
        finally:
            self._forget(program)
        del self.programs[key]

    async def close(self) -> None:
        """Stop all programs."""
        for task in self._tasks:
            task.cancel()
        await task_order.join(*self._tasks)
        async with contextlib.AsyncExitStack() as stack:
            for key in self.programs:
                stack.push_async_callback(self._remove, key)
