"""Applies the faults of whole machines to simulated hosts; see ``ProcessControl``.

A host that hangs or is slow keeps running, but the fabric drops or delays all its traffic, which
looks the same to its peers.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.faults import CRASH, SLOW

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence

    from podwire.emulator.cluster.virtual.hosts import Component
    from podwire.emulator.net.faults import ProcessFault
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
        self.on_change: Callable[[], None] = lambda: None

    async def fail(self, fault: ProcessFault) -> None:
        """See ``ProcessControl``."""
        if self._is_removed(fault.machine):
            raise UsageError(f"{fault.machine} was removed from the cluster")
        if fault.machine in self.active:
            raise UsageError(self.active[fault.machine].with_remedy())
        self.active[fault.machine] = fault
        self._changed()
        if not fault.keeps_state:
            component = self._components[fault.machine]
            await (component.kill() if fault.kind == CRASH else component.crash())

    async def heal(self, names: Sequence[str]) -> None:
        """See ``ProcessControl``."""
        names = [name for name in names if not self._is_removed(name)]
        ended = [self.active.pop(name) for name in names if name in self.active]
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
        self.active.pop(name, None)
        self._changed()

    def _is_removed(self, name: str) -> bool:
        return name not in self._components or self._components[name].is_leaving

    def hinders(self, names: Sequence[str]) -> bool:
        """Return whether a fault keeps these machines from becoming ready."""
        faults = (self.active.get(name) for name in ("etcd", "controlplane", *names))
        return any(fault is not None and fault.kind != SLOW for fault in faults)

    def _changed(self) -> None:
        running = (fault for fault in self.active.values() if fault.keeps_state)
        self._fabric.set_faults(tuple(fault.as_link_fault() for fault in running))
        self.on_change()
