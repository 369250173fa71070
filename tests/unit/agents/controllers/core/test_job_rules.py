"""How a Job counts its pods, when it creates and deletes them, and when it finishes."""

from __future__ import annotations

import random
from typing import Any

import pytest

from podwire.agents.controllers.job.core import pod_counts
from podwire.agents.controllers.job.core.indexes import (
    INDEX,
    format_indexes,
    index_of,
    parse_indexes,
)
from podwire.agents.controllers.job.core.plan import Event, JobPlan, plan_job, without_new
from podwire.agents.controllers.job.core.pod_counts import FAILURES, FINALIZER, IGNORED_FAILURES
from podwire.agents.controllers.job.core.pods import NewPod, make_pod
from podwire.agents.controllers.job.core.policies import Match, match_failure, met_success_rule
from tests.support.cluster.controller_values import (
    NOW,
    TEMPLATE,
    Object,
    condition,
    controller_reference,
    names,
    obj,
    pod,
    stamp,
)

STARTED = {"startTime": stamp(-100), "uncountedTerminatedPods": {}}
IDLE = STARTED | {"ready": 0, "terminating": 0}
INDEXED = {"completionMode": "Indexed", "completions": 4, "parallelism": 4}
PER_INDEX = INDEXED | {"backoffLimitPerIndex": 1}


def job(*, status: Object | None = None, deleting: bool = False, **spec: Any) -> Object:
    spec = {"template": TEMPLATE, **spec}
    return obj(spec=spec, status=STARTED | (status or {}), deleting=deleting)


def job_pod(
    name: str = "pod",
    phase: str = "Running",
    *,
    index: int | None = None,
    failures: int = 0,
    ignored: int = 0,
    tracked: bool = True,
    **fields: Any,
) -> Object:
    annotations = {FAILURES: str(failures), IGNORED_FAILURES: str(ignored)}
    if index is not None:
        annotations[INDEX] = str(index)
    fields.setdefault("ownerReferences", [controller_reference(kind="Job")])
    finalizers = [FINALIZER] if tracked else None
    return pod(name, phase=phase, annotations=annotations, finalizers=finalizers, **fields)


def exits(*codes: int, field: str = "containerStatuses") -> Object:
    statuses = [
        {"name": f"c{number}", "state": {"terminated": {"exitCode": code}}}
        for number, code in enumerate(codes)
    ]
    return {field: statuses}


def on_exit(action: str, *values: int, operator: str = "In", **fields: str) -> Object:
    codes = {"operator": operator, "values": list(values), **fields}
    return {"rules": [{"action": action, "onExitCodes": codes}]}


def step(owner: Object, *pods: Object, **options: Any) -> JobPlan:
    return plan_job(owner, pods, NOW, **options)


def conditions(plan: JobPlan) -> list[tuple[str, str]]:
    return [(each["type"], each["reason"]) for each in plan.final_status.get("conditions", ())]


def failure(reason: str) -> list[tuple[str, str]]:
    return [("FailureTarget", reason), ("Failed", reason)]


def ordinals(plan: JobPlan) -> list[int | None]:
    return [each.ordinal for each in plan.create]


def test_every_set_of_indexes_survives_its_short_form() -> None:
    for bits in range(64):
        indexes = [index for index in range(6) if bits >> index & 1]
        parts = parse_indexes(format_indexes(indexes), completions=6)
        assert [index for part in parts for index in part] == indexes
    assert format_indexes({9, 0, 1, 3, 4, 5, 7}) == "0,1,3-5,7,9"


def test_indexes_beyond_the_completions_and_malformed_ones_are_ignored() -> None:
    assert [list(part) for part in parse_indexes("1,3-9,12", 5)] == [[1], [3, 4], []]
    assert parse_indexes("1,x", 5) == parse_indexes(None, 5) == ()
    texts = ("0", "4", "5", "-1", "")
    found = [index_of(obj(annotations={INDEX: text}), 5) for text in texts]
    assert found == [0, 4, None, None, None]


def test_a_new_job_starts_one_pod_unless_its_pods_are_unknown_or_it_is_deleted() -> None:
    status = IDLE | {"startTime": stamp(), "active": 1}
    assert step(obj(spec={"template": TEMPLATE})) == JobPlan(status, status, create=(NewPod(),))
    assert step(job(), settled=False) == step(job(deleting=True)) == JobPlan(IDLE, IDLE)


