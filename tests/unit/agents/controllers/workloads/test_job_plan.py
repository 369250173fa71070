"""A Job runs pods until enough succeeded, or too many failed."""

from __future__ import annotations

import random
from typing import Any

import pytest

from podwire.agents.controllers.job.core.indexes import INDEX, format_indexes, parse_indexes
from podwire.agents.controllers.job.core.plan import JobPlan, plan_job
from podwire.agents.controllers.job.core.pod_counts import FAILURES, FINALIZER
from podwire.agents.controllers.job.core.pods import make_pod
from podwire.emulator.kube.client.meta import format_time, uid_of

Object = dict[str, Any]
NOW = 1_700_000_000.0


def job(**spec: Any) -> Object:
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c"}]}}
    defaults = {"parallelism": 1, "completions": 1, "template": template}
    meta = {"name": "pi", "namespace": "default", "uid": "j"}
    return {"metadata": meta, "spec": defaults | spec}


def on_failure(**spec: Any) -> Object:
    made = job(**spec)
    made["spec"]["template"]["spec"]["restartPolicy"] = "OnFailure"
    return made


class RunningJob:
    """A Job and its pods; plans are applied immediately, as by the API server and kubelets."""

    def __init__(self, job: Object) -> None:
        self.job, self.now = job, NOW
        self.pods: dict[str, Object] = {}
        self.rng = random.Random(3)
        self.events: list[str] = []
        self.most_active = 0

    def step(self, after_s: float = 0.0) -> JobPlan:
        """Let time pass, and reconcile once."""
        self.now += after_s
        plan = plan_job(self.job, [*self.pods.values()], self.now)
        for pod in plan.track:
            pod["metadata"].setdefault("finalizers", []).append(FINALIZER)
        for pod in (*plan.delete, *plan.drop):
            pod["metadata"]["deletionTimestamp"] = format_time(self.now + 30)
        for new in plan.create:
            pod = make_pod(self.job, new, self.rng)
            pod["metadata"] |= {"uid": f"u{self.rng.random()}", "namespace": "default"}
            self.pods[uid_of(pod)] = pod
        for pod in (*plan.drop, *plan.release):
            pod["metadata"]["finalizers"].remove(FINALIZER)
        self.job["status"] = plan.final_status
        self.events += [event.reason for event in plan.events]
        self.most_active = max(self.most_active, len(self.running()))
        return plan

    def settle(self) -> None:
        """Reconcile until nothing changes at this moment."""
        while True:
            plan = self.step()
            before = (plan.create, plan.delete, plan.drop, plan.release)
            if not any(before) and self.step().final_status == plan.final_status:
                return

    def running(self) -> list[Object]:
        return [
            pod
            for pod in self.pods.values()
            if not pod["metadata"].get("deletionTimestamp")
            and pod.get("status", {}).get("phase", "Pending") in ("Pending", "Running")
        ]

    def end(self, pod: Object, code: int = 0, **status: Any) -> None:
        ended = {"terminated": {"exitCode": code, "finishedAt": format_time(self.now)}}
        phase = "Failed" if code else "Succeeded"
        containers = [{"name": "c", "state": ended}]
        pod["status"] = {"phase": phase, "containerStatuses": containers, **status}

    def sweep(self) -> None:
        """Deleted pods are gone once they have no finalizer."""
        for uid, pod in [*self.pods.items()]:
            meta = pod["metadata"]
            if meta.get("deletionTimestamp") and not meta["finalizers"]:
                del self.pods[uid]

    def run(self, *codes: int) -> None:
        """Terminate one pod after another with these exit codes."""
        for code in codes:
            self.settle()
            self.end(self.running()[0], code)
            self.settle()
            self.now += 700

    def conditions(self) -> list[tuple[str, str]]:
        found = self.job.get("status", {}).get("conditions") or ()
        return [(c["type"], c["reason"]) for c in found if c["status"] == "True"]

    @property
    def status(self) -> Object:
        found: Object = self.job["status"]
        return found


def test_parallelism_is_limited_by_the_remaining_completions() -> None:
    world = RunningJob(job(parallelism=3, completions=5))
    world.settle()
    assert (len(world.pods), world.status["active"]) == (3, 3)
    for _ in range(5):
        world.run(0)
    assert len(world.pods) == 5
    assert world.conditions() == [
        ("SuccessCriteriaMet", "CompletionsReached"),
        ("Complete", "CompletionsReached"),
    ]
    assert world.status["succeeded"] == 5
    assert world.status["uncountedTerminatedPods"] == {}
    assert world.events == ["Completed"]


def test_a_pod_is_counted_once_and_kept_until_then() -> None:
    world = RunningJob(job(completions=2))
    world.settle()
    (pod,) = world.pods.values()
    world.end(pod)
    plan = plan_job(world.job, [pod], NOW)
    assert plan.status["uncountedTerminatedPods"] == {"succeeded": [uid_of(pod)]}
    assert "succeeded" not in plan.status
    # The process exits after the first write, with or without the finalizer.
    world.job["status"] = plan.status
    assert plan_job(world.job, [pod], NOW).final_status["succeeded"] == 1
    assert plan_job(world.job, [], NOW).final_status["succeeded"] == 1
    seen = plan_job(world.job, [pod], NOW, released={uid_of(pod)})
    assert seen.release == ()
    assert seen.final_status["succeeded"] == 1


