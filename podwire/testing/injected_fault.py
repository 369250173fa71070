"""What the blocks of ``cut`` and ``impair`` yield: the packets that their fault has matched."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Final, Protocol

from podwire.cluster.faults.counts import FaultCount, Ledger, read_in_process, read_tallies
from podwire.cluster.faults.misses import describe_miss, met_no_traffic
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.user_warnings import issue_warning
from podwire.emulator.host.control.in_process import InProcess

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.cluster.faults.counts import Reading
    from podwire.cluster.faults.misses import Period
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.net.faults import LinkFault

# Assertions depend on the counts, so a node on a busy host gets more time than for a display.
READ_TIMEOUT_S: Final = 3.0
# The modules between a test's ``async with`` and the end of its block.
_CALLERS: Final = ("podwire.", "contextlib")
_AWAITING: Final = inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR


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
        # Whether an enclosing block has an equal fault, with which this one shares its tallies.
        self._is_repeated = False
        # Whether the block has ended without any traffic of the user's; a schedule reports that.
        self._met_no_traffic = False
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

    def _add(self, reading: Reading | None) -> None:
        if reading is None:
            return
        self._ledger.add(reading)
        counts = [self._ledger.count(each) for each in self._faults]
        # A packet that waits for ARP is missing for a moment if it gets its response after all.
        self._highest = (
            max(self._highest[0], sum(each.packets or 0 for each in counts)),
            max(self._highest[1], sum(each.cluster_packets or 0 for each in counts)),
        )


class CountedFaults:
    """The active blocks of one cluster that count packets."""

    def __init__(self, machines: Machines) -> None:
        self._machines = machines
        self._active: list[InjectedFault] = []

    async def prepare(self, faults: Sequence[LinkFault]) -> InjectedFault:
        """Return the object for a block whose faults are about to be injected."""
        injected = InjectedFault(self._machines, faults)
        # Nodes keep one tally for equal faults.
        if any(fault in each._faults for each in self._active for fault in faults):
            injected._add(await _read(self._machines))
            injected._before, injected._is_repeated = injected._highest, True
        return injected

    def begin(self, injected: InjectedFault) -> None:
        """Note that a block's faults are active."""
        self._active.append(injected)

    async def save(self) -> None:
        """Read the tallies of all blocks, before a machine stops or a fault ends."""
        if self._active:
            reading = await _read(self._machines)
            for each in self._active:
                each._add(reading)

    async def end(self, injected: InjectedFault) -> None:
        """Make a block's counts final; its faults must still be active."""
        try:
            await self.save()
        finally:
            injected._is_active = False
            self._active.remove(injected)

    def warn_if_missed(self, injected: InjectedFault, period: Period) -> None:
        """Warn if the user's traffic went past the fault of a block that has ended."""
        if injected._is_repeated or injected._highest[0]:
            return
        try:
            status = self._machines.initial_status
        except UsageError:
            return  # the cluster has stopped during the block
        injected._met_no_traffic = all(
            met_no_traffic(each, injected._ledger, status, period) for each in injected._faults
        )
        misses = [
            describe_miss(each, injected._ledger, status, period) for each in injected._faults
        ]
        if misses and all(misses):
            warn_of_miss(
                f"the fault '{injected}' matched none of the test's packets, whose path was:\n"
                f"{misses[0]}"
            )

    async def watch_requests(self) -> dict[str, float]:
        """Make the nodes notice the user's next request; return the argument of ``has_sent``."""
        return _noticed(await _read(self._machines, watch=True))

    async def has_sent(self, before: Mapping[str, float]) -> bool:
        """Return whether the user's programs have sent a request since ``watch_requests``."""
        now = _noticed(await _read(self._machines))
        return any(at and at != before.get(name, at) for name, at in now.items())


def _noticed(reading: Reading | None) -> dict[str, float]:
    reports = {} if reading is None else reading.reports
    return {name: report["noticed_at"] for name, report in reports.items()}


def warn_of_miss(text: str) -> None:
    """Show the warning about a miss, at the test's ``async with`` if the test is the caller."""
    level, frame = 1, inspect.currentframe()
    while frame is not None and frame.f_globals.get("__name__", "").startswith(_CALLERS):
        is_awaited = frame.f_code.co_flags & inspect.CO_COROUTINE
        level, frame = level + 1, frame.f_back
        if is_awaited and frame is not None and not frame.f_code.co_flags & _AWAITING:
            frame = None  # the event loop has called a task of Podwire's
    text += ".\nIf that is intended, pass may_miss=True."
    issue_warning(text, stacklevel=0 if frame is None else level)


async def _read(machines: Machines, *, watch: bool = False) -> Reading | None:
    """Return the tallies, or None if the cluster has stopped."""
    with contextlib.suppress(PodwireError, OSError):
        if isinstance(machines.transport, InProcess):
            return read_in_process(machines.initial_status, machines.transport, watch=watch)
        status = await machines.status()
        return await read_tallies(status, machines.transport, READ_TIMEOUT_S, watch=watch)
    return None


def _read_blocking(machines: Machines) -> Reading | None:
    if isinstance(machines.transport, InProcess):
        return read_in_process(machines.initial_status, machines.transport)
    # The caller's thread may be running an event loop, which the nodes do not need to respond.
    with ThreadPoolExecutor(1) as executor:
        return executor.submit(asyncio.run, _read(machines)).result()
