"""The recorded state of pods and containers: backoffs, and recovery after a node's restart."""

from __future__ import annotations

from typing import Any

from podwire.agents.kubelet.core.record import ContainerRecord, PodRecord, State, Termination
from podwire.agents.kubelet.core.recover import recover_record
from tests.support.cluster.kubelet_values import NOW, exited, pod_record, pod_spec, running, stamp


def test_a_first_start_is_no_restart() -> None:
    record = ContainerRecord("app")
    record.run("c1", "i1", NOW)
    assert record == running(image_id="i1", ready=False, started=False)


def test_a_restart_keeps_only_the_last_exit_and_the_crash_backoff() -> None:
    stale = {"reason": "Error", "message": "text", "ready": True, "started": True}
    record = exited(1, backoff_s=20.0, pull_backoff_s=10.0, is_outdated=True, **stale)
    last_exit = record.ended
    record.run("c2", "i2", NOW + 3)
    assert record == ContainerRecord(
        "app",
        State.RUNNING,
        container_id="c2",
        image_id="i2",
        started_at=NOW + 3,
        restart_count=1,
        previous=last_exit,
        backoff_s=20.0,
    )


def test_an_exit_resets_the_probes_and_the_first_restart_is_immediate() -> None:
    record = running(is_in_hook=True)
    record.end(3, "Error", "text", NOW + 7)
    assert record == ContainerRecord(
        "app",
        State.TERMINATED,
        reason="Error",
        message="text",
        container_id="c1",
        started_at=NOW,
        ended=Termination(3, "Error", "text", NOW, NOW + 7, "c1"),
        next_try_at=NOW + 7,
        backoff_s=10.0,
    )


def test_a_container_that_could_not_start_has_run_for_no_time() -> None:
    record = ContainerRecord("app")
    record.end(128, "StartError", "", NOW)
    assert record.ended == Termination(128, "StartError", "", NOW, NOW, "")


def restart_delay_s(*, ran_s: float, is_outdated: bool = False) -> float:
    record = running(backoff_s=40.0, is_outdated=is_outdated)
    record.end(1, "Error", "", NOW + ran_s)
    return record.next_try_at - (NOW + ran_s)


def test_the_crash_backoff_is_reset_by_ten_good_minutes_or_a_new_image() -> None:
    assert restart_delay_s(ran_s=600) == 40
    assert restart_delay_s(ran_s=601) == 0
    assert restart_delay_s(ran_s=1, is_outdated=True) == 0


def test_a_new_image_is_tried_immediately() -> None:
    record = exited(1, next_try_at=NOW + 9, backoff_s=20.0, pull_backoff_s=10.0)
    record.change()
    assert record == exited(1)


def test_a_hook_hides_that_a_container_runs_and_a_missing_program_that_it_is_ready() -> None:
    assert (running().is_running, running().is_ready) == (True, True)
    assert (exited(0).is_running, exited(0).is_ready) == (False, False)
    assert not running(is_in_hook=True).is_running
    assert not running(awaits_program=True).is_ready


def test_a_container_that_cannot_be_created_waits_with_its_reason() -> None:
    record = running()
    record.sync_failed("InvalidImageName", "text", NOW, share=0.5)
    assert record == running(
        state=State.WAITING,
        reason="InvalidImageName",
        message="text",
        ready=False,
        started=False,
        next_try_at=NOW + 12.5,
    )


def test_the_backoff_of_pulls_doubles_up_to_five_minutes() -> None:
    record = ContainerRecord("app")
    for delay_s in (10, 20, 40, 80, 160, 300, 300):
        record.pull_failed("denied", NOW)
        assert (record.next_try_at, record.backoff_shown_at) == (NOW + delay_s, NOW + 1)
    assert (record.reason, record.message) == ("ErrImagePull", "denied")


def test_the_backoff_of_mounts_doubles_up_to_two_minutes() -> None:
    record = pod_record()
    for delay_s in (0.5, 1, 2, 4, 8, 16, 32, 64, 122, 122):
        record.mount_failed(NOW)
        assert record.mount_try_at == NOW + delay_s


def test_a_transient_error_is_retried_sooner() -> None:
    record = pod_record()
    record.sync_failed(NOW, share=1)
    assert record.sync_try_at == NOW + 15
    record.sync_failed(NOW, share=1, transient=True)
    assert record.sync_try_at == NOW + 1.5


