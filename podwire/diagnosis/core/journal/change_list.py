"""Merges the journals of objects and machines into the list that ``podwire changes`` prints."""

from __future__ import annotations

import datetime
from collections import Counter
from dataclasses import asdict, replace
from typing import TYPE_CHECKING, Any, Final, Literal, NamedTuple

from podwire.diagnosis.core.journal.change_texts import (
    of_fault,
    of_machine,
    of_object,
    of_revision,
)
from podwire.diagnosis.core.views.helm import Revision, revision_in
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.kube.changes.records import key_of, object_of
from podwire.emulator.net.faults import MACHINE, STOP, LinkFault, ProcessFault

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.diagnosis.core.model.change import Change
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_changes import NodeChange
    from podwire.emulator.net.topology import ActiveFault

# Clocks that differ by less, plus the time of the requests that read them, count as one.
CLOCK_TOLERANCE_S: Final = 0.1
# A longer target does not widen its column.
MAX_TARGET_COLUMNS: Final = 40


class Name(NamedTuple):
    """Something that a change concerns.  In a filter, "" matches everything."""

    kind: str
    namespace: str
    name: str

    def matches(self, other: Name) -> bool:
        """Return whether this filter selects the other name."""
        return all(wanted in ("", actual) for wanted, actual in zip(self, other, strict=True))


ANYTHING: Final = Name("", "", "")
# Programs get each write to Helm's records; the text has a line for each revision instead.
View = Literal["json", "text"]


class Listed(NamedTuple):
    """A change, and the names by which users can select it."""

    change: Change
    names: tuple[Name, ...]
    only_in: View | None = None


class ClockReading(NamedTuple):
    """A component's Unix time ``now``, which was read between two times of the reader's clock."""

    now: float
    sent_at: float
    received_at: float


class ChangeList(NamedTuple):
    """All recorded changes, oldest first; ``now`` is the time on the clock that they refer to."""

    entries: Sequence[Listed]
    now: float
    # How many changes of objects the journal has lost.
    dropped: int = 0
    # Why a component's changes are missing, by its name.
    missing: Mapping[str, str] = {}
    # The active faults that have no entry, because their time is unknown.
    undated_faults: Sequence[str] = ()
    # How many of the lost changes could not be saved before a restart.
    unsaved: int = 0

    def select(
        self, wanted: Name = ANYTHING, since: float = 0.0, view: View = "json"
    ) -> list[Change]:
        """Return the changes that match a filter, from a Unix time on."""
        changes = []
        for change, names, only_in in self.entries:
            is_wanted = wanted == ANYTHING or any(map(wanted.matches, names))
            if is_wanted and change.time >= since and only_in in (None, view):
                changes.append(change)
        return changes

    def notes(self) -> list[str]:
        """Return a sentence for each reason why the list is incomplete."""
        notes = [f"The changes of {name} are missing: {why}." for name, why in self.missing.items()]
        for fault in self.undated_faults:
            notes.append(f"A fault was injected at an unknown time: {fault}.")
        if self.dropped > self.unsaved:
            lost = counted(self.dropped - self.unsaved, "change")
            notes.append(f"The journal has dropped {lost} of objects, frequent ones first.")
        if self.unsaved:
            lost = counted(self.unsaved, "change")
            notes.append(
                f"The journal has lost {lost} of objects: the control plane could not write its "
                "file before it stopped. Check the free disk space."
            )
        return notes


def clock_offset(reading: ClockReading, reference: ClockReading) -> float:
    """Return what to add to a component's times to get those of the reference clock."""
    offset = (reference.now - reference.received_at) - (reading.now - reading.received_at)
    longest_request_s = max(each.received_at - each.sent_at for each in (reading, reference))
    # A correction by the delay of a response would reorder changes on one host.
    return offset if abs(offset) > longest_request_s + CLOCK_TOLERANCE_S else 0.0