def test_pods_that_could_not_be_created_are_not_active() -> None:
    plan = step(job(parallelism=3), job_pod())
    assert without_new(plan.status, plan) == IDLE | {"active": 1, "ready": 1}
    assert without_new(IDLE | {"active": 2}, plan) == IDLE
    assert without_new(IDLE, JobPlan(IDLE, IDLE)) == IDLE


def test_surplus_pods_are_deleted_without_being_counted() -> None:
    old, new, newest = job_pod("old"), job_pod("new", created=-9), job_pod("newest", ready=False)
    status = IDLE | {"active": 1, "ready": 1, "terminating": 2}
    assert step(job(), old, new, newest) == JobPlan(status, status, drop=(newest, new))
    done = job(completions=1, status={"succeeded": 2})
    assert step(done, old).drop == (old,)


def test_one_pass_changes_and_counts_at_most_500_pods() -> None:
    assert len(step(job(parallelism=501)).create) == 500
    succeeded = job_pod(phase="Succeeded")
    many = [
        succeeded | {"metadata": {**succeeded["metadata"], "uid": str(number)}}
        for number in range(501)
    ]
    plan = step(job(completions=501), *many)
    assert (len(plan.release), plan.final_status["succeeded"]) == (500, 500)
    assert conditions(plan) == [("SuccessCriteriaMet", "CompletionsReached")]


def test_a_finished_pod_is_listed_then_released_then_counted() -> None:
    good, bad = job_pod("good", "Succeeded", since=-1), job_pod("bad", "Failed")
    listed = {"succeeded": ["uid-good"], "failed": ["uid-bad"]}
    counts = IDLE | {"active": 1, "ready": 1, "succeeded": 2, "failed": 3}
    before = counts | {"uncountedTerminatedPods": listed}
    after = counts | {"succeeded": 3, "failed": 4}
    pods = job_pod("busy"), good, bad
    expected = JobPlan(before, after, release=(good, bad))

    assert step(job(completions=4, status=counts), *pods) == expected
    interrupted = job(completions=4, backoffLimit=4, status=before)
    assert step(interrupted, *pods) == expected
    assert step(interrupted, *pods, released={"uid-good", "uid-bad"}) == JobPlan(after, after)


def test_listed_pods_count_towards_the_limits() -> None:
    listed = {"uncountedTerminatedPods": {"failed": ["uid-pod"]}, "failed": 1}
    plan = step(job(backoffLimit=1, status=listed), job_pod(phase="Failed"))
    assert conditions(plan) == failure("BackoffLimitExceeded")
    listed = {"uncountedTerminatedPods": {"succeeded": ["uid-pod"]}}
    assert conditions(step(job(status=listed), job_pod(phase="Succeeded")))[-1][0] == "Complete"


def test_a_pod_that_was_listed_as_failed_cannot_succeed_any_more() -> None:
    owner = job(status={"uncountedTerminatedPods": {"failed": ["uid-pod"]}})
    status = step(owner, job_pod(phase="Succeeded", deleting=True)).final_status
    assert (status.get("succeeded"), status["failed"]) == (None, 1)


def test_active_and_adopted_pods_get_the_finalizer_but_counted_ones_do_not() -> None:
    pods = [
        job_pod("has it"),
        job_pod("active", tracked=False),
        job_pod("adopted", "Succeeded", tracked=False, ownerReferences=[]),
        job_pod("counted", "Succeeded", tracked=False),
        job_pod("dropped", tracked=False),
    ]
    plan = step(job(completions=9, parallelism=3), *pods, released={"uid-dropped"})
    assert (names(plan.track), names(plan.release)) == (["active", "adopted"], ["adopted"])


def test_a_status_of_an_earlier_release_never_counts_less_than_it_did() -> None:
    def counts(*phases: str, **status: int) -> tuple[int | None, int | None]:
        pods = [job_pod(phase, phase, tracked=False) for phase in phases]
        owner = job(completions=9) | {"status": {"startTime": stamp(), **status}}
        final = step(owner, *pods, job_pod("new", "Failed")).final_status
        return final.get("succeeded"), final.get("failed")

    assert counts() == (None, 1)
    assert counts("Succeeded", "Failed", "Failed") == (1, 3)
    assert counts("Succeeded", "Failed", succeeded=3, failed=4) == (3, 5)


