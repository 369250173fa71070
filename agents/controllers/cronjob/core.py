"""CronJob: which Job is due, and which old ones to delete; a reconciler.

Source: k8s.io/kubernetes/pkg/controller/cronjob.  Of several missed times only the last is run.  A
Job's name is derived from its time, which prevents duplicates.
"""

from __future__ import annotations

import copy
import datetime
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.controllers.shared.core.actions import Action, Delete, Emit
from podwire.emulator.kube.apimachinery.cron import ScheduleError, parse_schedule, time_zone
from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.kube.apimachinery.objects import condition_of, name_of, namespace_of
from podwire.emulator.kube.client.meta import (
    format_time,
    is_deleting,
    object_reference,
    owner_reference,
    parse_time,
    uid_of,
)
from podwire.emulator.kube.client.resource import CRONJOBS, JOBS

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.emulator.kube.apimachinery.cron import Schedule
    from podwire.emulator.kube.apimachinery.objects import Object

SCHEDULED_AT: Final = "batch.kubernetes.io/cronjob-scheduled-timestamp"
# More missed times than this point to a wrong clock, and are reported.
MAX_MISSED: Final = 100
# Looking a moment after the time is due, so that it is not just before it (nextScheduleDelta).
MARGIN_S: Final = 0.1


class DueJob(NamedTuple):
    """A Job to be made, and the time it is for."""

    job: Object
    at: float


class CronPlan(NamedTuple):
    """Actions in order, then the Job that is due, then the status."""

    actions: tuple[Action, ...]
    due: DueJob | None
    status: Object
    again_s: float | None


class _Times(NamedTuple):
    schedule: Schedule
    zone: datetime.tzinfo

    def last_due(self, cron: Object, now: float, *, deadline: bool) -> float | None:
        """The last time that has no Job yet; with ``deadline`` only if it is not too late."""
        earliest = _earliest(cron)
        limit = cron["spec"].get("startingDeadlineSeconds")
        if deadline and limit is not None:
            earliest = max(earliest, now - float(limit))
        return self.schedule.latest(earliest, now, self.zone) if earliest <= now else None

    def next_s(self, cron: Object, now: float) -> float | None:
        """Seconds until the next time, None if there is none."""
        since = self.last_due(cron, now, deadline=False) or _earliest(cron)
        due = self.schedule.next_after(since, self.zone)
        return None if due is None else max(0.0, due - now) + MARGIN_S

    def has_too_many_missed(self, cron: Object, now: float) -> bool:
        """Whether more than ``MAX_MISSED`` times passed without a Job."""
        moment: float | None = _earliest(cron)
        limit = cron["spec"].get("startingDeadlineSeconds")
        if moment is not None and limit is not None:
            moment = max(moment, now - float(limit))
        for _ in range(MAX_MISSED + 1):
            moment = None if moment is None else self.schedule.next_after(moment, self.zone)
            if moment is None or moment > now:
                return False
        return True


def _earliest(cron: Object) -> float:
    last = (cron.get("status") or {}).get("lastScheduleTime")
    return parse_time(last or cron["metadata"].get("creationTimestamp"))


def next_start_s(cron: Object, now: float) -> float | None:
    """Seconds until the next time after a change of the schedule, which makes up for nothing."""
    try:
        return _times(cron).next_s(cron, now)
    except ScheduleError:
        return 0.0


def _times(cron: Object) -> _Times:
    zone = time_zone(cron["spec"].get("timeZone") or "")
    return _Times(parse_schedule(cron["spec"].get("schedule") or ""), zone)


class _Draft:
    """The actions and the status of a plan that is being computed."""

    def __init__(self, cron: Object, jobs: Sequence[Object]) -> None:
        self.jobs = {uid_of(job): job for job in jobs}
        self.status: Object = copy.deepcopy(cron.get("status") or {})
        self._outdated = _outdated(cron["spec"], jobs)
        self._reference = object_reference(cron, CRONJOBS)
        self._actions: list[Action] = []

    def emit(self, type_: str, reason: str, message: str) -> None:
        self._actions.append(Emit(self._reference, type_, reason, message))

    def forget(self, uid: str) -> None:
        active = self.status.get("active") or ()
        self.status["active"] = [ref for ref in active if ref.get("uid") != uid]

    def delete(self, job: Object) -> None:
        name = name_of(job)
        self._actions.append(Delete(JOBS, namespace_of(job), name, uid_of(job), "Background"))
        self.emit("Normal", "SuccessfulDelete", f"Deleted job {name}")
        self.forget(uid_of(job))

    def update_status(self) -> None:
        """Record the Jobs that have finished or disappeared."""
        active = {ref.get("uid"): ref for ref in self.status.get("active") or ()}
        for uid, job in self.jobs.items():
            ended = end_of(job)
            if ended is None:
                if uid not in active:
                    text = f"Saw a job that the controller did not create or forgot: {name_of(job)}"
                    self.emit("Warning", "UnexpectedJob", text)
                continue
            if uid in active:
                self.forget(uid)
                text = f"Saw completed job: {name_of(job)}, condition: {ended}"
                self.emit("Normal", "SawCompletedJob", text)
            done = (job.get("status") or {}).get("completionTime")
            if done and parse_time(done) > parse_time(self.status.get("lastSuccessfulTime")):
                self.status["lastSuccessfulTime"] = done
        for uid, ref in active.items():
            if uid not in self.jobs:
                self.emit("Normal", "MissingJob", f"Active job went missing: {ref['name']}")
                self.forget(uid)

    def finish(self, due: DueJob | None = None, again_s: float | None = None) -> CronPlan:
        """Delete the Jobs beyond the history limits, and return the plan."""
        for job in self._outdated:
            self.delete(job)
        if not self.status.get("active"):
            self.status.pop("active", None)
        return CronPlan(tuple(self._actions), due, self.status, again_s)


