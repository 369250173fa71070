"""Undoes the ledgers of the runs that have ended."""

from __future__ import annotations

import asyncio
import itertools
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.cluster.client.status import check_api_server, fetch_status, machines_of
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import uid_of
from podwire.emulator.kube.client.rest import RestClient
from podwire.testing.attached import removal
from podwire.testing.attached.entries import (
    Created,
    Edited,
    FailedMachine,
    KernelSetting,
    StoredFaults,
    describe,
    is_needed,
    undo_order,
)
from podwire.testing.attached.faults import faults_left_by, heal_left
from podwire.testing.attached.keeping import doubts_about, reasons_to_keep, uses_claim
from podwire.testing.attached.ledger import Ledger
from podwire.testing.attached.survey import candidates_of, possible_dependents
from podwire.testing.commands import run_on_node

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from pathlib import Path

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.testing.attached.entries import Entry

# For one entry.  A restarted machine has 60 s to become ready.
TIMEOUT_S: Final = 70.0


@dataclass
class Outcome:
    """What a cleanup has to tell the user."""

    # What earlier runs had left, and is now gone.
    removed: list[str] = field(default_factory=list)
    # The objects of the detaching run that are gone despite a sign of use, with that sign.
    doubted: dict[str, str] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)


class _Item(NamedTuple):
    ledger: Ledger
    key: str
    entry: Entry
    # See ``keeping``.
    is_late: bool


async def clean_up(
    cluster: str,
    config: KubeConfig,
    directory: Path,
    detaching: Ledger | None = None,
    is_chosen: Callable[[Entry], bool] = lambda _: True,
) -> Outcome:
    """Undo the chosen entries that no live run relies on; needs ``exclusive_turn``.

    ``detaching`` is the caller's own ledger.  It is still locked, so that nobody else takes it for
    that of a killed run.
    """
    live, ended = Ledger.read_all(directory)
    if detaching is not None:
        live = [ledger for ledger in live if ledger.run != detaching.run]
        ended.append(detaching)
    in_use = [entry for ledger in live for entry in ledger.entries.values()]
    items = [
        _Item(ledger, key, entry, _is_late(ledger, entry, detaching))
        for ledger in ended
        for key, entry in ledger.entries.items()
        if is_chosen(entry) and not is_needed(entry, in_use)
    ]
    items.sort(key=lambda item: undo_order(item.entry))
    outcome = Outcome()
    async with RestClient(config, user_agent="podwire-test") as client:
        for _, group in itertools.groupby(items, lambda item: undo_order(item.entry)[0]):
            step = _Step(client, await fetch_status(cluster), [*group], outcome)
            await step.run(of_runs={uid for ledger in (*live, *ended) for uid in _created(ledger)})
    for ledger in ended:
        if not ledger.entries:
            ledger.remove()
    return outcome


def _created(ledger: Ledger) -> list[str]:
    return [entry.uid for entry in ledger.entries.values() if isinstance(entry, Created)]


def _is_late(ledger: Ledger, entry: Entry, detaching: Ledger | None) -> bool:
    """Return False for an entry of the detaching run, and for one that has only waited for it."""
    if detaching is None:
        return True
    if ledger is detaching:
        return False
    return not (ledger.has_detached and is_needed(entry, detaching.entries.values()))


