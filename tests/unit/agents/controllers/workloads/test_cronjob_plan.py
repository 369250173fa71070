"""A CronJob has one Job for each time, and makes up for the last missed one only."""

from __future__ import annotations

import datetime
import random
from typing import Any

from podwire.agents.controllers.cronjob.core import (
    CronPlan,
    job_name,
    next_start_s,
    plan_cronjob,
    with_started,
)
from podwire.agents.controllers.shared.core.actions import Delete, Emit
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.meta import format_time

Object = dict[str, Any]
# 10:00 of a day in 2023.
NOON = datetime.datetime(2023, 11, 15, 10, tzinfo=datetime.UTC).timestamp()


def cron(created_s_ago: float = 0, **spec: Any) -> Object:
    meta = {"name": "tick", "namespace": "default", "uid": "c"}
    meta["creationTimestamp"] = format_time(NOON - created_s_ago)
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"template": {"spec": {}}}}
    defaults = {
        "schedule": "*/5 * * * *",
        "concurrencyPolicy": "Allow",
        "successfulJobsHistoryLimit": 3,
        "failedJobsHistoryLimit": 1,
        "jobTemplate": template,
    }
    return {"metadata": meta, "spec": defaults | spec}


def told(plan: CronPlan) -> list[tuple[str, str]]:
    return [(a.reason, a.message) for a in plan.actions if isinstance(a, Emit)]


def finish(job: Object, at: float, end: str = "Complete") -> None:
    job["status"] = {
        "startTime": format_time(at - 1),
        "completionTime": format_time(at),
        "conditions": [{"type": end, "status": "True"}],
    }


class Cluster:
    """A CronJob whose plans are applied immediately."""

    def __init__(self, cron: Object) -> None:
        self.cron = cron
        self.jobs: dict[str, Object] = {}
        self.made: list[tuple[str, float]] = []

    def step(self, now: float) -> CronPlan:
        plan = plan_cronjob(self.cron, [*self.jobs.values()], now)
        for action in plan.actions:
            if isinstance(action, Delete):
                del self.jobs[action.name]
        status = plan.status
        if plan.due is not None:
            job = plan.due.job
            assert name_of(job) not in self.jobs, "a time has two Jobs"
            job["metadata"]["uid"] = name_of(job)
            self.jobs[name_of(job)] = job
            self.made.append((name_of(job), plan.due.at))
            status = with_started(status, job, plan.due.at)
        self.cron["status"] = status
        return plan


def test_a_job_is_created_when_due_and_named_after_its_time() -> None:
    cluster = Cluster(cron(timeZone="Europe/Berlin"))
    assert cluster.step(NOON).again_s == 300.1
    assert cluster.made == []
    plan = cluster.step(NOON + 300.1)
    assert plan.due is not None
    meta = plan.due.job["metadata"]
    assert meta["name"] == f"tick-{int(NOON + 300) // 60}"
    assert meta["labels"] == {"a": "b"}
    (when,) = meta["annotations"].values()
    assert when == "2023-11-15T11:05:00+01:00"
    assert cluster.cron["status"]["lastScheduleTime"] == "2023-11-15T10:05:00Z"
    assert [ref["name"] for ref in cluster.cron["status"]["active"]] == [meta["name"]]
    assert cluster.step(NOON + 301).due is None


def test_only_the_last_missed_time_is_caught_up_and_only_within_the_deadline() -> None:
    late = plan_cronjob(cron(created_s_ago=3600), [], NOON + 60)
    assert late.due is not None
    assert late.due.at == NOON
    assert told(late) == []
    long_ago = plan_cronjob(cron(created_s_ago=86400), [], NOON + 60)
    assert [reason for reason, _ in told(long_ago)] == ["TooManyMissedTimes"]
    assert long_ago.due is not None
    missed = plan_cronjob(cron(created_s_ago=3600, startingDeadlineSeconds=30), [], NOON + 60)
    assert missed.due is None
    text = "Missed scheduled time to start a job: Wed, 15 Nov 2023 10:00:00 +0000"
    assert told(missed) == [("MissSchedule", text)]
    assert missed.again_s == 240.1


