"""What ``podwire status`` and ``podwire heal`` do about runs that have ended without a cleanup."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.status import check_api_server
from podwire.cluster.state.contents import ATTACHED
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.text.phrases import abridged
from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.rest import RestClient
from podwire.testing.attached.ended_runs import EndedRuns, Outcome, read_objects
from podwire.testing.attached.entries import FailedMachine, StoredFaults, describe, is_fault
from podwire.testing.attached.faults import faults_left_by
from podwire.testing.attached.ledger import exclusive_turn

if TYPE_CHECKING:
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus

# Objects in one line of the status.
MAX_NAMED: Final = 10
READ_TIMEOUT_S: Final = 10.0
_LEFT: Final = "left by an attached test that is no longer running"


async def describe_leftovers(status: ClusterStatus) -> list[str]:
    """Return a line for each fault of an ended run, and one for all objects, with the remedy."""
    runs = EndedRuns(Path(status["directory"], ATTACHED))
    if not runs.ledgers:
        return []
    faults: list[str] = []
    objects: list[str] = []
    for *_, entry in runs.faults():
        if isinstance(entry, StoredFaults | FailedMachine):
            faults += map(str, faults_left_by(status, entry))
        else:
            faults.append(describe(entry))
    try:
        check_api_server(status, writes=True)
        async with asyncio.timeout(READ_TIMEOUT_S), RestClient(_config(status)) as client:
            records, _ = await runs.records(client)
            now = await read_objects(client, records)
        for each in records:
            obj = now[each.uid].obj if each.uid in now else None
            if obj is not None and (each.is_created or each.undone(obj) != obj):
                (faults if is_fault(each) else objects).append(describe(each))
    except PodwireError, OSError:
        objects.append("perhaps objects, which the API server cannot list now")
    lines = [f"{_LEFT}: {fault}; '{suggest('heal')}' undoes that" for fault in sorted(faults)]
    if objects:
        names = abridged(sorted(objects), MAX_NAMED)
        lines.append(f"{_LEFT}: {names}; the next attached test removes what you have not used")
    return lines


async def heal_leftovers(status: ClusterStatus) -> Outcome:
    """Undo the faults of ended runs, including their changes to nodes; no object is deleted."""
    directory = Path(status["directory"], ATTACHED)
    if not EndedRuns(directory).ledgers:
        return Outcome()  # without waiting for the cleanup of a run that is detaching
    async with exclusive_turn(directory):
        runs = EndedRuns(directory)
        return await runs.clean_up(status["name"], _config(status), only_faults=True)


def _config(status: ClusterStatus) -> KubeConfig:
    return KubeConfig.from_file(status["kubeconfig"], status["name"])
