"""Reads the journals of a running cluster's control plane and machines."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.cluster.client.status import HANGING_AFTER_S, machines_of
from podwire.cluster.client.topology import with_all_faults
from podwire.diagnosis.core.journal import change_list
from podwire.diagnosis.core.journal.change_list import ChangeList, ClockReading
from podwire.diagnosis.core.model.evidence import Evidence, Object
from podwire.diagnosis.gather import (
    MAX_CALLS,
    TIMEOUT_PER_MACHINE_S,
    why_api_is_down,
    why_down,
)
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.kube.changes.reading import NO_JOURNAL, read_journal
from podwire.emulator.kube.client.resource import (
    DAEMONSETS,
    DEPLOYMENTS,
    PERSISTENTVOLUMECLAIMS,
    PODS,
    STATEFULSETS,
)
from podwire.emulator.net.topology import ActiveFault

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.host.control.node_changes import NodeChange
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.host.control.transport import Connector
    from podwire.emulator.kube.client.rest import RestClient

_OBJECTS = "objects"


async def all_changes(api: RestClient, status: ClusterStatus, transport: Connector) -> ChangeList:
    """Return the recorded changes; a component that does not respond is listed as missing."""
    reader = _Reader(await with_all_faults(status), transport)
    await asyncio.gather(reader.read_objects(api), *map(reader.read_machine, machines_of(status)))
    return reader.merged()


async def _claims_and_owners(api: RestClient) -> dict[str, Sequence[Object]]:
    """Return the objects that show whether an undo would delete a claim, by kind."""
    claims = (await api.list(PERSISTENTVOLUMECLAIMS)).items
    objects: dict[str, Sequence[Object]] = {PERSISTENTVOLUMECLAIMS.kind: claims}
    for resource in (PODS, STATEFULSETS, DEPLOYMENTS, DAEMONSETS) if claims else ():
        objects[resource.kind] = (await api.list(resource)).items
    return objects


class _Reader:
    """Collects the journals, with the clock of each."""

    def __init__(self, status: ClusterStatus, transport: Connector) -> None:
        self._status = status
        self._transport = transport
        self._timeout_s = HANGING_AFTER_S + TIMEOUT_PER_MACHINE_S * len(machines_of(status))
        self._slots = asyncio.Semaphore(MAX_CALLS)
        self._time = asyncio.get_running_loop().time

        self._journal = NO_JOURNAL
        self._objects: dict[str, Sequence[Object]] = {}
        self._api_clock: ClockReading | None = None
        self._machines: dict[str, tuple[ClockReading, list[NodeChange]]] = {}
        self._missing: dict[str, str] = {}

    async def read_objects(self, api: RestClient) -> None:
        if why := why_api_is_down(self._status):
            self._missing[_OBJECTS] = why
            return
        sent_at = self._time()
        try:
            async with asyncio.timeout(self._timeout_s):
                journal = await read_journal(api)
                clock = ClockReading(journal.now, sent_at, self._time())
                self._objects = await _claims_and_owners(api)
        except (PodwireError, OSError) as error:
            self._missing[_OBJECTS] = self._reason(error)
            return
        self._journal = journal
        if journal.problem:
            self._missing[_OBJECTS] = journal.problem
        else:
            self._api_clock = clock

    async def read_machine(self, machine: ComponentStatus) -> None:
        name = machine["name"]
        if why := why_down(machine):
            self._missing[name] = why
            return
        client = NodeClient(machine["control"], self._transport)
        try:
            async with self._slots, asyncio.timeout(self._timeout_s), client as node:
                sent_at = self._time()
                journal = await node.journal()
        except (PodwireError, OSError) as error:
            self._missing[name] = self._reason(error)
            return
        clock = ClockReading(journal["now"], sent_at, self._time())
        self._machines[name] = clock, journal["changes"]

    def _reason(self, error: Exception) -> str:
        if isinstance(error, TimeoutError):
            return f"no response within {self._timeout_s:.0f} s"
        return str(error)

    def merged(self) -> ChangeList:
        """Return all changes, with the times of the control plane's clock or a machine's."""
        status, machines = self._status, sorted(self._machines.items())
        clocks = (self._api_clock, *(clock for _, (clock, _) in machines))
        reference = next(filter(None, clocks), ClockReading(0.0, 0.0, 0.0))
        evidence = Evidence(
            objects=self._objects,
            object_changes=self._journal.changes,
            changed_objects=self._journal.objects,
        )
        entries = list(change_list.of_objects(evidence))
        for name, (clock, changes) in machines:
            offset_s = change_list.clock_offset(clock, reference)
            entries += change_list.of_machines(name, changes, offset_s)
        faults = list(map(ActiveFault.from_json, status["topology"]["faults"]))
        injected_at = status.get("fault_times", {})
        entries += change_list.of_faults(faults, injected_at)
        entries.sort(key=lambda entry: entry.change.time)
        missing = dict(sorted(self._missing.items()))
        undated = change_list.undated_faults(faults, injected_at)
        dropped, unsaved = self._journal.dropped, self._journal.unsaved
        return ChangeList(entries, reference.now, dropped, missing, undated, unsaved)