def plan_cronjob(cron: Object, jobs: Sequence[Object], now: float) -> CronPlan:
    """The next step of a CronJob that controls ``jobs``; those of its status must be among them.

    A Job that is in the status and not in ``jobs`` does not exist any more.
    """
    draft = _Draft(cron, jobs)
    draft.update_status()
    if is_deleting(cron):
        return draft.finish()
    spec = cron["spec"]
    try:
        zone = time_zone(spec.get("timeZone") or "")
    except ScheduleError as error:
        text = f"invalid timeZone: {quote(spec['timeZone'])}: {error}"
        draft.emit("Warning", "UnknownTimeZone", text)
        return draft.finish()
    if spec.get("suspend"):
        return draft.finish()
    try:
        times = _Times(parse_schedule(spec.get("schedule") or ""), zone)
    except ScheduleError as error:
        text = f"unparseable schedule: {quote(spec.get('schedule') or '')} : {error}"
        draft.emit("Warning", "UnparseableSchedule", text)
        return draft.finish()
    again_s = times.next_s(cron, now)
    at = times.last_due(cron, now, deadline=True)
    if at is None:
        missed = times.last_due(cron, now, deadline=False)
        if missed is not None:
            when = datetime.datetime.fromtimestamp(missed, datetime.UTC)
            text = f"{when:%a, %d %b %Y %H:%M:%S %z}"
            draft.emit("Warning", "MissSchedule", f"Missed scheduled time to start a job: {text}")
        return draft.finish(again_s=again_s)
    if times.has_too_many_missed(cron, now):
        text = (
            "too many missed start times. Set or decrease .spec.startingDeadlineSeconds or check "
            "clock skew"
        )
        draft.emit("Warning", "TooManyMissedTimes", text)
    running = draft.status.get("active") or []
    if any(ref["name"] == job_name(cron, at) for ref in running):
        return draft.finish(again_s=again_s)
    policy = spec.get("concurrencyPolicy")
    if policy == "Forbid" and running:
        text = (
            "Not starting job because prior execution is running and concurrency policy is Forbid"
        )
        draft.emit("Normal", "JobAlreadyActive", text)
        return draft.finish(again_s=again_s)
    if policy == "Replace":
        for ref in list(running):
            draft.delete(draft.jobs[ref["uid"]])
    return draft.finish(DueJob(make_job(cron, at, zone), at), again_s)


def end_of(job: Mapping[str, Any]) -> str | None:
    """``Complete`` or ``Failed``, None while it is not finished."""
    for type_ in ("Complete", "Failed"):
        condition = condition_of(job, type_)
        if condition is not None and condition.get("status") == "True":
            return type_
    return None


def _outdated(spec: Mapping[str, Any], jobs: Sequence[Object]) -> list[Object]:
    """Finished Jobs beyond the limits of the history, those that started first."""
    found: list[Object] = []
    for end, field in (
        ("Complete", "successfulJobsHistoryLimit"),
        ("Failed", "failedJobsHistoryLimit"),
    ):
        limit = spec.get(field)
        if limit is None:
            continue
        ended = [job for job in jobs if end_of(job) == end and not is_deleting(job)]
        ended.sort(key=lambda job: (_started(job), name_of(job)))
        found += ended[: max(0, len(ended) - int(limit))]
    return found


def _started(job: Mapping[str, Any]) -> float:
    start = (job.get("status") or {}).get("startTime")
    return parse_time(start) if start else float("inf")


def job_name(cron: Mapping[str, Any], at: float) -> str:
    """The name of the Job for a time."""
    return f"{name_of(cron)}-{int(at) // 60}"


def make_job(cron: Object, at: float, zone: datetime.tzinfo) -> Object:
    """The Job for a time."""
    template = copy.deepcopy(cron["spec"].get("jobTemplate") or {})
    meta = template.get("metadata") or {}
    when = datetime.datetime.fromtimestamp(at, zone).isoformat().replace("+00:00", "Z")
    metadata: Object = {
        "name": job_name(cron, at),
        "namespace": namespace_of(cron),
        "annotations": {**(meta.get("annotations") or {}), SCHEDULED_AT: when},
        "ownerReferences": [owner_reference(cron, CRONJOBS)],
    }
    if meta.get("labels"):
        metadata["labels"] = meta["labels"]
    return {
        "apiVersion": JOBS.api_version,
        "kind": JOBS.kind,
        "metadata": metadata,
        "spec": template.get("spec") or {},
    }


def with_started(status: Object, job: Object, at: float) -> Object:
    """The status once the Job for a time is there."""
    active = [*(status.get("active") or ()), object_reference(job, JOBS)]
    return {**status, "active": active, "lastScheduleTime": format_time(at)}