def of_objects(evidence: Evidence) -> Iterator[Listed]:
    """Yield the entries of the journal of objects, and one for each Helm revision."""
    stored = set(map(revision_in, evidence.changed_objects.values()))
    for change in evidence.object_changes:
        key = key_of(object_of(change))
        name = Name(key.kind, key.namespace, key.name)
        revision = revision_in(object_of(change))
        yield Listed(of_object(change, evidence), (name,), "json" if revision else None)
        if revision and change["before"] is None:
            release, number = revision
            is_latest = revision in stored and Revision(release, number + 1) not in stored
            entry = of_revision(revision, change, is_latest=is_latest)
            yield Listed(entry, (name, Name("Release", release.namespace, release.name)), "text")


def of_machines(name: str, changes: Iterable[NodeChange], offset_s: float) -> Iterator[Listed]:
    """Yield the entries of one machine; a change in a pod is also one on the pod's node."""
    for record in changes:
        names = [Name("Node", "", name)]
        if record["pod"]:
            names.append(_pod_name(record["pod"]))
        change = of_machine(name, record)
        yield Listed(replace(change, time=change.time + offset_s), tuple(names))


def of_faults(faults: Sequence[ActiveFault], injected_at: Mapping[str, float]) -> Iterator[Listed]:
    """Yield an entry for each active fault whose time is known."""
    names = [_names_in(active) for active in faults]
    uses = Counter(name for of_one in names for name in of_one)
    for active, own_names in zip(faults, names, strict=True):
        time = injected_at.get(str(active.fault))
        if time is None or _is_command(active):
            continue
        change = of_fault(active.fault, time)
        # Healing a machine or a pod would also end its other faults.
        if any(uses[name] > 1 for name in own_names):
            change = replace(change, undo="")
        yield Listed(change, own_names)


def undated_faults(faults: Sequence[ActiveFault], injected_at: Mapping[str, float]) -> list[str]:
    """Describe the faults whose time is unknown; only a supervisor notes it, for its own."""
    described = (str(active.fault) for active in faults if not _is_command(active))
    return [text for text in described if text not in injected_at]


def _is_command(active: ActiveFault) -> bool:
    """Return whether the machine's own journal has it, as the command ``systemctl stop``."""
    return isinstance(active.fault, ProcessFault) and active.fault.kind == STOP


def _names_in(active: ActiveFault) -> tuple[Name, ...]:
    fault = active.fault
    if isinstance(fault, LinkFault):
        machines = [target.name for target in fault.targets if target.kind == MACHINE]
    else:
        machines = [fault.machine] if fault.machine else []
    names = [Name("Node", "", machine) for machine in machines]
    return tuple(dict.fromkeys([*names, *(_pod_name(pod) for pod, _ in active.pods)]))


def _pod_name(key: str) -> Name:
    namespace, _, name = key.partition("/")
    return Name("Pod", namespace, name)


def as_text(changes: Sequence[Change], *, verbose: bool) -> str:
    """Return a line for each change; ``verbose`` adds its actor, its details and its undo."""
    width = min(max((len(change.target) for change in changes), default=0), MAX_TARGET_COLUMNS)
    lines = []
    for change in changes:
        time = datetime.datetime.fromtimestamp(change.time, datetime.UTC).astimezone()
        state = "" if change.is_in_effect else " (no longer in effect)"
        lines.append(f"{time:%Y-%m-%d %H:%M:%S}  {change.target:<{width}}  {_what(change)}{state}")
        if verbose:
            lines += [f"    {line}" for line in _explanation(change)]
    return "\n".join(lines)


def _what(change: Change) -> str:
    """Return the summary without the target, which has its own column."""
    target = change.target
    starts = (f"in {target}, ", f"in {target}: ", f"on {target}: ", f"{target} was ")
    for start in starts:
        if change.summary.startswith(start):
            return change.summary.removeprefix(start)
    return change.summary


def _explanation(change: Change) -> list[str]:
    lines = [f"By:   {change.actor}"] if change.actor else []
    if change.details != (_what(change),):
        lines += [f"- {detail}" for detail in change.details]
    if change.undo:
        lines.append(f"Undo: {change.undo}")
    return lines


def as_json(changes: Iterable[Change], listed: ChangeList) -> dict[str, Any]:
    """Return the document of ``-o json``."""
    return {
        "changes": [asdict(change) for change in changes],
        "dropped": listed.dropped,
        "missing": dict(listed.missing),
        "undated_faults": list(listed.undated_faults),
    }
