"""Carries the machines' reports: each member sends its own to the first, which passes all on.

One stream for each member has the reports in both directions, and the faults from the first.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from typing import TYPE_CHECKING, Final

from podwire.cluster.multihost.core.reports import Reports, difference, merged
from podwire.cluster.multihost.sharing.peers import RETRY_S
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.sharing import SharingClient

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Iterator

    from podwire.cluster.multihost.core.reports import Process, Report
    from podwire.cluster.multihost.sharing.faults import SharedFaults
    from podwire.cluster.multihost.sharing.peers import Peers
    from podwire.emulator.host.control.sharing import Update
    from podwire.emulator.host.sockets.control import Call

# After a report, the changes within this time are sent together.
# Each report reaches every machine, so the time grows with their number.
BATCH_PER_MACHINE_S: Final = 0.02
MAX_BATCH_S: Final = 1.0


class _Outbox:
    """The unsent reports of one connection: at most one for each machine."""

    def __init__(self, reports: dict[str, Report]) -> None:
        self._reports = reports
        self.has_updates = asyncio.Event()
        self.has_updates.set()

    def add(self, machine: str, report: Report) -> None:
        self._reports[machine] = merged(self._reports.get(machine), report)
        self.has_updates.set()

    async def take(self) -> dict[str, Report]:
        await self.has_updates.wait()
        self.has_updates.clear()
        reports, self._reports = self._reports, {}
        return reports


class Exchange:
    """Keeps ``reports`` current on one machine."""

    def __init__(
        self,
        peers: Peers,
        faults: SharedFaults,
        observe: Callable[[], dict[str, Process | None]],
        on_reports: Callable[[str, dict[str, Process | None], Report | None], None],
    ) -> None:
        """``observe`` returns this machine's processes.

        ``on_reports`` gets another machine's name, its changed processes, and its earlier report.
        """
        self._peers = peers
        self._faults = faults
        self._observe = observe
        self._on_reports = on_reports
        self.reports = Reports()
        self._own: Report = {
            "boot": os.urandom(8).hex(),
            "serial": 0,
            "is_whole": True,
            "processes": {},
        }
        # The machine that receives each outbox.
        self._outboxes: dict[_Outbox, str] = {}
        self._changed = asyncio.Event()
        self._members = frozenset(peers.roster.by_name)
        # Set once the first machine's faults have arrived.
        self.synced = asyncio.Event()
        if peers.is_first:
            self.synced.set()
        # Set by the first update of each new connection to the first machine.
        self._has_returned = asyncio.Event()
        faults.on_stored = self._wake

    def changed(self) -> None:
        """Note that this machine's processes may have changed."""
        self._changed.set()

    def _wake(self) -> None:
        for outbox in self._outboxes:
            outbox.has_updates.set()

    def own_report(self) -> Report:
        """Return this machine's whole report, and queue its changes."""
        processes = self._observe()
        if changes := difference(self._own["processes"], processes):
            self._own = {**self._own, "serial": self._own["serial"] + 1, "processes": processes}
            self._queue(self._peers.own, {**self._own, "is_whole": False, "processes": changes})
        return self._own

    def _queue(self, machine: str, report: Report) -> None:
        for outbox, receiver in self._outboxes.items():
            if receiver != machine:
                outbox.add(machine, report)

    def receive(self, machine: str, report: Report) -> None:
        """Take another machine's report."""
        before = self.reports.by_machine.get(machine)
        changes = self.reports.apply(machine, report)
        if (now := self.reports.by_machine.get(machine)) is None or now is before:
            return
        if self._peers.is_first:
            is_same_run = before is not None and before["boot"] == now["boot"]
            self._queue(
                machine, {**now, "is_whole": False, "processes": changes} if is_same_run else now
            )
        self._on_reports(machine, changes, before)

    @contextlib.contextmanager
    def _outbox(self, receiver: str) -> Iterator[_Outbox]:
        known = self.reports.by_machine if self._peers.is_first else {}
        reports = {name: each for name, each in known.items() if name != receiver}
        outbox = _Outbox({**reports, self._peers.own: self.own_report()})
        self._outboxes[outbox] = receiver
        try:
            yield outbox
        finally:
            del self._outboxes[outbox]

    async def serve(self, call: Call) -> AsyncGenerator[Update]:
        """On the first machine: take a member's reports, and send it the others' and the faults."""
        machine = call.param("machine", str)

        async def read() -> None:
            while True:
                self.receive(machine, await call.feed.get())

        reading = asyncio.create_task(read(), name=f"sharing.{machine}")
        sent = None
        try:
            with self._outbox(machine) as outbox:
                while True:
                    reports, stored = await outbox.take(), self._faults.stored
                    yield {"reports": reports, "faults": None if stored is sent else stored}
                    sent = stored
                    await self._pause()
        finally:
            reading.cancel()

    async def run(self) -> None:
        """Report this machine's changes, and follow the first machine, until cancelled."""
        async with asyncio.TaskGroup() as group:
            if not self._peers.is_first:
                group.create_task(self._follow_first(), name="sharing.follow")
                group.create_task(self._catch_up(), name="sharing.catch-up")
            while await self._changed.wait():
                self._changed.clear()
                self.own_report()
                members = frozenset(self._peers.roster.by_name)
                # A report can arrive before the roster that lists its machine.
                self.reports.forget(self._members - members)
                self._members = members
                await self._pause()

    async def _pause(self) -> None:
        await asyncio.sleep(min(BATCH_PER_MACHINE_S * len(self._members), MAX_BATCH_S))

    async def _catch_up(self) -> None:
        while await self._has_returned.wait():
            self._has_returned.clear()
            await self._faults.catch_up()
            await self._peers.release()

    async def _follow_first(self) -> None:
        while True:
            with contextlib.suppress(PodwireError, OSError):
                async with SharingClient(self._peers.address(self._peers.first)) as first:
                    await self._share(first)
            await asyncio.sleep(RETRY_S)

    async def _share(self, first: SharingClient) -> None:
        own = self._peers.own

        async def feed() -> AsyncGenerator[Report]:
            while True:
                if report := (await outbox.take()).get(own):
                    yield report

        is_new = True
        with self._outbox(self._peers.first) as outbox:
            async with contextlib.aclosing(first.share(own, feed())) as updates:
                async for update in updates:
                    if update["faults"] is not None:
                        self._faults.adopt(update["faults"], force=is_new)
                    for machine, report in update["reports"].items():
                        self.receive(machine, report)
                    if is_new:
                        is_new = False
                        self.synced.set()
                        self._has_returned.set()
