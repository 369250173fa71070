"""Gathers the effects of a test's fault, and fails the test if there are none."""

from __future__ import annotations

import contextlib
import itertools
import os
from typing import TYPE_CHECKING, Final, Self

from podwire.cluster.faults.disruptions import has_ended
from podwire.cluster.faults.misses import (
    MissedFaultError,
    describe_miss,
    is_of_control_plane,
    watch_for,
)
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.net.faults import CRASH, machines
from podwire.testing.held_work import has_held_work
from podwire.testing.journal import cluster_time
from podwire.testing.unawaited import expecting_retrieval

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.cluster.faults.injector import Injector
    from podwire.cluster.faults.misses import Effects
    from podwire.testing.cluster_objects import ClusterObjects
    from podwire.testing.injected_fault import InjectedFault

_WATCH_NUMBERS: Final = itertools.count()


class EffectCheck:
    """The block around a fault; it raises ``MissedFaultError`` after the fault has been healed."""

    def __init__(
        self,
        cluster: ClusterObjects,
        injector: Callable[[], Awaitable[Injector]],
        effects: Effects,
        *,
        may_miss: bool,
    ) -> None:
        self.effects = effects
        self._cluster = cluster
        self._injector = injector
        self._counted = cluster._machines.counted_faults
        self._status = cluster._machines.initial_status
        self._is_open = not (may_miss or is_of_control_plane(effects, self._status))
        self._watch: InjectedFault | None = None
        self._miss = ""

    async def __aenter__(self) -> Self:
        effects = self.effects
        effects.began_at, effects.has_programs = cluster_time(), self._has_programs()
        scope = watch_for(effects, f"watch-{os.getpid()}-{next(_WATCH_NUMBERS)}")
        if self._is_open and not effects.count and scope is not None:
            self._watch = await self._counted.watch(scope)
            effects.scope, effects.ledger = scope, self._watch._ledger
        for other in self._counted.records:
            other.others.add(effects.kind)
            effects.others.add(other.kind)
        self._counted.records.append(effects)
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        __tracebackhide__ = True
        try:
            if kind is None:
                await self.conclude()
        finally:
            self._counted.records.remove(self.effects)
            await self._end_watch()
        if self._miss and kind is None:
            with expecting_retrieval(self._cluster._journal):
                raise MissedFaultError(self._miss)

    def note_held_work(self) -> None:
        """Count the served code that is frozen with work to do; call it before the fault ends."""
        if self._is_open and self.effects.kind == "hang":
            self.effects.count += sum(map(has_held_work, self._cluster._served.values()))

    async def conclude(self) -> None:
        """Reach the verdict, once; a fault that names pods must still be active."""
        effects, is_open, self._is_open = self.effects, self._is_open, False
        # The faults of ``chaos()`` can make those of the test miss.
        if not is_open or self._cluster._chaos.injected:
            return
        await self._end_watch()
        effects.duration_s = cluster_time() - effects.began_at
        effects.has_programs |= self._has_programs()
        effects.served = {f"{namespace}/{pod}" for namespace, pod, *_ in self._cluster._served}
        # Most faults have a plain effect, and need no further requests.  Without a response to
        # these, as from a cluster that has stopped, nothing is known.
        if describe_miss(effects, self._status):
            with contextlib.suppress(PodwireError, OSError):
                await self._investigate()
                self._miss = describe_miss(effects, self._status)

    async def _investigate(self) -> None:
        """Add the fault's pods, the endpoints or connections, and the obstacles to an incident."""
        effects, process = self.effects, self.effects.process
        injector = await self._injector()
        effects.remarks += [
            f"The {each}." for each in await injector.incident_warnings(effects.faults)
        ]
        targets = machines(*injector.places) if effects.scope is None else effects.scope.targets
        named = None if process is None else process.pods
        effects.pods = await injector.pods_of(targets if named is None else [named])
        if effects.scope is not None:
            effects.endpoints = await injector.endpoints()
        elif effects.kind == "reset":
            effects.connections = await injector.connections()
        if effects.kind == CRASH and named is not None:
            effects.count += sum(not has_ended(each) for each in effects.pods)

    async def _end_watch(self) -> None:
        watch, self._watch = self._watch, None
        if watch is not None:
            await self._counted.end(watch)

    def _has_programs(self) -> bool:
        cluster = self._cluster
        programs = cluster._served or cluster._host_programs or cluster._image_blocks.open
        return bool(programs or cluster._chaos.client_pods)
