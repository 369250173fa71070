"""Applies the faults of whole machines to simulated hosts; see ``ProcessControl``.

A host that hangs or is slow keeps running, but the fabric pauses its traffic, which looks the same
to its peers.  A slow host has the same pauses as a slow process.  What a hanging host sends is
dropped, because a stopped process would not have sent it.
"""

from __future__ import annotations

import asyncio
import dataclasses
from typing import TYPE_CHECKING, Final

from podwire.cluster.supervisor.slowness import run_s
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.faults import CRASH, HANG, SLOW

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence

    from podwire.cluster.virtual.hosts import Component
    from podwire.emulator.net.faults import LinkFault, ProcessFault
    from podwire.emulator.net.sim.fabric import Fabric

# How often to check for new faults while a machine restarts.
POLL_S: Final = 0.5


class HostFaults:
    """The failed hosts of one cluster."""

    def __init__(
        self,
        fabric: Fabric,
        components: Mapping[str, Component],
        until_ready: Callable[[Collection[Component]], Awaitable[None]],
    ) -> None:
        self._fabric = fabric
        self._components = components
        self._until_ready = until_ready
        self.active: dict[str, ProcessFault] = {}
        # For each slow machine: the timer that ends its pause, or begins the next one.
        self._timers: dict[str, asyncio.TimerHandle] = {}
        self.on_change: Callable[[], None] = lambda: None

    async def fail(self, fault: ProcessFault) -> None:
        """See ``ProcessControl``."""
        if self._is_removed(fault.machine):
            raise UsageError(f"{fault.machine} was removed from the cluster")
        if fault.machine in self.active:
            raise UsageError(self.active[fault.machine].with_remedy())
        self.active[fault.machine] = fault
        self._changed()
        component = self._components[fault.machine]
        if not fault.keeps_state:
            # ``Component.crash`` is a power failure, whereas the fault "crash" kills the programs.
            await (component.kill() if fault.kind == CRASH else component.crash())
        elif fault.kind == HANG:
            self._fabric.pause(component.host)
            component.set_hanging(True)
        else:
            self._pause(component, fault.delay_s)

    def _pause(self, slow: Component, pause_s: float) -> None:
        self._fabric.pause(slow.host)
        self._timers[slow.name] = self._fabric.loop.call_later(
            pause_s, self._run, slow, pause_s, context=slow.host.context.copy()
        )

    def _run(self, slow: Component, pause_s: float) -> None:
        self._fabric.unpause(slow.host)
        self._timers[slow.name] = self._fabric.loop.call_later(
            run_s(pause_s), self._pause, slow, pause_s
        )

    def _end(self, name: str) -> ProcessFault:
        """Remove a machine's fault, and end its pauses."""
        fault = self.active.pop(name)
        if timer := self._timers.pop(name, None):
            timer.cancel()
        if component := self._components.get(name):
            self._fabric.unpause(component.host)
            if fault.kind == HANG:
                component.set_hanging(False)
        return fault

    async def heal(self, names: Sequence[str]) -> None:
        """See ``ProcessControl``."""
        names = [name for name in names if not self._is_removed(name)]
        ended = [self._end(name) for name in names if name in self.active]
        stopped = [self._components[each.machine] for each in ended if not each.keeps_state]
        for component in stopped:
            component.start()
        self._changed()
        # With processes, the host's kernel notifies the peers at this moment, too.
        for each in ended:
            self._fabric.resume(self._components[each.machine].host)
        if self.hinders(names):
            return None
        ready = asyncio.ensure_future(self._until_ready(stopped))
        try:
            while not self.hinders(names):
                if (await asyncio.wait([ready], timeout=POLL_S))[0]:
                    return ready.result()
        finally:
            ready.cancel()

    def forget(self, name: str) -> None:
        """End the fault of a machine that was removed."""
        if name in self.active:
            self._end(name)
        self._changed()

    def close(self) -> None:
        """Remove all faults from the fabric, after the hosts have stopped."""
        for timer in self._timers.values():
            timer.cancel()
        self._fabric.set_faults(())

    def _is_removed(self, name: str) -> bool:
        return name not in self._components or self._components[name].is_leaving

    def hinders(self, names: Sequence[str]) -> bool:
        """Return whether a fault keeps these machines from becoming ready."""
        return any(map(self.is_stopped, ("etcd", "controlplane", *names)))

    def is_stopped(self, name: str) -> bool:
        """Return whether a fault has stopped a machine."""
        return name in self.active and self.active[name].kind != SLOW

    def _changed(self) -> None:
        self._fabric.set_faults(tuple(self._link_faults()))
        self.on_change()

    def _link_faults(self) -> Iterator[LinkFault]:
        for fault in self.active.values():
            if fault.kind == HANG:
                yield dataclasses.replace(fault.as_link_fault(), one_way=True)
