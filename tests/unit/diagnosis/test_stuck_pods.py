"""Every stuck pod that no finding covers gets a note."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject
from podwire.diagnosis.core.output import report
from podwire.diagnosis.core.services.checks import check
from podwire.diagnosis.core.services.pods import why_not_ready
from podwire.diagnosis.core.stuck_pods import stuck_pod_notes
from podwire.emulator.kube.client.meta import format_time
from tests.support.diagnosis.evidence import Fields, api_object, pod, service
from tests.support.diagnosis.services import cluster_with, event

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence

NOW = 1_800_000_000.0
UNREADY = "Pod web has been unready for over 20 s: "
TERMINATING = "Pod web is still terminating over 20 s after its grace period: "
COMMAND = {"exec": {"command": ["check"]}}
PORT = {"tcpSocket": {"port": 80}}
KILL_ERROR = (
    r'error killing pod: failed to "KillPodSandbox" for "1" with KillPodSandboxError: "rpc error: '
    r'failed to destroy network for sandbox \"2\": plugin type=\"x\" failed (delete): no lease"'
)


def ago(seconds: float) -> str:
    return format_time(NOW - seconds)


def unready(name: str = "web", for_s: float = 30, started: bool = True, **probes: Any) -> Fields:
    """Return a pod whose container has run for a time without becoming ready."""
    conditions = [
        {"type": kind, "status": "False", "lastTransitionTime": ago(for_s)}
        for kind in ("Ready", "ContainersReady")
    ]
    state = {"running": {"startedAt": ago(for_s)}}
    container = {"name": "main", "state": state, "restartCount": 0, "started": started}
    return pod(
        name,
        metadata={"creationTimestamp": ago(for_s)},
        spec={"containers": [{"name": "main", **probes}]},
        status={"conditions": conditions, "containerStatuses": [container]},
    )


def deleted(overdue_s: float = 30, grace_s: int = 0, finalizers: Any = ("a.io/b",)) -> Fields:
    metadata = {"deletionGracePeriodSeconds": grace_s, "finalizers": list(finalizers)}
    return pod("web", metadata=metadata | {"deletionTimestamp": ago(overdue_s)})


def warning(obj: Fields, reason: str, message: str, age_s: float = 1, **fields: Any) -> Fields:
    return event(obj, reason, message, "main", type="Warning", lastTimestamp=ago(age_s), **fields)


def cluster(*objects: Fields, **fields: Any) -> Evidence:
    return cluster_with(*objects, journal_time=NOW, **fields)


def causes(*objects: Fields, findings: Any = ()) -> list[str]:
    return [note.cause for note in stuck_pod_notes(findings, cluster(*objects))]


def test_a_pod_is_stuck_after_20_seconds() -> None:
    assert causes(unready(for_s=19)) == causes(deleted(overdue_s=19)) == []
    (late,) = stuck_pod_notes([], cluster(unready(for_s=20)))
    (overdue,) = stuck_pod_notes([], cluster(deleted(overdue_s=20)))
    assert (late.kind, overdue.kind) == ("pod-unready", "pod-deletion-overdue")
    assert late.is_note
    assert overdue.is_note
    assert late.subject == overdue.subject == Subject("Pod", "web", "default")


def test_ready_finished_and_draining_pods_are_not_stuck() -> None:
    succeeded, failed, draining = unready("a"), unready("b"), unready("c")
    succeeded["status"]["phase"], failed["status"]["phase"] = "Succeeded", "Failed"
    draining["metadata"]["deletionTimestamp"] = ago(-600)
    ready = pod("d", metadata={"creationTimestamp": ago(600)})
    assert causes(succeeded, failed, draining, ready) == []


def test_nothing_is_concluded_without_a_clock_or_from_old_objects() -> None:
    assert stuck_pod_notes([], cluster_with(unready(), deleted())) == []
    assert stuck_pod_notes([], cluster(unready(), api_error="refused")) == []


def test_a_note_has_the_probe_and_its_failure() -> None:
    web = unready(readinessProbe=COMMAND)
    assert causes(web, warning(web, "Unhealthy", "Readiness probe failed: no file")) == [
        f"{UNREADY}in container main, its readiness probe 'check' fails (no file)."
    ]


def test_a_startup_probe_that_has_succeeded_is_not_blamed() -> None:
    web = unready(readinessProbe=COMMAND, startupProbe=PORT)
    assert causes(web, warning(web, "Unhealthy", "Startup probe failed: refused")) == [
        f"{UNREADY}its container main has not passed its readiness probe 'check'."
    ]


def test_a_probe_is_named_after_its_events_have_expired() -> None:
    web = unready(started=False, readinessProbe=COMMAND, startupProbe=PORT)
    assert causes(web) == [
        f"{UNREADY}its container main has not passed its startup probe of port 80."
    ]


@pytest.mark.parametrize(("age_s", "ending"), [(30, " (last warning: Odd: no luck)."), (31, ".")])
def test_only_a_warning_since_the_last_progress_is_quoted(age_s: float, ending: str) -> None:
    web = unready()
    older = warning(web, "Older", "earlier", age_s=40)
    normal = event(web, "Normal", "fine", type="Normal", lastTimestamp=ago(0))
    assert causes(web, warning(web, "Odd", "no luck", age_s), older, normal) == [
        f"{UNREADY}its containers are not ready{ending}"
    ]


def test_a_pod_that_no_component_has_seen_counts_from_its_creation() -> None:
    spec = {"containers": [], "schedulerName": "mine"}
    metadata = {"creationTimestamp": ago(30)}
    web = api_object("Pod", "web", metadata=metadata, spec=spec, status={"phase": "Pending"})
    assert causes(web) == [f"{UNREADY}the scheduler mine has not assigned it to a node."]


@pytest.mark.parametrize(
    ("web", "has_failed", "reason"),
    [
        (deleted(), True, "it still has the finalizer a.io/b"),
        (deleted(grace_s=1, finalizers=()), False, "the kubelet has not finished stopping it"),
        (
            deleted(grace_s=1),
            True,
            'the kubelet cannot stop it (CNI plugin "x" failed (delete): no lease), and it still '
            "has the finalizer a.io/b",
        ),
    ],
)
def test_an_overdue_deletion_is_explained(web: Fields, has_failed: bool, reason: str) -> None:
    events = [warning(web, "FailedKillPod", KILL_ERROR)] if has_failed else []
    assert causes(web, *events) == [f"{TERMINATING}{reason}."]
    # A trace reports this state.
    assert "Wait" not in why_not_ready(web, cluster(web, *events)).remedy


NODE_DOWN = Finding(
    FindingKind.MACHINE_DOWN,
    Depth.MACHINE,
    "node-0 is down.",
    "",
    Subject("Machine", "node-0"),
    effects=("Pod web is on node-0, which is down.",),
)


def test_the_finding_of_a_node_covers_only_the_pods_that_it_names() -> None:
    evidence = cluster(deleted(), unready("web-2"), silent={"node-0": "crashed"})
    (note,) = stuck_pod_notes([NODE_DOWN], evidence)
    assert note.cause.endswith(
        "web-2 has been unready for over 20 s: it is on node-0, which is down."
    )


@pytest.mark.parametrize(
    ("fields", "is_covered"),
    [
        ({}, False),
        ({"replaced_kinds": ("pod-starting",)}, True),
        ({"kind": "pod-starting", "is_note": True}, True),
        ({"kind": "flapping"}, True),
        ({"kind": "failing-call", "is_note": True, "replaced_kinds": ("pod-starting",)}, False),
    ],
)
def test_a_finding_on_another_topic_covers_no_start(fields: Fields, is_covered: bool) -> None:
    about = Subject("Pod", "web", "default")
    finding = Finding(FindingKind.DNS_POLICY, Depth.WORKLOAD, "Pod web is odd.", "", about)
    assert bool(causes(unready(), findings=[replace(finding, **fields)])) != is_covered


def test_hundreds_of_pods_are_a_few_lines_of_text_and_complete_in_json() -> None:
    objects = []
    for number in range(300):
        web = unready(f"web-{number}", readinessProbe=PORT)
        failure = f"Readiness probe failed: dial tcp 10.2.{number % 200}.4:80: connection refused"
        objects += [web, warning(web, "Unhealthy", failure)]
    objects += [unready(f"db-{n}", readinessProbe={"tcpSocket": {"port": n}}) for n in range(1, 21)]
    evidence = cluster(*objects)
    notes = stuck_pod_notes([], evidence)
    headline, _, first, *others = report.as_text(notes, evidence).splitlines()
    assert headline.startswith("No problems found, but 320 pods may be stuck; checked ")
    assert first.endswith("The same applies to 299 other pods: web-1, web-2, web-3 and 296 more.")
    assert others[9:] == ["Note: 11 more, which '-o json' lists"]
    assert len(report.as_json(notes, evidence)["notes"]) == 320


@pytest.mark.parametrize(
    ("kind", "has_service", "is_finding"),
    [("readiness", False, True), ("startup", False, False), ("startup", True, True)],
)
def test_strict_probes_excuse_only_a_start_that_no_service_awaits(
    kind: str, has_service: bool, is_finding: bool
) -> None:
    web = unready(for_s=5, started=kind != "startup", **{f"{kind}Probe": COMMAND})
    objects = [web, warning(web, "Unhealthy", f"{kind.title()} probe failed: no file")]
    objects += [service("web")] if has_service else []
    assert check(cluster(*objects)) == []
    found = check(cluster(*objects, strict_probes=True))
    assert [(each.kind, each.is_note) for each in found] == [("pod-probe", False)] * is_finding