def waiting_pod() -> PodRecord:
    return pod_record(
        ContainerRecord("config", reason="CreateContainerConfigError", next_try_at=NOW),
        ContainerRecord("create", reason="CreateContainerError", next_try_at=NOW),
        ContainerRecord("crash", reason="CrashLoopBackOff", next_try_at=NOW),
        sync_try_at=NOW,
        mount_try_at=NOW,
    )


def retry_times(record: PodRecord) -> dict[str, float]:
    times = {name: each.next_try_at for name, each in record.containers.items()}
    return times | {"sync": record.sync_try_at, "mount": record.mount_try_at}


def test_a_change_of_the_pod_retries_only_failed_syncs() -> None:
    record = waiting_pod()
    record.reset_sync_backoff()
    assert retry_times(record) == {"sync": 0, "config": 0, "create": 0, "crash": NOW, "mount": NOW}


def test_all_waits_can_be_ended() -> None:
    record = waiting_pod()
    record.end_waits()
    assert retry_times(record) == {"sync": 0, "config": 0, "create": 0, "crash": 0, "mount": 0}


def test_a_pod_that_leaves_its_sandbox_is_like_one_that_had_none() -> None:
    record = pod_record(sandbox_gone=True)
    record.leave_sandbox()
    assert record == PodRecord("u1", NOW)


LATER = NOW + 100
CRASH = {
    "exitCode": 2,
    "reason": "Error",
    "message": "text",
    "startedAt": stamp(1),
    "finishedAt": stamp(2),
    "containerID": "containerd://old",
}
RECORDED_CRASH = Termination(2, "Error", "text", NOW + 1, NOW + 2, "old")


def recovered(**status: Any) -> PodRecord:
    return recover_record(pod_spec(status=status), LATER)


def reported(name: str = "app", **fields: Any) -> dict[str, Any]:
    return {"name": name, "containerID": "containerd://new", **fields}


def recovered_container(**fields: Any) -> ContainerRecord:
    return recovered(containerStatuses=[reported(**fields)]).containers["app"]


def test_a_recovered_pod_keeps_its_start_time() -> None:
    assert recover_record(pod_spec(), LATER) == PodRecord("u1", LATER)
    assert recovered(startTime=stamp()) == PodRecord("u1", NOW)


def test_only_a_finished_pod_keeps_its_address() -> None:
    status = {
        "podIP": "10.2.0.2",
        "initContainerStatuses": [reported("init")],
        "containerStatuses": [reported(), {"name": "never-started"}],
        "ephemeralContainerStatuses": [reported("debug")],
    }
    active = recovered(phase="Running", **status)
    assert (active.ips, list(active.containers)) == ((), ["app", "debug", "init"])
    for phase in ("Succeeded", "Failed"):
        done = recovered(phase=phase, **status)
        assert (done.ips, list(done.containers)) == (("10.2.0.2",), ["app", "debug", "init"])
        assert (done.rejected, done.ended_early) == (None, None)


def test_a_pod_that_failed_without_containers_stays_rejected() -> None:
    record = recovered(phase="Failed", reason="NodePorts", message="taken")
    assert record.rejected == ("NodePorts", "taken")
    assert recovered(phase="Failed").rejected == ("", "")
    assert recovered(phase="Pending").rejected is None


def test_a_container_that_ran_has_exited_for_an_unknown_reason() -> None:
    record = recovered_container(
        restartCount=3,
        imageID="i1",
        state={"running": {"startedAt": stamp(5)}},
        lastState={"terminated": CRASH},
    )
    assert record == ContainerRecord(
        "app",
        State.TERMINATED,
        reason="Unknown",
        container_id="new",
        image_id="i1",
        restart_count=3,
        ended=Termination(255, "Unknown", "", NOW + 5, LATER, "new"),
        previous=RECORDED_CRASH,
    )


def test_a_container_that_had_exited_keeps_its_exit_also_in_backoff() -> None:
    expected = ContainerRecord(
        "app", State.TERMINATED, reason="Error", container_id="new", ended=RECORDED_CRASH
    )
    assert recovered_container(state={"terminated": CRASH}) == expected
    assert recovered_container(state={"waiting": {}}, lastState={"terminated": CRASH}) == expected


def test_missing_fields_of_a_status_have_their_zero_values() -> None:
    completed = recovered_container(state={"terminated": {"finishedAt": stamp()}})
    assert completed.ended == Termination(0, "", "", 0.0, NOW, "")
    waiting = recovered_container(state={"waiting": {}})
    assert waiting.ended == Termination(255, "Unknown", "", LATER, LATER, "new")
