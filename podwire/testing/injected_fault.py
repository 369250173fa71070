"""What the blocks of ``cut`` and ``impair`` yield: the packets that their fault has matched."""

from __future__ import annotations

import asyncio
import contextlib
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Final, Protocol

from podwire.cluster.faults.counts import FaultCount, Ledger, Reading, read_in_process, read_tallies
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.in_process import InProcess
from podwire.emulator.net.faults import to_json

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.cluster.faults.misses import Effects
    from podwire.emulator.host.control.fault_tallies import Watches
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.net.faults import LinkFault

# Assertions depend on the counts, so a node on a busy host gets more time than for a display.
READ_TIMEOUT_S: Final = 3.0


class Machines(Protocol):
    """What counting needs of a cluster's backend."""

    transport: Connector

    @property
    def initial_status(self) -> ClusterStatus:
        """The status when the nodes last changed."""

    async def status(self) -> ClusterStatus:
        """Return the current status document."""


class InjectedFault:
    """The fault of a ``cut`` or ``impair`` block, with the number of packets that it has matched.

        async with cluster.cut("shop", "bank") as fault:
            ...
        assert fault.packets > 0

    The counts are current during the block, and final after it.  ``str()`` describes the fault.
    """

    def __init__(self, machines: Machines, faults: Sequence[LinkFault]) -> None:
        self._machines = machines
        self._faults = tuple(faults)
        self._ledger = Ledger()
        self._is_active = True
        # The user's packets and the cluster's: before the block, and the highest sums so far.
        self._before = self._highest = (0, 0)

    @property
    def packets(self) -> int:
        """The packets of your pods and commands that the fault has matched, dropped or not."""
        return self._counts()[0]

    @property
    def cluster_packets(self) -> int:
        """The cluster's own packets that it has matched, such as heartbeats, probes and ARP."""
        return self._counts()[1]

    def __str__(self) -> str:
        return "; ".join(map(str, self._faults))

    def __repr__(self) -> str:
        return f"<InjectedFault: {self}>"

    def _counts(self) -> tuple[int, int]:
        if self._is_active:
            self._add(_read_blocking(self._machines))
        return self._highest[0] - self._before[0], self._highest[1] - self._before[1]

    def _final_count(self) -> FaultCount:
        """Return the count of a block that has ended, for reports."""
        latest = self._ledger.latest
        if not (latest.reports or latest.silent):
            return FaultCount(None, None)
        # A simulated machine is silent only while it is down, and its tally was saved before.
        is_complete = isinstance(self._machines.transport, InProcess)
        return FaultCount(*self._counts(), () if is_complete else latest.silent)

    def _add(self, reading: Reading) -> None:
        self._ledger.add(reading)
        counts = [self._ledger.count(each) for each in self._faults]
        # A packet that waits for ARP is missing for a moment if it gets its response after all.
        self._highest = (
            max(self._highest[0], sum(each.packets or 0 for each in counts)),
            max(self._highest[1], sum(each.cluster_packets or 0 for each in counts)),
        )


class CountedFaults:
    """The active faults of one cluster, and the tallies of those that count packets."""

    def __init__(self, machines: Machines) -> None:
        self._machines = machines
        self._active: list[InjectedFault] = []
        # The records of the active faults of all kinds.
        self.records: list[Effects] = []

    async def prepare(self, faults: Sequence[LinkFault]) -> InjectedFault:
        """Return the object for a block whose faults are about to be injected."""
        injected = InjectedFault(self._machines, faults)
        # Nodes keep one tally for equal faults.
        if any(fault in each._faults for each in self._active for fault in faults):
            injected._add(await _read(self._machines))
            injected._before = injected._highest
        return injected

    def begin(self, injected: InjectedFault) -> None:
        """Note that a block's faults are active."""
        self._active.append(injected)

    async def save(self, unwatch: Watches = ()) -> None:
        """Read the tallies of all blocks, before a machine stops or a fault ends."""
        if self._active:
            reading = await _read(self._machines, unwatch=unwatch)
            for each in self._active:
                each._add(reading)

    async def end(self, injected: InjectedFault) -> None:
        """Make a block's counts final; its faults must still be active."""
        try:
            await self.save([*map(to_json, injected._faults)])
        finally:
            injected._is_active = False
            self._active.remove(injected)

    async def watch(self, scope: LinkFault) -> InjectedFault:
        """Make the nodes record the traffic during a fault of another kind, until ``end``."""
        injected = InjectedFault(self._machines, [scope])
        injected._add(await _read(self._machines, watch=[to_json(scope)]))
        self.begin(injected)
        return injected

    def note_command(self, place: str) -> None:
        """Note that the test starts a command on a machine, or in the pod with this key."""
        for each in self.records:
            each.commands.add(place)


async def _read(machines: Machines, watch: Watches = (), unwatch: Watches = ()) -> Reading:
    """Return the tallies; the reading is incomplete if the cluster has stopped."""
    with contextlib.suppress(PodwireError, OSError):
        if isinstance(machines.transport, InProcess):
            return read_in_process(machines.initial_status, machines.transport, watch, unwatch)
        status = await machines.status()
        return await read_tallies(status, machines.transport, READ_TIMEOUT_S, watch, unwatch)
    return Reading({}, is_complete=False)


def _read_blocking(machines: Machines) -> Reading:
    if isinstance(machines.transport, InProcess):
        return read_in_process(machines.initial_status, machines.transport)
    # The caller's thread may be running an event loop, which the nodes do not need to respond.
    with ThreadPoolExecutor(1) as executor:
        return executor.submit(asyncio.run, _read(machines)).result()
