"""Finds the changes that a program makes again and again, and relates changes to outages.

The journal's changes are grouped by the *thing* that they change, such as a route, a daemon or an
object.  A loop that removes and restores a thing has two repeated changes, and the journal does not
know which is the harmful one.  The outages decide that: each of them begins soon after the harmful
change, and before the next other change of that thing.
"""

from __future__ import annotations

import json
import shlex
from itertools import chain
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.history.losses import histories
from podwire.diagnosis.core.history.periods import (
    MAX_AGE_S,
    MIN_FAILURES,
    Period,
    is_flapping,
    merged,
    pauses_of,
)
from podwire.diagnosis.core.journal.change_texts import of_machine, of_object
from podwire.diagnosis.core.model.finding import Subject
from podwire.diagnosis.core.model.groups import by_key
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.changes.records import key_of, object_of

if TYPE_CHECKING:
    from collections.abc import Hashable, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_changes import NodeChange
    from podwire.emulator.kube.changes.records import ObjectChange

# A person rarely repeats a change this often, and then not at regular intervals.
MANY_REPETITIONS: Final = 5
# The longest of regular intervals, in relation to the shortest.
MAX_IRREGULARITY: Final = 1.3
# The journal's time is that of the end of a command, and machines are read at different moments.
EARLY_S: Final = 0.25
# An outage can begin after the repair: daemons and probes take this long to react to the change.
LATE_S: Final = 3.5
# Of the latest outages, at least two must each follow a repetition of their own.
OUTAGES_COMPARED: Final = 4
MIN_OUTAGES: Final = 2


class Entry(NamedTuple):
    """A change of the journal; ``node`` is "" for that of an object."""

    age_s: float
    # Equal for the changes of one route, daemon or object.
    thing: Hashable
    # Equal for the repetitions of one change.
    action: Hashable
    node: str
    # The journal's record; exactly one of the two is set.
    on_node: NodeChange | None = None
    of_object: ObjectChange | None = None

    @property
    def subject(self) -> Subject:
        """The machine or the object that was changed."""
        if self.of_object is None:
            return Subject("Machine", self.node)
        key = key_of(object_of(self.of_object))
        return Subject(key.kind, key.name, key.namespace)

    def summary(self, evidence: Evidence) -> str:
        """Return a clause that describes the change and names its target."""
        if self.on_node is not None:
            return of_machine(self.node, self.on_node).summary
        assert self.of_object is not None
        return of_object(self.of_object, evidence).summary