def test_a_finished_job_is_deleted_in_time() -> None:
    world = RunningJob(job(ttlSecondsAfterFinished=10))
    world.run(0)
    done = world.status["completionTime"]
    assert done == format_time(NOW)
    assert plan_job(world.job, [], NOW + 4).again_s == 6.0
    assert plan_job(world.job, [], NOW + 10).expired


def test_failures_back_off_and_fail_the_job_at_the_limit() -> None:
    world = RunningJob(job(backoffLimit=2))
    for wait_s in (10, 20):
        world.settle()
        world.end(world.running()[0], 1)
        world.settle()
        assert world.step(1).again_s == wait_s - 1
        assert world.running() == []
        world.step(wait_s - 1)
        assert len(world.running()) == 1
    world.run(1)
    assert world.conditions() == [
        ("FailureTarget", "BackoffLimitExceeded"),
        ("Failed", "BackoffLimitExceeded"),
    ]
    assert world.events == ["BackoffLimitExceeded"]
    assert world.status["failed"] == 3


def test_restarts_count_where_containers_restart() -> None:
    world = RunningJob(on_failure(backoffLimit=2))
    world.settle()
    (pod,) = world.running()
    pod["status"] = {"phase": "Running", "containerStatuses": [{"name": "c", "restartCount": 2}]}
    world.settle()
    assert world.conditions() == [("FailureTarget", "BackoffLimitExceeded")]
    assert world.status["terminating"] == 1
    world.sweep()
    world.settle()
    assert world.conditions()[-1] == ("Failed", "BackoffLimitExceeded")


def test_an_exceeded_deadline_fails_the_job() -> None:
    world = RunningJob(job(activeDeadlineSeconds=5))
    assert world.step().again_s == 5
    world.step(5)
    assert world.conditions() == [("FailureTarget", "DeadlineExceeded")]


def test_a_suspended_job_runs_no_pods_and_resets_its_start_time_on_resume() -> None:
    world = RunningJob(job(suspend=True, activeDeadlineSeconds=5))
    world.settle()
    assert world.conditions() == [("Suspended", "JobSuspended")]
    assert "startTime" not in world.status
    world.job["spec"]["suspend"] = False
    world.now += 60
    world.settle()
    assert world.status["startTime"] == format_time(NOW + 60)
    world.job["spec"]["suspend"] = True
    world.settle()
    world.sweep()
    world.settle()
    assert (world.pods, world.status.get("failed")) == ({}, None)
    assert world.events == ["Suspended", "Resumed", "Suspended"]


def test_a_work_queue_job_completes_when_one_pod_succeeded_and_all_are_done() -> None:
    world = RunningJob(job(parallelism=3, completions=None))
    world.settle()
    world.end(world.running()[0])
    world.settle()
    assert (len(world.running()), world.conditions()) == (2, [])
    for pod in world.running():
        world.end(pod, 1)
    world.settle()
    assert world.conditions()[-1] == ("Complete", "CompletionsReached")


def test_indexes_are_formatted_as_ranges() -> None:
    assert format_indexes([0, 1, 2, 4, 5, 7]) == "0-2,4,5,7"
    parts = parse_indexes("0-2,4,5,7", 6)
    assert [index for part in parts for index in part] == [0, 1, 2, 4, 5]
    assert parse_indexes("x", 9) == ()


def test_each_index_succeeds_once_and_knows_itself() -> None:
    world = RunningJob(job(parallelism=2, completions=3, completionMode="Indexed"))
    world.settle()
    first = next(iter(world.pods.values()))
    assert first["metadata"]["name"].startswith("pi-0-")
    assert first["spec"]["hostname"] == "pi-0"
    (variable,) = first["spec"]["containers"][0]["env"]
    assert variable["name"] == "JOB_COMPLETION_INDEX"
    world.run(1, 0, 0, 0)
    indexes = [pod["metadata"]["labels"][INDEX] for pod in world.pods.values()]
    assert sorted(indexes) == ["0", "0", "1", "2"]
    assert (world.status["completedIndexes"], world.status["failed"]) == ("0-2", 1)
    assert world.conditions()[-1][0] == "Complete"


def test_each_index_has_its_own_limit() -> None:
    spec = {"completions": 2, "completionMode": "Indexed", "backoffLimitPerIndex": 1}
    world = RunningJob(job(backoffLimit=2**31 - 1, **spec))
    world.run(1, 1)
    counts = [pod["metadata"]["annotations"][FAILURES] for pod in world.pods.values()]
    assert counts == ["0", "1", "0"]
    assert world.status["failedIndexes"] == "0"
    world.run(0)
    assert world.conditions()[-1] == ("Failed", "FailedIndexes")
    assert (world.status["failed"], world.status["succeeded"]) == (2, 1)
    strict = RunningJob(job(backoffLimit=2**31 - 1, maxFailedIndexes=0, **spec))
    strict.run(1, 1)
    assert strict.conditions()[-1] == ("Failed", "MaxFailedIndexesExceeded")


