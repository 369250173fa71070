"""When a CronJob starts a Job, and which Jobs it remembers."""

from __future__ import annotations

from typing import Any

from podwire.agents.controllers.cronjob.core import (
    SCHEDULED_AT,
    CronPlan,
    next_start_s,
    plan_cronjob,
    with_started,
)
from tests.support.cluster.controller_values import (
    NOW,
    Object,
    condition,
    events,
    obj,
    stamp,
    writes,
)

HOUR = 3600
DUE_NAME = f"web-{int(NOW) // 60}"


def hourly(*, status: Object | None = None, created: float = -1000, **spec: Any) -> Object:
    return obj(spec={"schedule": "0 * * * *", **spec}, status=status, created=created)


def finished(name: str, result: str = "Complete", **status: str) -> Object:
    return obj(name, status={"conditions": [condition(result)], **status})


def active(*names: str) -> Object:
    return {"active": [{"name": name, "uid": f"uid-{name}"} for name in names]}


def reasons(plan: CronPlan) -> list[str]:
    return [reason for _, reason, _ in events(plan)]


def test_a_job_is_due_on_the_hour_and_the_next_check_comes_just_after_the_next_one() -> None:
    assert plan_cronjob(hourly(), [], NOW - 0.5) == CronPlan((), None, {}, again_s=0.6)
    plan = plan_cronjob(hourly(), [], NOW)
    assert (plan.due.at, plan.again_s) == (NOW, HOUR + 0.1)
    assert plan_cronjob(hourly(status={"lastScheduleTime": stamp()}), [], NOW).due is None
    assert plan_cronjob(hourly(created=60), [], NOW).due is None
    assert next_start_s(hourly(schedule="0 0 30 2 *"), NOW) is None
    assert next_start_s(hourly(schedule="never"), NOW) == 0


def test_a_job_has_the_metadata_of_its_template_and_its_time_in_the_time_zone() -> None:
    template = {"metadata": {"labels": {"a": "1"}, "annotations": {"b": "2"}}, "spec": {"c": 3}}
    job = plan_cronjob(hourly(jobTemplate=template, timeZone="Asia/Tokyo"), [], NOW).due.job
    assert (job["metadata"]["name"], job["metadata"]["labels"]) == (DUE_NAME, {"a": "1"})
    assert job["metadata"]["annotations"] == {"b": "2", SCHEDULED_AT: "2027-01-15T17:00:00+09:00"}
    assert job["spec"] == {"c": 3}
    status = with_started(active("old"), obj("new"), NOW)
    assert [each["name"] for each in status["active"]] == ["old", "new"]
    assert with_started({}, obj("new"), NOW)["active"] == status["active"][1:]


def test_a_start_after_the_deadline_is_skipped_with_a_warning() -> None:
    assert plan_cronjob(hourly(startingDeadlineSeconds=60), [], NOW + 59).due.at == NOW
    late = plan_cronjob(hourly(startingDeadlineSeconds=60), [], NOW + 61)
    message = "Missed scheduled time to start a job: Fri, 15 Jan 2027 08:00:00 +0000"
    assert (late.due, events(late)) == (None, [("Warning", "MissSchedule", message)])
    assert late.again_s == HOUR - 61 + 0.1


def test_more_than_100_missed_starts_within_the_deadline_are_reported() -> None:
    def warnings(missed: int, **spec: int) -> list[str]:
        plan = plan_cronjob(hourly(created=-missed * HOUR, **spec), [], NOW)
        assert plan.due.at == NOW
        return reasons(plan)

    assert (warnings(100), warnings(101)) == ([], ["TooManyMissedTimes"])
    assert warnings(101, startingDeadlineSeconds=60) == []
    assert warnings(101, startingDeadlineSeconds=200 * HOUR) == ["TooManyMissedTimes"]


def test_no_job_starts_twice_or_for_a_cron_job_that_is_suspended_deleted_or_invalid() -> None:
    started = plan_cronjob(hourly(status=active("a", DUE_NAME)), [obj("a"), obj(DUE_NAME)], NOW)
    assert (started.due, started.actions) == (None, ())
    for cron in (hourly(suspend=True), obj(spec=hourly()["spec"], deleting=True)):
        assert plan_cronjob(cron, [], NOW) == CronPlan((), None, {}, None)
    [(_, _, message)] = events(plan_cronjob(hourly(schedule=None), [], NOW))
    assert message.startswith('unparseable schedule: "" : ')


def test_the_concurrency_policy_applies_only_while_a_job_is_active() -> None:
    def outcome(policy: str, *running: str) -> tuple[bool, list[str], bool]:
        cron = hourly(concurrencyPolicy=policy, status=active(*running))
        plan = plan_cronjob(cron, [obj(name) for name in running], NOW)
        return plan.due is not None, reasons(plan), "active" in plan.status

    assert outcome("Allow", "a") == (True, [], True)
    assert outcome("Forbid") == (True, [], False)
    assert outcome("Forbid", "a") == (False, ["JobAlreadyActive"], True)
    assert outcome("Replace", "a", "b") == (True, ["SuccessfulDelete"] * 2, False)


def test_the_status_keeps_running_jobs_and_the_time_of_the_latest_success() -> None:
    jobs = [
        obj("running", status={"conditions": [condition("Complete", "False")]}),
        finished("latest", completionTime=stamp(-5)),
        finished("earlier", completionTime=stamp(-9)),
        finished("failed", "Failed"),
    ]
    cron = hourly(suspend=True, status=active("running", "latest", "failed", "gone"))
    plan = plan_cronjob(cron, jobs, NOW)
    assert plan.status == active("running") | {"lastSuccessfulTime": stamp(-5)}
    assert [message for _, _, message in events(plan)] == [
        "Saw completed job: latest, condition: Complete",
        "Saw completed job: failed, condition: Failed",
        "Active job went missing: gone",
    ]


def test_each_history_limit_keeps_the_jobs_that_started_last() -> None:
    def deleted(**limits: int) -> list[str]:
        jobs = [
            finished("a-never-started", "Failed"),
            finished("b-newer", "Failed", startTime=stamp(-1)),
            finished("c-older", "Failed", startTime=stamp(-2)),
            finished("complete"),
            obj("leaving", status={"conditions": [condition("Failed")]}, deleting=True),
        ]
        return [each.name for each in writes(plan_cronjob(hourly(**limits), jobs, NOW))]

    assert deleted(failedJobsHistoryLimit=1) == ["c-older", "b-newer"]
    assert deleted(successfulJobsHistoryLimit=0, failedJobsHistoryLimit=4) == ["complete"]
