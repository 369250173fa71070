"""Injects and heals a run's faults, and leaves those of the user and of other runs alone.

A stored fault has the run as its ``owner``.  A machine has at most one fault, and only its process
or supervisor knows it; ``machine_mark`` shows that it came from a run.
"""

from __future__ import annotations

import time
from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.cluster.client.faults import injector_of, injector_parts, machine_mark
from podwire.cluster.client.status import fetch_status
from podwire.cluster.faults.injector import Injector, is_of_machine
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.faults import ProcessFault
from podwire.testing.attached.entries import FailedMachine, StoredFaults, is_needed
from podwire.testing.attached.ledger import Ledger
from podwire.testing.backends.cluster_client import listing_as_cluster

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from podwire.agents.node_base.fault_store import Faults
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.net.faults import Fault


class RecordingInjector(Injector):
    """An injector that heals only the faults of its run."""

    def __init__(self, status: ClusterStatus, ledger: Ledger) -> None:
        store, processes, list_objects = injector_parts(status)
        super().__init__(status, store, processes, listing_as_cluster(list_objects))
        self._ledger = ledger

    def as_stored(self, faults: Iterable[Fault]) -> list[Fault]:
        """See ``Injector``."""
        return [replace(fault, owner=self._ledger.run) for fault in faults]

    async def add(self, faults: Sequence[Fault], *, replace: bool = False) -> Faults:
        """See ``Injector``."""
        if not all(map(is_of_machine, faults)):
            self._ledger.write(StoredFaults(time.time(), self._ledger.run), "faults")
        return await super().add(self.as_stored(faults), replace=replace)

    async def _fail_machine(self, fault: ProcessFault) -> None:
        key, active = _key(fault), self._failed.get(fault.machine)
        is_same = active is not None and self.as_stored([active]) == [fault]
        if active is not None and (key in self._ledger.entries or not is_same):
            raise UsageError(active.with_remedy())
        entry = FailedMachine(time.time(), fault.machine, fault.kind, fault.delay_s)
        self._ledger.write(entry, key)
        if active is not None:
            return  # the run shares the fault
        machine_mark(self._status, fault.machine).touch()
        try:
            await super()._fail_machine(fault)
        except UsageError:
            # Somebody else may have injected the same fault a moment earlier.
            if not _is_active(await fetch_status(self._status["name"]), entry):
                self._ledger.erase(key)
                raise

    async def heal(self, faults: Iterable[Fault]) -> None:
        """See ``Injector``."""
        owned = self.as_stored(faults)
        await super().heal(fault for fault in owned if not is_of_machine(fault))
        keys = [_key(fault) for fault in owned if is_of_machine(fault)]
        if not keys:
            return
        live, _ = Ledger.read_all(self._ledger.path.parent)
        others = [e for each in live if each.run != self._ledger.run for e in each.entries.values()]
        ending = {}
        for key in keys:
            entry = self._ledger.entries.get(key)
            if isinstance(entry, FailedMachine) and not is_needed(entry, others):
                ending[key] = entry
            else:
                self._ledger.erase(key)
        await heal_left(self._status, ending.values())
        for key in ending:
            self._ledger.erase(key)


def _key(fault: ProcessFault) -> str:
    return f"machine-{fault.machine}"


def _fault_of(entry: FailedMachine) -> ProcessFault:
    return ProcessFault(entry.kind, entry.machine, delay_s=entry.delay_s)


def _is_active(status: ClusterStatus, entry: FailedMachine) -> bool:
    return _fault_of(entry) in injector_of(status).faults()


def faults_left_by(status: ClusterStatus, entry: StoredFaults | FailedMachine) -> list[Fault]:
    """Return the faults of an entry, except those that have ended or are now the user's."""
    if isinstance(entry, StoredFaults):
        return [fault for fault in injector_of(status).faults() if fault.owner == entry.owner]
    is_left = _is_active(status, entry) and machine_mark(status, entry.machine).exists()
    return [_fault_of(entry)] if is_left else []


async def heal_left(status: ClusterStatus, entries: Iterable[StoredFaults | FailedMachine]) -> None:
    """Heal the remaining faults of entries together."""
    faults = {fault for entry in entries for fault in faults_left_by(status, entry)}
    await injector_of(status).heal(faults)
