"""Heals the faults of the runs that have ended, and has the cleanup undo their writes."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from podwire.agents.kubelet.core.volumes import directory_of
from podwire.cluster.client.status import check_api_server, fetch_status, machines_of
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.kube.changes.ownership import CLAIM, with_derived
from podwire.emulator.kube.changes.run_client import forget_record, read_records
from podwire.emulator.kube.changes.runs import Record, process_of
from podwire.emulator.kube.client.listing import list_everything
from podwire.emulator.kube.client.meta import annotations_of, uid_of
from podwire.emulator.kube.client.placement import SELECTED_NODE
from podwire.emulator.kube.client.resource import PERSISTENTVOLUMES
from podwire.emulator.kube.client.rest import RestClient
from podwire.testing.attached.changes import Decisions
from podwire.testing.attached.entries import (
    FailedMachine,
    KernelSetting,
    StoredFaults,
    describe,
    is_fault,
    is_needed,
)
from podwire.testing.attached.faults import faults_left_by, heal_left
from podwire.testing.attached.ledger import Ledger
from podwire.testing.cleanup import Cleanup, Stored
from podwire.testing.commands import run_on_node

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.testing.attached.entries import Entry
    from podwire.testing.cleanup import Changes

# For one step.  A restarted machine has 60 s to become ready.
TIMEOUT_S: Final = 70.0


@dataclass
class Outcome:
    """What a cleanup has to tell the user."""

    # What killed runs had left, and is now gone.
    removed: list[str] = field(default_factory=list)
    # The objects that have become the user's, and why.
    kept: list[str] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)


class EndedRuns:
    """The runs on this machine that have ended, including the caller's if it is ``detaching``.

    That ledger is still locked, so that nobody else takes it for that of a killed run.
    """

    def __init__(self, directory: Path, detaching: Ledger | None = None) -> None:
        live, self.ledgers = Ledger.read_all(directory)
        self._killed = {each.run for each in self.ledgers if not each.has_detached}
        self._live = [each for each in live if detaching is None or each.run != detaching.run]
        # A process's clients outlast their runs, so only it can tell when it is done with them.
        self._processes = {process_of(each.run) for each in self.ledgers}
        self._processes -= {process_of(each.run) for each in self._live}
        if detaching is not None:
            self.ledgers.append(detaching)
            self._processes.add(process_of(detaching.run))
        self._outcome = Outcome()

    def faults(self) -> list[tuple[Ledger, str, Entry]]:
        """Return the faults that no live run relies on, with their keys, the newest first."""
        in_use = [entry for each in self._live for entry in each.entries.values()]
        found = [
            (each, key, entry)
            for each in self.ledgers
            for key, entry in each.entries.items()
            if not isinstance(entry, Record) and not is_needed(entry, in_use)
        ]
        return sorted(found, key=lambda item: -item[2].at)

    async def records(self, client: RestClient) -> tuple[list[Record], list[Record]]:
        """Return the runs' records that can be undone, and those that a live run relies on."""
        live = {each.run for each in self._live}
        ended = [e for each in self.ledgers for e in each.entries.values() if isinstance(e, Record)]
        in_use: list[Record] = []
        for each in await read_records(client):
            has_ended = process_of(each.run) in self._processes and each.run not in live
            (ended if has_ended else in_use).append(each)
        free: list[Record] = []
        waiting: list[Record] = []
        for each in ended:
            (waiting if is_needed(each, in_use) else free).append(each)
        return free, waiting

    async def clean_up(
        self, cluster: str, config: KubeConfig, *, only_faults: bool = False
    ) -> Outcome:
        """Undo what no live run relies on; needs ``exclusive_turn``."""
        if not self.ledgers:
            return self._outcome
        # A machine that is cut off does not become ready, and a failed one runs no command.
        for kind in (StoredFaults, FailedMachine, KernelSetting):
            if faults := [item for item in self.faults() if isinstance(item[2], kind)]:
                await self._heal(await fetch_status(cluster), faults)
        try:
            status = await fetch_status(cluster)
            check_api_server(status, writes=True)
            async with (
                asyncio.timeout(TIMEOUT_S),
                RestClient(config, user_agent="podwire-test") as client,
            ):
                await self._undo_writes(client, status, only_faults=only_faults)
        except (PodwireError, OSError) as error:
            self._report_failure("the objects and edits of attached tests", error)
        return self._outcome

    def _report_failure(self, what: str, error: Exception) -> None:
        reason = str(error) or f"not finished within {TIMEOUT_S:.0f} s"
        self._outcome.problems.append(
            f"could not remove {what}: {reason}; the next attached run will try again"
        )

    async def _heal(
        self, status: ClusterStatus, faults: Sequence[tuple[Ledger, str, Entry]]
    ) -> None:
        # Machines need each other to become ready, so the first entry heals them all.
        together = [
            entry for *_, entry in faults if isinstance(entry, StoredFaults | FailedMachine)
        ]
        left = [entry for entry in together if faults_left_by(status, entry)]
        for ledger, key, entry in faults:
            try:
                async with asyncio.timeout(TIMEOUT_S):
                    if isinstance(entry, KernelSetting):
                        was_left = await _restore_setting(status, entry)
                    else:
                        await heal_left(status, together)
                        was_left, together = entry in left, []
            except (PodwireError, OSError) as error:
                self._report_failure(describe(entry), error)
                continue
            ledger.erase(key)
            if was_left and ledger.run in self._killed:
                self._outcome.removed.append(describe(entry))

    async def _undo_writes(
        self, client: RestClient, status: ClusterStatus, *, only_faults: bool
    ) -> None:
        decisions, cleanup = Decisions(), Cleanup(client, is_exclusive=False)
        killed = {*map(process_of, self._killed)}
        records: list[Record] = []
        unfinished: list[Record] = []
        # The UIDs of the objects that had something to undo, and the names of all.
        undone: set[str] = set()
        names: dict[str, str] = {}

        async def compare() -> Changes:
            # Another run may begin to rely on an object at any time.
            free, unfinished[:] = await self.records(client)
            records[:] = [each for each in free if is_fault(each) or not only_faults]
            unfinished.extend(each for each in free if only_faults and not is_fault(each))
            now = await read_objects(client, records)
            late = {each.uid for each in records if process_of(each.run) in killed}
            abandoned = late & {each.uid for each in records if each.is_created}
            for uid in with_derived(abandoned, [each.obj for each in now.values()]) - undone:
                if uid in now and await _may_have_files(client, status, now[uid].obj):
                    decisions.kept[uid] = "its volume may have your files"
            decisions.own -= {each.uid for each in unfinished}
            found = decisions.compare(records, late, now)
            undone.update(found.added, found.modified)
            names.update((uid, str(now[uid])) for uid in decisions.kept if uid in now)
            return found

        await cleanup.run(compare)
        self._outcome.problems += cleanup.rejections
        self._outcome.kept += (f"{names[uid]}: {why}" for uid, why in decisions.kept.items())
        for each in records:
            if each.uid in undone - names.keys() and process_of(each.run) in killed:
                self._outcome.removed.append(describe(each))
        await asyncio.gather(*(forget_record(client, each) for each in records))
        self._close_ledgers(records, {process_of(each.run) for each in unfinished})

    def _close_ledgers(self, undone: Sequence[Record], waiting: set[str]) -> None:
        """Remove the ledgers, except those by which a later cleanup finds ``waiting`` processes."""
        for ledger in self.ledgers:
            for key in [key for key, entry in ledger.entries.items() if entry in undone]:
                ledger.erase(key)
            is_done = process_of(ledger.run) in self._processes - waiting
            if is_done and not ledger.entries:
                ledger.remove(with_clients=ledger.run in self._killed)
            elif ledger.run not in self._killed:
                ledger.note_detached()


