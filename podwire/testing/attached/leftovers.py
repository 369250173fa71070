"""What ``podwire status`` and ``podwire heal`` do about runs that have ended without a cleanup."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.cluster.state.contents import ATTACHED
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.text.phrases import abridged
from podwire.emulator.kube.client.config import KubeConfig
from podwire.testing.attached.cleanup import Outcome, clean_up
from podwire.testing.attached.entries import (
    Edited,
    FailedMachine,
    StoredFaults,
    describe,
    is_fault,
    is_needed,
)
from podwire.testing.attached.faults import faults_left_by
from podwire.testing.attached.ledger import Ledger, exclusive_turn

if TYPE_CHECKING:
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus

# Objects in one line of the status.
MAX_NAMED: Final = 10
_LEFT: Final = "left by an attached test that is no longer running"


def describe_leftovers(status: ClusterStatus) -> list[str]:
    """Return a line for each fault of an ended run, and one for all objects, with the remedy."""
    live, ended = Ledger.read_all(Path(status["directory"], ATTACHED))
    in_use = [entry for ledger in live for entry in ledger.entries.values()]
    faults: list[str] = []
    objects: list[str] = []
    for entry in (entry for ledger in ended for entry in ledger.entries.values()):
        if is_needed(entry, in_use) or (isinstance(entry, Edited) and entry.before == entry.after):
            continue
        if isinstance(entry, StoredFaults | FailedMachine):
            faults += map(str, faults_left_by(status, entry))
        else:
            (faults if is_fault(entry) else objects).append(describe(entry))
    lines = [f"{_LEFT}: {fault}; '{suggest('heal')}' undoes that" for fault in sorted(faults)]
    if objects:
        names = abridged(sorted(objects), MAX_NAMED)
        lines.append(f"{_LEFT}: {names}; the next attached test removes what you have not used")
    return lines


async def heal_leftovers(status: ClusterStatus) -> Outcome:
    """Undo the faults of ended runs, including their changes to nodes; no object is deleted."""
    directory = Path(status["directory"], ATTACHED)
    if not Ledger.read_all(directory)[1]:
        return Outcome()  # without waiting for the cleanup of a run that is detaching
    config = KubeConfig.from_file(status["kubeconfig"], status["name"])
    async with exclusive_turn(directory):
        return await clean_up(status["name"], config, directory, is_chosen=is_fault)