class Repeated(NamedTuple):
    """The repetitions of one change, oldest first, and all changes of its thing."""

    entries: list[Entry]
    of_thing: list[Entry]

    @property
    def periods(self) -> list[Period]:
        """The moments of the repetitions."""
        return merged(Period(entry.age_s, entry.age_s) for entry in self.entries)

    @property
    def of_job(self) -> NodeChange | None:
        """The last change of the thing by a machine's job that loops; a repair may follow it."""
        changes = [entry.on_node for entry in self.of_thing if entry.on_node]
        pids = [change["pid"] for change in changes]
        for change in reversed(changes[-MIN_FAILURES:]):
            is_of_job = change["is_job_running"] is not None
            if is_of_job and pids.count(change["pid"]) >= MIN_FAILURES:
                return change
        return None

    @property
    def job(self) -> int:
        """The process ID of that job, or 0."""
        return self.of_job["pid"] if self.of_job else 0

    @property
    def is_of_program(self) -> bool:
        """Whether the journal shows that one job or container has repeated the change."""
        pids = [entry.on_node["pid"] for entry in self.entries if entry.on_node]
        has_one_process = bool(pids and pids[-1]) and pids.count(pids[-1]) >= MIN_FAILURES
        return has_one_process or self.of_job is not None

    @property
    def is_regular(self) -> bool:
        """Whether each change of the thing, the repair too, is repeated at even intervals."""
        for repeated in _by_action(self.of_thing):
            intervals = pauses_of(repeated.periods)
            if intervals and max(intervals) > MAX_IRREGULARITY * min(intervals):
                return False
        return True

    @property
    def is_automatic(self) -> bool:
        """Whether a program seems to repeat the change, and will make it again."""
        repetitions = self.periods
        # A job is no person, so its second repetition is enough.
        if change := self.of_job:
            return bool(change["is_job_running"]) and is_flapping(repetitions, at_least=2)
        if not is_flapping(repetitions):
            return False
        return self.is_of_program or self.is_regular or len(repetitions) >= MANY_REPETITIONS

    @property
    def may_be_by_hand(self) -> bool:
        """Whether a person may have made the repetitions, so that no further one need follow."""
        has_rhythm = self.is_regular and len(self.periods) >= MANY_REPETITIONS
        return not has_rhythm and not self.is_of_program

    def still_in_effect(self, evidence: Evidence) -> list[NodeChange]:
        """Return the repetitions on a machine of which something is left, however old they are."""
        last = self.entries[-1]
        if last.on_node is None:
            return []
        changes = evidence.history_of(last.node)["changes"]
        same = last.on_node["netns"], last.on_node["command"]
        return [c for c in changes if c["is_in_effect"] and (c["netns"], c["command"]) == same]

    def remedy(self, evidence: Evidence) -> str:
        """Return how to end the program that repeats the change, or how to find it."""
        if self.job:
            return self._end_job(evidence)
        if self.is_of_program:
            return Remedy("Stop the program that runs this command; see", suggest("changes"))
        change = self.entries[-1].of_object
        as_actor = f" as {change['actor']}" if change else ""
        return Remedy(f"If a program repeats it{as_actor}, stop that; see", suggest("changes"))

    def _end_job(self, evidence: Evidence) -> str:
        """Return the remedy for a job, which may be ended between its change and its repair."""
        last = self.entries[-1]
        advice = f"End job {self.job}, which runs it, with all else that this job does"
        commands = []
        repairs = [entry.on_node for entry in self.of_thing if entry.action != last.action]
        repair = repairs[-1] if repairs else None
        if repair and (repair["pid"], repair["netns"]) == (self.job, "root"):
            advice += ", and run its repair once more"
            commands.append(repair["command"])
        # A device that comes up again does not get its routes and neighbor entries back.
        for change in self.still_in_effect(evidence):
            if commands and [words[:3] for words in change["undo"]] == [["ip", "link", "set"]]:
                continue  # the repair already does that
            if _thing_of(change)[0] == "device" and len(change["effects"]) > 1 and change["undo"]:
                advice += "; then restore what was lost with the device"
                commands += change["undo"]
                break
        steps = [f"kill {self.job}", *(f"{shlex.join(words)} 2>/dev/null" for words in commands)]
        script = "; ".join([*steps, "true"] if commands else steps)
        return Remedy(advice, suggest("exec", last.node, "--", "sh", "-c", script))


def entries_of(evidence: Evidence) -> Sequence[Entry]:
    """Return the recent changes of objects and of all machines, oldest first."""
    return (evidence.origin or evidence).derived(_entries)


def _entries(evidence: Evidence) -> list[Entry]:
    entries = []
    for change in evidence.object_changes:
        age_s, key = evidence.journal_time - change["time"], key_of(object_of(change))
        entries.append(Entry(age_s, key, _action_of(change), "", of_object=change))
    for name, history in histories(evidence):
        for command in history["changes"]:
            age_s, thing = history["now"] - command["time"], (name, *_thing_of(command))
            entries.append(Entry(age_s, thing, tuple(command["command"]), name, on_node=command))
    recent = [entry for entry in entries if entry.age_s <= MAX_AGE_S]
    return sorted(recent, key=lambda entry: -entry.age_s)


def _action_of(change: ObjectChange) -> str:
    if change["before"] is None:
        return "create"
    if change["after"] is None:
        return "delete"
    return json.dumps(change["after"], sort_keys=True, default=str)


def _thing_of(change: NodeChange) -> tuple[str, ...]:
    """Return what a command is about; a device's routes come and go with it."""
    if change["daemon"] or not change["effects"]:
        return change["kind"], change["netns"], change["daemon"] or change["command"][-1]
    devices = [effect for effect in change["effects"] if effect["kind"] == "device"]
    effect = (devices or change["effects"])[0]
    # A chain has many rules.
    rule = (effect["before"] or effect["after"]) if effect["kind"] == "rule" else ""
    return effect["kind"], change["netns"], effect["subject"], rule