def test_a_job_that_is_being_deleted_releases_its_pods_without_counting_them() -> None:
    plan = step(job(deleting=True), job_pod())
    assert (names(plan.release), plan.final_status.get("failed")) == (["pod"], None)


def test_a_complete_job_has_both_conditions_a_completion_time_and_an_event() -> None:
    plan = step(job(), job_pod(phase="Succeeded"))
    fields = {
        "since": 0,
        "lastProbeTime": stamp(),
        "reason": "CompletionsReached",
        "message": "Reached expected number of succeeded pods",
    }
    met, complete = condition("SuccessCriteriaMet", **fields), condition("Complete", **fields)
    assert plan.status["conditions"] == [met]
    result = {"conditions": [met, complete], "completionTime": stamp(), "succeeded": 1}
    assert plan.final_status == IDLE | result
    assert plan.events == (Event("Normal", "Completed", "Job completed"),)


def test_a_failing_job_deletes_and_counts_its_pods_and_fails_when_they_are_gone() -> None:
    owner = job(status={"failed": 7})
    plan = step(owner, job_pod(tracked=False))
    assert names(plan.track) == names(plan.delete) == names(plan.release) == ["pod"]
    assert (plan.final_status["failed"], plan.final_status["terminating"]) == (8, 1)
    assert (conditions(plan), plan.events) == ([("FailureTarget", "BackoffLimitExceeded")], ())

    last = step(job(backoffLimit=99, status=plan.final_status))
    assert conditions(last) == failure("BackoffLimitExceeded")
    message = "Job has reached the specified backoff limit"
    assert last.events == (Event("Warning", "BackoffLimitExceeded", message),)
    assert "completionTime" not in last.final_status
    assert conditions(step(owner, settled=False)) == conditions(step(job(status={"failed": 6})))


def test_a_condition_that_is_false_does_not_finish_a_job() -> None:
    status = {"conditions": [condition("FailureTarget", "False"), condition("Failed", "False")]}
    assert step(job(status=status)).create == (NewPod(),)


def test_a_finished_job_only_cleans_up_until_its_time_to_live_is_over() -> None:
    status = STARTED | {"conditions": [condition("Failed", since=-10)]}
    late, counted = job_pod("late"), job_pod("counted", "Failed", tracked=False)
    pods = late, counted, job_pod("released", "Failed")
    plan = step(job(status=status, ttlSecondsAfterFinished=11), *pods, released={"uid-released"})
    assert plan == JobPlan(status, status, delete=(late,), release=(late,), again_s=1)
    expired = step(job(status=status, ttlSecondsAfterFinished=10), late)
    assert expired == JobPlan(status, status, expired=True)


@pytest.mark.parametrize(
    ("policy", "limit", "restarts", "fails"),
    [
        ("OnFailure", 4, 1, False),
        ("OnFailure", 4, 2, True),
        ("OnFailure", 0, 0, False),
        ("Never", 0, 2, False),
    ],
)
def test_restarts_of_unfinished_pods_count_towards_the_limit(
    policy: str, limit: int, restarts: int, fails: bool
) -> None:
    counts = [{"restartCount": restarts}, {}]
    status = {"initContainerStatuses": counts, "containerStatuses": counts}
    owner = job(completions=5, backoffLimit=limit, template={"spec": {"restartPolicy": policy}})
    pods = job_pod("done", "Succeeded", status=status), job_pod(status=status), job_pod("new")
    assert bool(conditions(step(owner, *pods))) is fails


def test_the_first_restart_exceeds_a_limit_of_zero() -> None:
    owner = job(backoffLimit=0, template={"spec": {"restartPolicy": "OnFailure"}})
    plan = step(owner, job_pod(status={"containerStatuses": [{"restartCount": 1}]}))
    assert conditions(plan) == [("FailureTarget", "BackoffLimitExceeded")]


def test_the_deadline_counts_from_the_start_and_not_while_the_job_is_suspended() -> None:
    assert step(job(activeDeadlineSeconds=101)).again_s == 1
    assert conditions(step(job(activeDeadlineSeconds=100))) == failure("DeadlineExceeded")
    suspended = step(job(activeDeadlineSeconds=100, suspend=True))
    assert (conditions(suspended), suspended.again_s) == ([("Suspended", "JobSuspended")], None)


