"""Keeps the newest counts of the link faults for the map; without such a fault, it is idle."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.status import machines_of
from podwire.cluster.faults.count_display import describe_count
from podwire.cluster.faults.counts import fault_counts
from podwire.emulator.net.faults import LinkFault
from podwire.emulator.net.topology import ActiveFault

if TYPE_CHECKING:
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.net.faults import Fault

# A reading queries every machine, so the pause between two grows with the cluster.
PAUSE_PER_MACHINE_S: Final = 0.05


class WatchedCounts:
    """The newest counts; at most one reading is outstanding, as a task of ``group``."""

    def __init__(self, transport: Connector, group: asyncio.TaskGroup) -> None:
        self._transport = transport
        self._group = group
        self._due_at = 0.0
        # The description of the count of each active link fault that has been read.
        self.texts: dict[Fault, str] = {}
        # Set unless a reading is outstanding.
        self.is_idle = asyncio.Event()
        self.is_idle.set()

    def request(self, status: ClusterStatus) -> None:
        """Start a reading if one is due, or if a fault is new."""
        active = (ActiveFault.from_json(each).fault for each in status["topology"]["faults"])
        links = [each for each in active if isinstance(each, LinkFault)]
        self.texts = {each: text for each, text in self.texts.items() if each in links}
        if not links or not self.is_idle.is_set():
            return
        now = asyncio.get_running_loop().time()
        if now >= self._due_at or any(each not in self.texts for each in links):
            self._due_at = now + PAUSE_PER_MACHINE_S * len(machines_of(status))
            self.is_idle.clear()
            self._group.create_task(self._read(status, links), name="map.fault_counts")

    async def _read(self, status: ClusterStatus, links: list[LinkFault]) -> None:
        counts = await fault_counts(status, self._transport, links)
        self.texts = {each: describe_count(counts[each], is_active=True) for each in links}
        self.is_idle.set()