def test_rules_for_failures() -> None:
    def policy(action: str, **rule: Any) -> Object:
        return {"rules": [{"action": action, **rule}]}

    codes = {"onExitCodes": {"containerName": "c", "operator": "In", "values": [42]}}
    world = RunningJob(job(podFailurePolicy=policy("FailJob", **codes)))
    world.run(1, 42)
    assert world.conditions()[-1] == ("Failed", "PodFailurePolicy")
    text = world.status["conditions"][-1]["message"]
    assert text.startswith("Container c for pod default/pi-")
    assert text.endswith(" failed with exit code 42 matching FailJob rule at index 0")

    target = {"onPodConditions": [{"type": "DisruptionTarget", "status": "True"}]}
    world = RunningJob(job(backoffLimit=0, podFailurePolicy=policy("Ignore", **target)))
    world.settle()
    condition = {"type": "DisruptionTarget", "status": "True"}
    world.end(world.running()[0], 137, conditions=[condition])
    world.settle()
    world.step(10)
    assert (world.status.get("failed"), len(world.running())) == (None, 1)


@pytest.mark.parametrize(
    ("rule", "codes"),
    [({"succeededIndexes": "1"}, (1, 0, 0)), ({"succeededCount": 1}, (0,))],
)
def test_some_successes_may_be_enough(rule: Object, codes: tuple[int, ...]) -> None:
    spec = {"completions": 3, "completionMode": "Indexed", "successPolicy": {"rules": [rule]}}
    world = RunningJob(job(**spec))
    world.run(*codes)
    assert world.conditions() == [
        ("SuccessCriteriaMet", "SuccessPolicy"),
        ("Complete", "SuccessPolicy"),
    ]


def test_a_replacement_may_wait_for_the_old_pod() -> None:
    for policy, pods in (("Failed", 1), ("TerminatingOrFailed", 2)):
        world = RunningJob(job(podReplacementPolicy=policy))
        world.settle()
        (pod,) = world.running()
        pod["spec"]["nodeName"] = "node-0"
        pod["metadata"]["deletionTimestamp"] = format_time(NOW + 30)
        world.settle()
        world.step(60)
        assert len(world.pods) == pods


def test_a_pod_that_no_node_has_is_not_waited_for() -> None:
    world = RunningJob(job(podReplacementPolicy="Failed"))
    world.settle()
    (pod,) = world.running()
    pod["metadata"]["deletionTimestamp"] = format_time(NOW)
    world.settle()
    assert pod["metadata"]["finalizers"] == []
    world.sweep()
    world.step(60)
    assert len(world.running()) == 1


def test_a_job_from_an_earlier_release_continues() -> None:
    """It had counts but no finalizers."""
    old = job(completions=3, parallelism=2)
    old["status"] = {"startTime": format_time(NOW), "active": 1, "succeeded": 1, "failed": 1}
    world = RunningJob(old)
    for uid, phase in (("s1", "Succeeded"), ("s2", "Succeeded"), ("r", "Running")):
        owner = {"controller": True, "uid": "j", "kind": "Job", "name": "pi"}
        meta = {"name": uid, "namespace": "default", "uid": uid, "ownerReferences": [owner]}
        world.pods[uid] = {"metadata": meta, "spec": {}, "status": {"phase": phase}}
    world.settle()
    assert (world.status["succeeded"], world.status["failed"]) == (2, 1)
    assert len(world.running()) == 1
    world.end(world.pods["r"])
    world.settle()
    assert world.conditions()[-1][0] == "Complete"


def test_pods_that_terminate_and_vanish_at_random_are_all_counted() -> None:
    rng = random.Random(11)
    for number in range(30):
        spec: Object = {"completions": rng.randint(1, 12), "parallelism": rng.randint(1, 5)}
        spec["backoffLimit"] = rng.choice([1, 5, 50])
        if number % 2:
            spec["completionMode"] = "Indexed"
        world = RunningJob(job(**spec))
        ended = {"Succeeded": 0, "Failed": 0}
        while len(world.conditions()) < 2:
            world.step(rng.choice([0, 1, 700]))
            for pod in world.running():
                if rng.random() < 0.5:
                    code = int(rng.random() < 0.3)
                    world.end(pod, code)
                    ended["Failed" if code else "Succeeded"] += 1
                    if rng.random() < 0.5:
                        pod["metadata"]["deletionTimestamp"] = format_time(world.now)
            world.sweep()
        assert world.most_active <= spec["parallelism"]
        assert world.status.get("succeeded", 0) == ended["Succeeded"]
        if world.conditions()[-1][0] == "Complete":
            assert world.status["succeeded"] == spec["completions"]
            assert world.status.get("failed", 0) == ended["Failed"]
        else:
            assert world.status["failed"] > spec["backoffLimit"]