def by_thing(evidence: Evidence) -> dict[Hashable, list[Entry]]:
    """Return the changes of each thing, oldest first."""
    return by_key((entry.thing, entry) for entry in entries_of(evidence))


def repeated_changes(evidence: Evidence) -> Sequence[Repeated]:
    """Return the changes that a program seems to repeat, and will make again."""
    return (evidence.origin or evidence).derived(_repeated_changes)


def _repeated_changes(evidence: Evidence) -> list[Repeated]:
    """Return both halves of each loop, even if only its repair seems to be repeated on time."""
    found = []
    for of_thing in evidence.derived(by_thing).values():
        halves = _by_action(of_thing)
        if any(each.is_automatic for each in halves):
            found += [each for each in halves if len(each.entries) > 1]
    return found


def ended_loops(evidence: Evidence) -> list[Repeated]:
    """Return the changes that a job has repeated, which is no longer running."""
    things = (evidence.origin or evidence).derived(by_thing).values()
    all_repeated = chain.from_iterable(map(_by_action, things))
    return [each for each in all_repeated if each.job and not each.is_automatic]


def _by_action(of_thing: list[Entry]) -> list[Repeated]:
    groups = by_key((entry.action, entry) for entry in of_thing)
    return [Repeated(entries, of_thing) for entries in groups.values()]


def change_behind(outages: Sequence[Period], candidates: Sequence[Repeated]) -> Repeated | None:
    """Return the repeated change that the outages follow most closely, if any."""
    best, best_lag_s = None, float("inf")
    for repeated in candidates:
        lag_s = lag_behind(outages, repeated)
        if lag_s is not None and lag_s < best_lag_s:
            best, best_lag_s = repeated, lag_s
    return best


def lag_behind(outages: Sequence[Period], repeated: Repeated) -> float | None:
    """Return how long outages begin after a repetition, on average; None if they do not fit it."""
    lags_s: dict[int, float] = {}
    for outage in outages[-OUTAGES_COMPARED:]:
        earlier = [entry for entry in repeated.entries if entry.age_s >= outage.began_s - EARLY_S]
        if not earlier:
            continue  # the journal may have forgotten it
        change = earlier[-1]
        for other in repeated.of_thing:
            is_over = change.age_s > other.age_s > outage.began_s + LATE_S
            if is_over and other.action != change.action:
                return None
        lags_s.setdefault(len(earlier), change.age_s - outage.began_s)
    if len(lags_s) < MIN_OUTAGES:
        return None
    # A client can miss an outage, but a change that is far more frequent fits any by chance.
    repetitions = max(lags_s) - min(lags_s) + 1
    if repetitions >= 2 * len(lags_s):
        return None
    return sum(lags_s.values()) / len(lags_s)


def without_single_changes(failures: Sequence[Period], evidence: Evidence) -> list[Period]:
    """Return the failures that have not begun right after a change, other than that of a loop."""
    looping = {repeated.entries[0].thing for repeated in repeated_changes(evidence)}
    ages_s = [entry.age_s for entry in entries_of(evidence) if entry.thing not in looping]
    unprovoked = []
    for failure in failures:
        if not any(-EARLY_S <= age_s - failure.began_s <= LATE_S for age_s in ages_s):
            unprovoked.append(failure)
    return unprovoked


def was_repaired(outage: Period, evidence: Evidence) -> bool:
    """Return whether somebody has changed a thing again since an outage began, as a repair does.

    The changes of a loop do not count.
    """
    looping = {repeated.entries[0].thing for repeated in repeated_changes(evidence)}
    for thing, entries in evidence.derived(by_thing).items():
        if thing not in looping and entries[0].age_s > outage.began_s > entries[-1].age_s:
            return True
    return False


def undone_change(outage: Period, evidence: Evidence) -> Entry | None:
    """Return the latest change before an outage whose thing was changed again after it began."""
    found = []
    for entries in evidence.derived(by_thing).values():
        before = [entry for entry in entries if entry.age_s >= outage.began_s - EARLY_S]
        later = entries[len(before) :]
        # A repair comes at about the time of the last drop, or after it.
        if before and later and later[0].age_s <= outage.ended_s + LATE_S:
            found.append(before[-1])
    return min(found, key=lambda entry: entry.age_s, default=None)