async def read_objects(client: RestClient, records: Sequence[Record]) -> dict[str, Stored]:
    """Return the cluster's objects by UID, the edited ones in the version that a run has used."""
    listed = await list_everything(client) if records else ()
    now = {uid_of(obj): Stored(resource, obj) for resource, obj in listed}
    for each in records:
        if not each.is_created and (stored := now.get(each.uid)):
            parts = each.collection.split("/")
            resource = stored.resource._replace(version=parts[2 if parts[1] == "api" else 3])
            if resource.group in parts and resource != stored.resource:
                now[each.uid] = Stored(resource, await client.get(resource, *stored.address[1:]))
    return now


async def _may_have_files(client: RestClient, status: ClusterStatus, obj: Object) -> bool:
    """Return whether an object is a claim whose volume is not known to be empty."""
    if obj["kind"] != CLAIM or not (name := obj["spec"].get("volumeName")):
        return False
    for machine in status["nodes"]:
        is_working = machine["ready"] and not machine.get("fault")
        if is_working and machine["name"] == annotations_of(obj).get(SELECTED_NODE):
            with contextlib.suppress(PodwireError, OSError):
                path = directory_of(await client.get(PERSISTENTVOLUMES, "", name))
                async with NodeClient(machine["control"]) as node:
                    listing = await run_on_node(node, ("ls", "-a", path))
                return listing.exit_code != 0 or not {*listing.stdout.splitlines()} <= {".", ".."}
    return True


async def _restore_setting(status: ClusterStatus, entry: KernelSetting) -> bool:
    """Return whether the node still had the run's value."""
    for machine in machines_of(status):
        if machine["name"] != entry.node:
            continue
        if machine.get("fault") or not machine["ready"]:
            raise PodwireError(f"{entry.node} does not respond")
        async with NodeClient(machine["control"]) as node:
            if entry.is_in((await run_on_node(node, entry.read)).stdout):
                await run_on_node(node, entry.restore)
                return True
    return False