def test_suspending_and_resuming_are_each_reported_once() -> None:
    foreign = condition("Foreign", reason="Kept")
    suspended = step(job(suspend=True, status={"conditions": [foreign]}))
    assert suspended.events == (Event("Normal", "Suspended", "Job suspended"),)
    assert suspended.status["startTime"] == stamp(-100)
    assert step(job(suspend=True, status=suspended.status)).events == ()
    assert step(job(suspend=True), settled=False).events == ()

    resumed = step(job(status=suspended.status))
    assert resumed.events == (Event("Normal", "Resumed", "Job resumed"),)
    assert conditions(resumed) == [("Foreign", "Kept"), ("Suspended", "JobResumed")]
    assert resumed.status["startTime"] == stamp()
    assert step(job(status=resumed.status)).events == ()
    assert "startTime" not in step(obj(spec={"template": TEMPLATE, "suspend": True})).status


def test_the_backoff_doubles_with_each_failure_since_the_last_success() -> None:
    def wait_s(*pods: Object) -> float | None:
        plan = step(job(completions=9), *pods)
        assert bool(plan.create) is (plan.again_s is None)
        return plan.again_s

    def failed(since: float) -> Object:
        return job_pod(f"failed{since}", "Failed", since=since, tracked=False)

    def succeeded(since: float) -> Object:
        return job_pod(f"succeeded{since}", "Succeeded", since=since)

    assert (wait_s(failed(-9)), wait_s(failed(-10))) == (1, None)
    assert wait_s(failed(-3), failed(-50), failed(-60)) == 37
    assert wait_s(failed(-3), succeeded(-50), failed(-50), failed(-60), succeeded(-70)) == 7
    assert wait_s(job_pod(deleting=True)) == 10
    assert wait_s(job_pod(deleting=True, tracked=False)) is None


def test_a_pod_ends_with_its_last_container_its_readiness_or_its_deletion() -> None:
    def ended(offset_s: float) -> Object:
        return {"state": {"terminated": {"finishedAt": stamp(offset_s)}}}

    unready = [condition("Initialized", "False", -1), condition("Ready", "False", -7)]
    for status, expected in (
        ({"containerStatuses": [ended(-2), ended(-3)], "conditions": unready}, -2),
        ({"containerStatuses": [ended(-2), {}], "conditions": unready}, -7),
        ({"conditions": [condition("Ready")]}, -1000),
    ):
        assert pod_counts.ended_at(obj(status=status)) == NOW + expected
    assert pod_counts.ended_at(obj(deleting=True, deletionGracePeriodSeconds=30)) == NOW - 30
    assert pod_counts.ended_at(obj(deleting=True)) == NOW


@pytest.mark.parametrize(
    "spec", [{"podReplacementPolicy": "Failed"}, {"podFailurePolicy": on_exit("Count", 1)}]
)
def test_a_terminating_pod_may_keep_its_place_until_it_has_exited(spec: Object) -> None:
    leaving = job_pod(index=0, deleting=True)
    assert pod_counts.has_failed({}, leaving)
    assert not pod_counts.has_failed(spec, leaving)
    assert not pod_counts.has_failed({}, job_pod(phase="Succeeded", deleting=True))
    failed = job_pod("failed", "Failed", index=1)
    assert ordinals(step(job(**INDEXED, **spec), leaving, failed)) == [1, 2, 3]
    assert ordinals(step(job(parallelism=2, **spec), leaving)) == [None]


def test_an_indexed_job_starts_the_lowest_indexes_that_have_no_pod() -> None:
    owner = job(**INDEXED | {"completions": 9, "parallelism": 3}, status={"completedIndexes": "0"})
    pods = job_pod("busy", index=2), job_pod("done", "Succeeded", index=3)
    plan = step(owner, *pods, job_pod("again", "Succeeded", index=0), job_pod("x", "Succeeded"))
    assert ordinals(plan) == [1, 4]
    expected = IDLE | {"active": 3, "ready": 1, "succeeded": 2, "completedIndexes": "0,3"}
    assert plan.status == plan.final_status == expected


def test_an_indexed_job_deletes_duplicates_and_pods_without_an_index_first() -> None:
    pods = [
        job_pod("best", index=0),
        job_pod("duplicate", index=0, created=-50),
        job_pod("no index", index=4, created=-2000),
        job_pod("newest", index=1, created=-1),
        job_pod("newer", index=2, created=-2),
    ]
    assert names(step(job(**INDEXED), *pods).drop) == ["no index", "duplicate"]
    fewer = step(job(**INDEXED | {"parallelism": 2}), *pods)
    assert names(fewer.drop) == ["no index", "duplicate", "newest"]
    assert "failed" not in step(job(**INDEXED), job_pod(phase="Failed")).final_status


