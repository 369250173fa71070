"""A change of a workload is the cause only if its pod's failure shows it."""

import pytest

from podwire.diagnosis.core.changes import proofs, servers
from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.diagnosis.core.model.finding import Depth, Finding, Subject
from podwire.emulator.kube.client.meta import format_time
from tests.support.diagnosis import services
from tests.support.diagnosis.journal import NOW, journal


def env(**variables):
    return {"env": [{"name": name, "value": value} for name, value in variables.items()]}


def probe(kind="readiness", path="/", **settings):
    return {f"{kind}Probe": {"httpGet": {"path": path, "port": 80}, **settings}}


def undo_of(old, new):
    versions = services.workload(), services.workload()
    for workload, settings in zip(versions, (old, new), strict=True):
        workload["spec"]["template"]["spec"]["containers"] = [{"name": "main", **settings}]
    return search(Evidence(**journal(versions))).undos[-1]


def shows(kind, cause, old, new):
    """Return the verdict for a new, unready pod that listens on port 81."""
    pod = services.web_pod(
        metadata={"creationTimestamp": format_time(NOW)},
        status={"containerStatuses": [{"name": "main"}]},
    )
    evidence = services.cluster_with(pod, listening={"web-1": [81]})
    finding = Finding(kind, Depth.WORKLOAD, cause, "", Subject("Pod", "web-1", "default"))
    return proofs.shows(undo_of(old, new), finding, pod, evidence)


@pytest.mark.parametrize(
    ("kind", "cause", "old", "guilty", "harmless"),
    [
        ("pod-image", "cannot pull a:2", {"image": "a:1"}, {"image": "a:2"}, {"image": "a:3"}),
        (
            "pod-configuration",
            'configmap "site" not found',
            {},
            {"envFrom": [{"configMapRef": {"name": "site"}}]},
            env(NAME="site"),
        ),
        (
            "pod-probe",
            "its readiness probe fails",
            probe(),
            probe(path="/a"),
            probe(periodSeconds=3),
        ),
        ("pod-probe", "its readiness probe fails", {}, probe(), probe("liveness")),
        ("target-port", "port 80 is closed", {}, env(A="81"), env(REPORT="on")),
        ("target-port", "port 80 is closed", env(A="80"), env(A="81"), env(A="82")),
        (
            "target-port-name",
            "no port is named http",
            {"ports": [{"name": "http"}, {"name": "admin"}]},
            {"ports": [{"name": "admin"}]},
            {"ports": [{"name": "http"}]},
        ),
    ],
)
def test_the_failure_must_have_the_changed_value(kind, cause, old, guilty, harmless):
    assert shows(kind, cause, old, guilty)
    assert not shows(kind, cause, old, harmless)


def test_a_moved_port_is_not_blamed_if_the_former_one_was_wrong_too():
    assert not shows("target-port", "port 80 is closed", env(PORT="79"), env(PORT="81"))


@pytest.mark.parametrize(
    ("line", "old", "new", "expected"),
    [
        ('unknown mode "fast"', env(A="slow"), env(A="fast"), True),
        ("POOL_SIZE must be a number", env(POOL_SIZE="1"), env(POOL_SIZE="x"), True),
        ("DB_URL is not set", env(DB_URL="x"), {}, True),
        ("unknown flag: --fast", {}, {"args": ["--fast"]}, True),
        ("error 7: no database", {}, env(LEVEL="error", RETRIES="7"), False),
        ('{"level": "error"}', {}, env(LEVEL="error"), False),
    ],
)
def test_a_log_line_counts_unless_a_call_has_failed(monkeypatch, line, old, new, expected):
    monkeypatch.setattr(proofs, "last_line", lambda *_: line)
    assert shows("pod-crash", "It crashes.", old, new) is expected
    monkeypatch.setattr(proofs, "failed_calls", lambda *_: [{"name": "db"}])
    assert not shows("pod-crash", "It crashes.", old, new)


def test_the_stuck_pod_of_a_statefulset_is_deleted_after_the_undo():
    owned = {"ownerReferences": [{"kind": "StatefulSet", "name": "web", "controller": True}]}
    pods = [
        services.web_pod(metadata=owned),
        services.web_pod(2, metadata=owned, status={"conditions": []}),
    ]
    (command,) = servers.restarts(undo_of({}, env(A="1")), pods)
    assert command == ["kubectl", "delete", "pod", "web-2", "--ignore-not-found"]
