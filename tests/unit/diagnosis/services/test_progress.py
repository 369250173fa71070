"""A long start is a note while its container works, and a finding once it is stuck."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.diagnosis.core.services.checks import check
from podwire.emulator.kube.client.meta import parse_time
from tests.support.diagnosis.evidence import Fields, node_history, pod
from tests.support.diagnosis.services import cluster_with

STARTED = "2026-01-01T00:00:00Z"
RUNNING = {"name": "main", "state": {"running": {"startedAt": STARTED}}, "restartCount": 0}
NOTE, STUCK = [("pod-starting", True)], [("pod-stuck", False)]
INITIALIZING = pod(
    "web",
    ready=False,
    spec={"initContainers": [{"name": "main"}], "containers": [{"name": "app"}]},
    status={"initContainerStatuses": [RUNNING], "containerStatuses": []},
)


def verdicts(
    web: Fields = INITIALIZING, *, after_s: float = 300, ports: tuple[int, ...] = (), **fields: Any
) -> list[tuple[str, bool]]:
    """Return each finding's kind, and whether it is a note; ``fields`` describe the activity."""
    activity = {
        "pod": "default/web",
        "name": "main",
        "exit_age_s": None,
        "last_line": "migrated table 16",
        "last_line_age_s": 5.0,
        "output_age_s": 5.0,
        "unfinished_line": "",
        "last_listeners": None,
        "failed_calls": [],
    }
    history = node_history(parse_time(STARTED) + after_s, containers=[activity | fields])
    evidence = cluster_with(web, listening={"web": ports}, node_state={"history": history})
    return [(each.kind, each.is_note) for each in check(evidence)]


def test_a_short_start_is_not_mentioned() -> None:
    assert verdicts(after_s=119) == []


def test_only_recent_output_is_progress() -> None:
    assert verdicts(last_line_age_s=119, output_age_s=119) == NOTE
    assert verdicts(last_line_age_s=121, output_age_s=121) == STUCK
    assert verdicts(last_line="Please wait:", last_line_age_s=290, output_age_s=1) == NOTE


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("migrated failed_jobs", NOTE),
        ("copied 70 files, 0 failed", NOTE),
        ("ok=70 failed=0", NOTE),
        ("12:00:07 Waiting for the lock", STUCK),
        ("no config yet", STUCK),
        ("ls: /data/done: No such file or directory", STUCK),
        ("wget: server returned error: HTTP/1.1 500", STUCK),
    ],
)
def test_the_output_of_a_retry_loop_is_no_progress(line: str, expected: object) -> None:
    assert verdicts(last_line=line) == expected


def test_dots_continue_the_last_words() -> None:
    assert verdicts(unfinished_line="Waiting for config....") == STUCK
    assert verdicts(last_line="Waiting for config", unfinished_line="....") == STUCK
    assert verdicts(last_line="Waiting for config", unfinished_line="Copying....") == NOTE


def test_a_failed_call_counts_only_while_it_is_repeated() -> None:
    call = {"failures": 9, "failed_probes": 0, "first_age_s": 290, "is_pending": False}
    assert verdicts(failed_calls=[call | {"last_age_s": 2}]) == STUCK
    assert verdicts(failed_calls=[call | {"last_age_s": 280}]) == NOTE


def test_the_output_of_a_server_is_progress_only_until_it_listens() -> None:
    web = pod("web", ready=False, status={"containerStatuses": [RUNNING]})
    web["status"]["conditions"].append({"type": "Initialized", "status": "True"})
    assert verdicts(web) == NOTE
    assert verdicts(web, ports=(80,)) == STUCK