def test_each_index_has_a_backoff_and_keeps_its_last_failed_pod_until_it_is_replaced() -> None:
    owner = job(**PER_INDEX | {"backoffLimitPerIndex": 5, "parallelism": 3})
    first = job_pod("first", "Failed", index=0)
    last = job_pod("last", "Failed", index=0, failures=1, ignored=1, since=-39)
    due = job_pod("due", "Failed", index=1, since=-10)
    for pods in ((first, last, due), (due, last, first)):
        plan = step(owner, *pods)
        assert (plan.create, plan.again_s) == ((NewPod(1, due), NewPod(2)), 1)
        assert names(plan.release) == ["first"]
    assert names(step(owner, due, job_pod("replacement", index=1)).release) == ["due"]


def test_an_index_fails_when_its_counted_failures_exceed_the_limit_or_by_a_rule() -> None:
    def failed_indexes(*pods: Object, **fields: Any) -> str:
        return step(job(**PER_INDEX, **fields), *pods).status["failedIndexes"]

    first = job_pod("first", "Failed", index=0, status=exits(3))
    second = job_pod("second", "Failed", index=1, failures=1, status=exits(3))
    running = job_pod("running", index=2, failures=1)
    assert failed_indexes(first, second, running) == "1"
    assert failed_indexes(first, second, podFailurePolicy=on_exit("Ignore", 3)) == ""
    assert failed_indexes(first, second, podFailurePolicy=on_exit("FailIndex", 3)) == "0,1"
    assert failed_indexes(second, status={"failedIndexes": "3", "completedIndexes": "1"}) == "3"
    assert ordinals(step(job(**PER_INDEX | {"parallelism": 2}), second)) == [0, 2]


def test_failed_indexes_fail_the_job_when_they_are_too_many_or_all_others_are_done() -> None:
    def result(completed: str, **spec: int) -> list[tuple[str, str]]:
        status = {"failedIndexes": "0,1", "completedIndexes": completed}
        return conditions(step(job(**PER_INDEX, **spec, status=status)))

    assert result("2", maxFailedIndexes=2) == []
    assert result("2", maxFailedIndexes=1) == failure("MaxFailedIndexesExceeded")
    assert result("2,3") == failure("FailedIndexes")


def test_a_success_policy_deletes_the_remaining_pods_without_counting_them() -> None:
    owner = job(**INDEXED, successPolicy={"rules": [{"succeededCount": 1}]})
    plan = step(owner, job_pod("done", "Succeeded", index=0), job_pod("busy", index=1))
    assert conditions(plan) == [("SuccessCriteriaMet", "SuccessPolicy")]
    assert (names(plan.delete), plan.final_status.get("failed")) == (["busy"], None)
    assert conditions(step(job(**INDEXED, status=plan.final_status)))[-1][0] == "Complete"


@pytest.mark.parametrize(
    ("rule", "enough", "too_few"),
    [
        ({"succeededCount": 2}, {0, 5}, {5}),
        ({"succeededIndexes": "0,2-3"}, {0, 2, 3}, {0, 1, 2}),
        ({"succeededIndexes": "0,2-3", "succeededCount": 2}, {0, 3}, {0, 1}),
        ({"succeededCount": 0}, {1}, set()),
    ],
)
def test_the_first_success_rule_that_is_met_counts(
    rule: Object, enough: set[int], too_few: set[int]
) -> None:
    never = [{"succeededCount": 9}, {"succeededIndexes": "7"}, {}]
    spec = {"completions": 6, "successPolicy": {"rules": [*never, rule, rule]}}
    assert met_success_rule(spec, frozenset(enough)) == 3
    assert met_success_rule(spec, frozenset(too_few)) is None


def test_a_rule_on_exit_codes_looks_at_the_failed_containers_that_it_names() -> None:
    def matches(status: Object, *values: int, **fields: str) -> bool:
        spec = {"podFailurePolicy": on_exit("Ignore", *values, **fields)}
        return match_failure(spec, obj(status=status)) == Match("Ignore")

    assert matches(exits(0, 3), 3)
    assert matches(exits(3, field="initContainerStatuses"), 3)
    assert matches(exits(3, 3), 3, containerName="c1")
    assert matches(exits(3, 4), 3, operator="NotIn")
    assert not matches(exits(4), 3)
    assert not matches(exits(3, 4), 3, containerName="c1")
    assert not matches(exits(0, 3), 3, operator="NotIn")
    assert not matches({"containerStatuses": [{"name": "waiting"}]}, 3, operator="NotIn")


