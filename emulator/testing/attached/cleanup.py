"""Undoes the ledgers of the runs that have ended."""

from __future__ import annotations

import asyncio
import itertools
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.client.status import check_api_server, fetch_status, machines_of
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.rest import RestClient
from podwire.emulator.testing.attached import removal
from podwire.emulator.testing.attached.entries import (
    Created,
    Edited,
    FailedMachine,
    KernelSetting,
    StoredFaults,
    describe,
    is_needed,
    undo_order,
)
from podwire.emulator.testing.attached.faults import heal_machines, heal_stored
from podwire.emulator.testing.attached.ledger import Ledger
from podwire.emulator.testing.commands import run_on_node

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.testing.attached.entries import Entry

# For one entry.  A restarted machine has 60 s to become ready.
TIMEOUT_S: Final = 70.0


class _Item(NamedTuple):
    ledger: Ledger
    key: str
    entry: Entry


async def clean_up(cluster: str, config: KubeConfig, directory: Path) -> list[str]:
    """Undo what no live run relies on, and return the problems; needs ``exclusive_turn``."""
    live, ended = Ledger.read_all(directory)
    in_use = [entry for ledger in live for entry in ledger.entries.values()]
    items = [
        _Item(ledger, key, entry)
        for ledger in ended
        for key, entry in ledger.entries.items()
        if not is_needed(entry, in_use)
    ]
    items.sort(key=lambda item: undo_order(item.entry))
    problems = []
    async with RestClient(config, user_agent="podwire-test") as client:
        for _, group in itertools.groupby(items, lambda item: undo_order(item.entry)[0]):
            step = _Step(client, await fetch_status(cluster), [*group])
            problems += await step.run()
    for ledger in ended:
        if not ledger.entries:
            ledger.remove()
    return problems


class _Step:
    """Undoes the entries that have the same rank in ``undo_order``."""

    def __init__(self, client: RestClient, status: ClusterStatus, items: Sequence[_Item]) -> None:
        self._client, self._status, self._items = client, status, items
        self._machines = [each.entry for each in items if isinstance(each.entry, FailedMachine)]

    async def run(self) -> list[str]:
        # Objects can wait for each other, as a claim does for its pod.
        if all(isinstance(item.entry, Created) for item in self._items):
            problems = await asyncio.gather(*map(self._attempt, self._items))
        else:
            problems = [await self._attempt(item) for item in self._items]
        return [*filter(None, problems)]

    async def _attempt(self, item: _Item) -> str:
        """Undo an entry, and erase it unless a later attempt can succeed; return the problem."""
        problem = ""
        try:
            async with asyncio.timeout(TIMEOUT_S):
                await self._undo(item.entry)
        except (PodwireError, OSError) as error:
            reason = str(error) or f"not finished within {TIMEOUT_S:.0f} s"
            problem = f"could not remove {describe(item.entry)}: {reason}"
            is_invalid = isinstance(error, ApiError) and error.status == 422
            if not (is_invalid or isinstance(error, removal.KeptError)):
                return f"{problem}; the next attached run will try again"
        item.ledger.erase(item.key)
        return problem

    async def _undo(self, entry: Entry) -> None:
        match entry:
            case StoredFaults():
                await heal_stored(self._status, entry)
            case FailedMachine():
                # Machines need each other to become ready, so the first entry heals them all.
                await heal_machines(self._status, self._machines)
                self._machines = []
            case KernelSetting():
                await self._restore_setting(entry)
            case Edited():
                check_api_server(self._status, writes=True)
                await removal.restore(self._client, entry)
            case Created():
                check_api_server(self._status, writes=True)
                await removal.remove(self._client, entry)

    async def _restore_setting(self, entry: KernelSetting) -> None:
        for machine in machines_of(self._status):
            if machine["name"] != entry.node:
                continue
            if machine.get("fault") or not machine["ready"]:
                raise PodwireError(f"{entry.node} does not respond")
            async with NodeClient(machine["control"]) as node:
                if entry.is_in((await run_on_node(node, entry.read)).stdout):
                    await run_on_node(node, entry.restore)