class _Step:
    """Undoes the entries that have the same rank in ``undo_order``."""

    def __init__(
        self, client: RestClient, status: ClusterStatus, items: Sequence[_Item], outcome: Outcome
    ) -> None:
        self._client, self._status, self._items, self._outcome = client, status, items, outcome
        self._machines = [each.entry for each in items if isinstance(each.entry, FailedMachine)]
        # Why objects must stay, by UID.
        self._kept: dict[str, str] = {}
        self._doubts: dict[str, str] = {}

    async def run(self, of_runs: set[str]) -> None:
        """``of_runs`` has the UIDs of all objects that still belong to a run."""
        for item in self._items:
            if not isinstance(item.entry, Created):
                await self._attempt(item)
        if created := [item for item in self._items if isinstance(item.entry, Created)]:
            try:
                async with asyncio.timeout(TIMEOUT_S):
                    surveyed = await self._decide_what_stays(created, of_runs)
            except (PodwireError, OSError) as error:
                for item in created:
                    self._report_failure(item, error)
                return
            # Objects can wait for each other, as a claim does for its pod.
            await asyncio.gather(*map(self._attempt, surveyed))

    async def _decide_what_stays(self, items: Sequence[_Item], of_runs: set[str]) -> list[_Item]:
        """Find the objects that must stay; return the items whose objects could be read."""
        check_api_server(self._status, writes=True)
        surveyed, candidates, claims = [], [], []
        for item in items:
            assert isinstance(item.entry, Created)
            try:
                found = await candidates_of(
                    self._client, self._status, item.entry, is_late=item.is_late
                )
            except ApiError as error:
                self._report_failure(item, error)
                continue
            surveyed.append(item)
            candidates += found
            claims += [each.obj for each in found[1:]]
        if candidates:
            is_late = any(each.is_late for each in candidates)
            others = await possible_dependents(self._client, is_late=is_late)
            others = [obj for obj in others if uid_of(obj) not in of_runs]
            of_tests = {uid for item in items for uid in item.ledger.created_by_children}
            others = [obj for obj in others if uid_of(obj) not in of_tests or uses_claim(obj)]
            self._kept = reasons_to_keep(candidates, others)
            self._doubts = doubts_about(candidates, others)
        # A StatefulSet's claims have no entries that would report them.
        for claim in claims:
            if reason := self._kept.get(uid_of(claim)):
                entry = Created(0, removal.CLAIMS.format(namespace_of(claim)), name_of(claim))
                self._report_kept(entry, reason)
        return surveyed

    async def _attempt(self, item: _Item) -> None:
        """Undo an entry, and erase it unless a later attempt can succeed."""
        try:
            async with asyncio.timeout(TIMEOUT_S):
                if await self._undo(item):
                    self._report_removed(item)
        except removal.KeptError as error:
            self._report_kept(item.entry, str(error))
        except (PodwireError, OSError) as error:
            self._report_failure(item, error)
            return
        item.ledger.erase(item.key)

    def _report_removed(self, item: _Item) -> None:
        if item.is_late:
            self._outcome.removed.append(describe(item.entry))
        elif isinstance(item.entry, Created) and item.entry.uid in self._doubts:
            self._outcome.doubted[describe(item.entry)] = self._doubts[item.entry.uid]

    def _report_kept(self, entry: Entry, reason: str) -> None:
        self._outcome.problems.append(
            f"did not remove {describe(entry)}: {reason}; it now counts as yours, so delete it "
            "with kubectl if you do not need it"
        )

    def _report_failure(self, item: _Item, error: Exception) -> None:
        """Note a problem, and give the entry up if the API server will always reject it."""
        reason = str(error) or f"not finished within {TIMEOUT_S:.0f} s"
        if isinstance(error, ApiError) and error.status == 422:
            item.ledger.erase(item.key)
        else:
            reason += "; the next attached run will try again"
        self._outcome.problems.append(f"could not remove {describe(item.entry)}: {reason}")

    async def _undo(self, item: _Item) -> bool:
        """Return whether anything was left to undo."""
        entry = item.entry
        match entry:
            case StoredFaults() | FailedMachine():
                is_left = bool(faults_left_by(self._status, entry))
                # Machines need each other to become ready, so the first entry heals them all.
                together = [entry] if isinstance(entry, StoredFaults) else self._machines
                await heal_left(self._status, together)
                self._machines = []
                return is_left
            case KernelSetting():
                return await self._restore_setting(entry)
            case Edited():
                check_api_server(self._status, writes=True)
                return await removal.restore(self._client, entry)
            case Created():
                of_children = item.ledger.created_by_children
                return await removal.remove(self._client, entry, self._kept, of_children)

    async def _restore_setting(self, entry: KernelSetting) -> bool:
        for machine in machines_of(self._status):
            if machine["name"] != entry.node:
                continue
            if machine.get("fault") or not machine["ready"]:
                raise PodwireError(f"{entry.node} does not respond")
            async with NodeClient(machine["control"]) as node:
                if entry.is_in((await run_on_node(node, entry.read)).stdout):
                    await run_on_node(node, entry.restore)
                    return True
        return False