def test_a_rule_fails_the_job_only_for_a_pod_that_has_failed() -> None:
    by_condition = {"action": "FailJob", "onPodConditions": [{"type": "DisruptionTarget"}]}
    owner = job(podFailurePolicy={"rules": [*on_exit("FailJob", 3)["rules"], by_condition]})
    disrupted = {"conditions": [condition("DisruptionTarget")]}
    for status, message in (
        (exits(3), "Container c0 for pod shop/pod failed with exit code 3 {} 0"),
        (disrupted, "Pod shop/pod has condition DisruptionTarget {} 1"),
    ):
        event = ("Warning", "PodFailurePolicy", message.format("matching FailJob rule at index"))
        assert step(owner, job_pod(phase="Failed", status=status)).events == (event,)
        assert conditions(step(owner, job_pod(status=status))) == []
    undisturbed = {"conditions": [condition("DisruptionTarget", "False")]}
    assert conditions(step(owner, job_pod(phase="Failed", status=undisturbed))) == []


def test_an_ignored_failure_is_not_counted() -> None:
    owner = job(backoffLimit=0, podFailurePolicy=on_exit("Ignore", 3))
    plan = step(owner, job_pod(phase="Failed", status=exits(3)))
    assert (names(plan.release), plan.final_status) == (["pod"], IDLE | {"active": 1})


def test_a_pod_of_an_index_has_it_in_its_names_its_metadata_and_its_environment() -> None:
    own = {"name": "JOB_COMPLETION_INDEX", "value": "own"}
    template = {
        "metadata": {"annotations": {"a": "1"}, "finalizers": [FINALIZER]},
        "spec": {"initContainers": [{}], "containers": [{"env": [{"name": "A"}, own]}]},
    }
    created = make_pod(job(**INDEXED, template=template), NewPod(3), random.Random(1))
    metadata = created["metadata"]
    assert (metadata["generateName"], metadata["finalizers"]) == ("web-3-", [FINALIZER])
    assert (metadata["labels"], metadata["annotations"]) == ({INDEX: "3"}, {"a": "1", INDEX: "3"})
    reference = {"fieldRef": {"fieldPath": f"metadata.labels['{INDEX}']"}}
    assert created["spec"] == {
        "hostname": "web-3",
        "initContainers": [{"env": [{"name": "JOB_COMPLETION_INDEX", "valueFrom": reference}]}],
        "containers": template["spec"]["containers"],
    }
    long_named = make_pod(obj("x" * 63), NewPod(3), random.Random(1))
    assert long_named["metadata"]["generateName"] == "x" * 55 + "-3-"


def test_a_replacement_inherits_the_failures_of_its_index() -> None:
    owner = job(**PER_INDEX, podFailurePolicy=on_exit("Ignore", 3))

    def inherited(last: Object | None) -> tuple[str, str | None]:
        annotations = make_pod(owner, NewPod(0, last), random.Random(1))["metadata"]["annotations"]
        return annotations[FAILURES], annotations.get(IGNORED_FAILURES)

    assert inherited(None) == ("0", None)
    assert inherited(obj(annotations={FAILURES: "²", IGNORED_FAILURES: "x"})) == ("1", None)
    assert inherited(job_pod(failures=2, ignored=5)) == ("3", "5")
    assert inherited(job_pod(failures=2, ignored=5, status=exits(3))) == ("2", "6")


def test_only_failed_pods_of_unsettled_indexes_are_to_be_replaced() -> None:
    failed = job_pod("failed", "Failed", index=0)
    others = [
        job_pod("no index", "Failed"),
        job_pod("settled", "Failed", index=1),
        job_pod(index=2),
    ]
    assert pod_counts.to_be_replaced(PER_INDEX, [*others, failed], settled={1}) == {0: failed}


def test_a_duplicate_is_deleted_once_even_if_it_is_also_the_newest_pod() -> None:
    pods = (
        job_pod("a", index=0),
        job_pod("b", index=1, created=-2),
        job_pod("c", index=0, created=-1),
    )
    assert names(step(job(**INDEXED | {"parallelism": 1}), *pods).drop) == ["c", "b"]
