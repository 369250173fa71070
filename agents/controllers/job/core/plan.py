"""The next step of a Job: pods to create and to delete, and its status; a reconciler."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from podwire.agents.controllers.job.core.facts import Facts
from podwire.agents.controllers.job.core.indexes import format_indexes
from podwire.agents.controllers.job.core.outcome import REACHED, End, deadline_s, find_end
from podwire.agents.controllers.job.core.pod_counts import (
    MAX_UNCOUNTED,
    Tally,
    has_failed,
    is_tracked,
    uids,
)
from podwire.agents.controllers.job.core.pods import Changes, NewPod, plan_pods
from podwire.agents.controllers.job.core.policies import match_failure
from podwire.agents.controllers.shared.core.actions import soonest
from podwire.agents.controllers.shared.core.pods import is_active, is_ready, phase_of
from podwire.emulator.kube.apimachinery.objects import condition_of
from podwire.emulator.kube.client.meta import format_time, is_deleting, parse_time, uid_of

if TYPE_CHECKING:
    from collections.abc import Container, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object


class Event(NamedTuple):
    """An event about the Job."""

    type: str
    reason: str
    message: str


class JobPlan(NamedTuple):
    """What to do: first the pods, then ``status``, ``release``, ``final_status``, ``events``."""

    status: Object
    """To be written before ``release``, if that is not empty."""
    final_status: Object
    track: tuple[Object, ...] = ()
    """These pods get the finalizer that they lack."""
    create: tuple[NewPod, ...] = ()
    delete: tuple[Object, ...] = ()
    drop: tuple[Object, ...] = ()
    """To be deleted without being counted: they lose their finalizers, too."""
    release: tuple[Object, ...] = ()
    """These lose their finalizers, and are counted."""
    events: tuple[Event, ...] = ()
    again_s: float | None = None
    expired: bool = False
    """Finished for longer than ttlSecondsAfterFinished: the Job itself is to be deleted."""


def plan_job(
    job: Object,
    pods: Sequence[Object],
    now: float,
    *,
    settled: bool = True,
    released: Container[str] = frozenset(),
) -> JobPlan:
    """The next step of a Job that controls ``pods``.

    Without ``settled`` there may be more pods than these, so none is made and the Job does not
    end.  ``released`` are uids of pods without their finalizers, though they still show it.
    """
    if (done := _finished_at(job)) is not None:
        return _after_the_end(job, pods, done, now, released)
    facts = Facts(job, pods, now, released)
    outcome = _Outcome(facts)
    end = find_end(facts)
    if end is not None:
        outcome.lose(facts.active)
        plan = outcome.plan(end if settled else None)
        return plan._replace(track=tuple(facts.untracked), delete=tuple(facts.active))
    manages = settled and not is_deleting(job)
    changes = plan_pods(facts) if manages else Changes()
    outcome.lose(changes.delete)
    outcome.active += len(changes.create)
    wanted = 1 if facts.completions is None else facts.completions
    if facts.succeeded >= wanted and not outcome.active:
        end = REACHED
    elif manages:
        outcome.note_suspension()
    return outcome.plan(end)._replace(
        track=tuple(facts.untracked),
        create=changes.create,
        drop=changes.delete,
        again_s=soonest(changes.again_s, deadline_s(facts)),
    )


def without_new(status: Object, plan: JobPlan) -> Object:
    """A status of the plan if its pods could not be made."""
    active = int(status.get("active") or 0) - len(plan.create)
    out = {key: value for key, value in status.items() if key != "active"}
    return out | ({"active": active} if active else {})


def _after_the_end(
    job: Object, pods: Sequence[Object], done: float, now: float, released: Container[str]
) -> JobPlan:
    ttl_s = job["spec"].get("ttlSecondsAfterFinished")
    left_s = None if ttl_s is None else done + float(ttl_s) - now
    status = dict(job.get("status") or {})
    if left_s is not None and left_s <= 0:
        return JobPlan(status, status, expired=True)
    # Pods that were made just before the end appear only now.
    return JobPlan(
        status,
        status,
        delete=tuple(filter(is_active, pods)),
        release=tuple(pod for pod in pods if is_tracked(pod) and uid_of(pod) not in released),
        again_s=left_s,
    )


class _Outcome:
    """The status as it will be once the plan is carried out."""

    def __init__(self, facts: Facts) -> None:
        self._facts = facts
        self._start = facts.start
        self._conditions = list(facts.known.get("conditions") or ())
        self._events: list[Event] = []
        self.active = len(facts.active)
        self._ready = sum(map(is_ready, facts.active))
        self._terminating = facts.terminating

    def lose(self, pods: Sequence[Object]) -> None:
        """Active pods are deleted."""
        self.active -= len(pods)
        self._ready -= sum(map(is_ready, pods))
        self._terminating += len(pods)

    def note_suspension(self) -> None:
        """Record that the Job was suspended or resumed, if that has changed."""
        facts = self._facts
        known = condition_of(facts.job, "Suspended")
        if (known is not None and known.get("status") == "True") == facts.suspended:
            return
        event = "Suspended" if facts.suspended else "Resumed"
        text = f"Job {event.lower()}"
        status = "True" if facts.suspended else "False"
        new = _condition("Suspended", f"Job{event}", text, facts.now, status=status)
        self._conditions = [c for c in self._conditions if c["type"] != "Suspended"] + [new]
        self._events.append(Event("Normal", event, text))
        if not facts.suspended:
            self._start = format_time(facts.now)

    def plan(self, end: End | None) -> JobPlan:
        """Count terminated pods, and finish the Job if none is left."""
        now = self._facts.now
        release, tally = self._releases(end)
        if end is not None and condition_of(self._facts.job, end.first) is None:
            self._conditions.append(_condition(end.first, end.reason, end.message, now))
        status = self._status(tally)
        tally = tally.without(uids(release))
        final = self._status(tally)
        is_over = not (self._terminating or tally.uncounted_succeeded or tally.uncounted_failed)
        if end is not None and is_over and len(release) < MAX_UNCOUNTED:
            last = _condition(end.last, end.reason, end.message, now)
            final["conditions"] = [*self._conditions, last]
            if end.succeeds:
                final["completionTime"] = format_time(now)
                self._events.append(Event("Normal", "Completed", "Job completed"))
            else:
                self._events.append(Event("Warning", end.reason, end.message))
        return JobPlan(status, final, release=tuple(release), events=tuple(self._events))

    def _releases(self, end: End | None) -> tuple[list[Object], Tally]:
        """Pods to count now, and the tally with their uids."""
        facts = self._facts
        succeeded = dict.fromkeys(facts.tally.uncounted_succeeded)
        failed = dict.fromkeys(facts.tally.uncounted_failed)
        fails = end is not None and not end.succeeds
        is_over = end is not None or is_deleting(facts.job)
        kept = uids(facts.replaceable.values())
        release: list[Object] = []
        for pod in facts.tracked:
            uid, is_done = uid_of(pod), phase_of(pod) == "Succeeded"
            is_lost = has_failed(facts.spec, pod)
            if not (is_over or is_done or (is_lost and uid not in kept)):
                continue
            release.append(pod)
            if is_done:
                if not facts.is_indexed and uid not in failed:
                    succeeded[uid] = None
            elif (
                (is_lost or fails)
                and facts.has_place(pod)
                and match_failure(facts.spec, pod).counts
            ):
                failed[uid] = None
            if len(release) == MAX_UNCOUNTED:
                break
        return release, facts.tally._replace(
            uncounted_succeeded=tuple(succeeded), uncounted_failed=tuple(failed)
        )

    def _status(self, tally: Tally) -> Object:
        facts = self._facts
        status: Object = {}
        if self._conditions:
            status["conditions"] = self._conditions
        if self._start:
            status["startTime"] = self._start
        numbers = {
            "active": self.active,
            "succeeded": facts.succeeded if facts.is_indexed else tally.succeeded,
            "failed": tally.failed,
        }
        # Go's omitempty: a zero is not written, but that of a pointer is.
        status |= {name: number for name, number in numbers.items() if number}
        status |= {"ready": self._ready, "terminating": self._terminating}
        if facts.succeeded_indexes:
            status["completedIndexes"] = format_indexes(facts.succeeded_indexes)
        if facts.per_index:
            status["failedIndexes"] = format_indexes(facts.failed_indexes)
        uncounted = {"succeeded": tally.uncounted_succeeded, "failed": tally.uncounted_failed}
        status["uncountedTerminatedPods"] = {k: list(v) for k, v in uncounted.items() if v}
        return status


def _condition(
    type_: str, reason: str, message: str, now: float, *, status: str = "True"
) -> Object:
    at = format_time(now)
    return {
        "type": type_,
        "status": status,
        "reason": reason,
        "message": message,
        "lastProbeTime": at,
        "lastTransitionTime": at,
    }


def _finished_at(job: Mapping[str, Any]) -> float | None:
    for type_ in ("Complete", "Failed"):
        condition = condition_of(job, type_)
        if condition is not None and condition.get("status") == "True":
            return parse_time(condition.get("lastTransitionTime"))
    return None
