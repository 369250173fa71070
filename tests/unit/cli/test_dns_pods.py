"""When the DNS pods of a starting cluster are ready, and when a wait for them is in vain."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.cli.lifecycle.dns_pods import Progress, has_ever_run, progress_of
from podwire.emulator.kube.client.meta import format_time

SINCE = 1_000_000_000
BEFORE, AFTER = format_time(SINCE - 1), format_time(SINCE)


def dns_pod(state: dict[str, Any], *, ready: bool = False, node: str = "own") -> dict[str, Any]:
    status = {
        "conditions": [{"type": "Ready", "status": str(ready)}],
        "containerStatuses": [{"containerID": "c", **state}],
    }
    return {"metadata": {"name": "p"}, "spec": {"nodeName": node}, "status": status}


def running(at: str) -> dict[str, Any]:
    return {"state": {"running": {"startedAt": at}}}


def waiting_after(reason: str, at: str) -> dict[str, Any]:
    ended = {"reason": reason, "exitCode": 1, "startedAt": at}
    return {"state": {"waiting": {}}, "lastState": {"terminated": ended}}


READY = dns_pod(running(AFTER), ready=True)
STALE = dns_pod(running(BEFORE), ready=True)
CRASHED = dns_pod(waiting_after("Error", AFTER))


@pytest.mark.parametrize(
    ("pods", "progress"),
    [
        ([], Progress.STARTING),
        ([READY, READY], Progress.READY),
        ([READY, dns_pod(running(AFTER))], Progress.STARTING),
        ([READY, STALE], Progress.STARTING),
        ([dns_pod(running(BEFORE), ready=True, node="of-another-machine")], Progress.READY),
        ([READY, CRASHED], Progress.READY),
        ([CRASHED, CRASHED], Progress.FAILED),
        ([dns_pod(waiting_after("Error", BEFORE))], Progress.STARTING),
        ([dns_pod(waiting_after("Unknown", AFTER))], Progress.STARTING),
    ],
)
def test_only_what_has_happened_since_the_start_counts(pods: list[Any], progress: Progress) -> None:
    assert progress_of([], pods, {"own"}, SINCE)[0] is progress


def test_a_deployment_without_replicas_needs_no_wait() -> None:
    deployment = {"metadata": {"name": "coredns"}, "spec": {"replicas": 0}}
    problem = "the Deployment coredns has 0 replicas"
    assert progress_of([deployment], [], {"own"}, SINCE) == (Progress.FAILED, problem)


def test_a_pod_that_has_run_shows_that_a_network_is_installed() -> None:
    assert has_ever_run(STALE)
    assert not has_ever_run({"status": {"containerStatuses": [{"state": {"waiting": {}}}]}})