def test_forbid_waits_and_replace_deletes() -> None:
    waits = Cluster(cron(concurrencyPolicy="Forbid"))
    waits.step(NOON + 300)
    assert told(waits.step(NOON + 600))[0][0] == "JobAlreadyActive"
    finish(next(iter(waits.jobs.values())), NOON + 620)
    waits.step(NOON + 620)
    assert [at - NOON for _, at in waits.made] == [300, 600]
    replaces = Cluster(cron(concurrencyPolicy="Replace"))
    replaces.step(NOON + 300)
    (first,) = replaces.jobs
    assert told(replaces.step(NOON + 600)) == [("SuccessfulDelete", f"Deleted job {first}")]
    assert [*replaces.jobs] == [job_name(replaces.cron, NOON + 600)]
    assert len(replaces.cron["status"]["active"]) == 1


def test_history_keeps_the_newest_and_the_status_their_end() -> None:
    cluster = Cluster(cron(successfulJobsHistoryLimit=1, failedJobsHistoryLimit=0))
    for number, end in enumerate(("Complete", "Failed", "Complete"), 1):
        at = NOON + 300 * number
        cluster.step(at)
        name = job_name(cluster.cron, at)
        finish(cluster.jobs[name], at + 10, end)
        seen = told(cluster.step(at + 10))[0]
        assert seen == ("SawCompletedJob", f"Saw completed job: {name}, condition: {end}")
    assert [*cluster.jobs] == [job_name(cluster.cron, NOON + 900)]
    assert cluster.cron["status"] == {
        "lastScheduleTime": format_time(NOON + 900),
        "lastSuccessfulTime": format_time(NOON + 910),
    }


def test_missing_and_unexpected_jobs_are_reported() -> None:
    cluster = Cluster(cron())
    cluster.step(NOON + 300)
    (name,) = cluster.jobs
    del cluster.jobs[name]
    assert told(cluster.step(NOON + 310)) == [("MissingJob", f"Active job went missing: {name}")]
    cluster.jobs["mine"] = {"metadata": {"name": "mine", "namespace": "default", "uid": "m"}}
    assert told(cluster.step(NOON + 320))[0][0] == "UnexpectedJob"
    assert "active" not in cluster.cron["status"]


def test_a_cronjob_that_cannot_run_reports_why() -> None:
    assert plan_cronjob(cron(suspend=True), [], NOON + 900)[1:] == (None, {}, None)
    unknown = told(plan_cronjob(cron(timeZone="X"), [], NOON))
    assert unknown == [("UnknownTimeZone", 'invalid timeZone: "X": unknown time zone X')]
    (wrong,) = told(plan_cronjob(cron(schedule="x"), [], NOON))
    assert wrong[0] == "UnparseableSchedule"


def test_a_new_schedule_catches_up_on_nothing() -> None:
    assert next_start_s(cron(created_s_ago=86400, schedule="0 * * * *"), NOON + 600) == 3000.1


def test_weeks_with_stops_and_slow_jobs_have_one_job_for_each_time() -> None:
    """Whatever the controller misses: no time twice, none of the future, and policies hold."""
    rng = random.Random(5)
    for policy in ("Allow", "Forbid", "Replace"):
        cluster = Cluster(cron(concurrencyPolicy=policy, schedule="*/7 1-22 * * *"))
        now = NOON
        for _ in range(100):
            plan = cluster.step(now)
            running = [job for job in cluster.jobs.values() if "status" not in job]
            assert policy == "Allow" or len(running) <= 1
            assert len(cluster.jobs) - len(running) <= 4
            assert plan.again_s is not None
            now += rng.choice([plan.again_s, rng.uniform(0, 900), rng.uniform(0, 90000)])
            for job in running:
                if rng.random() < 0.4:
                    finish(job, now, rng.choice(["Complete", "Failed"]))
        times = [at for _, at in cluster.made]
        assert times == sorted(set(times))
        assert len(times) > 16
