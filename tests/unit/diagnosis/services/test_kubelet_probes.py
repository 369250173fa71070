"""A refused probe is explained by its server's sockets, and is no fault during a normal start."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.history import lapses
from podwire.diagnosis.core.services.checks import check
from podwire.emulator.kube.client.meta import parse_time
from tests.support.diagnosis.evidence import Fields, listener, node_history, pod, service
from tests.support.diagnosis.services import cluster_with, event

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding

STARTED = "2026-01-01T00:00:00Z"
PORT_80 = {"tcpSocket": {"port": 80}}
LOOPBACK = listener(80, address="127.0.0.1")
COMMAND = {"probe": {"exec": {"command": ["check"]}}, "listening": [80]}
TIMEOUT = {"output": "context deadline exceeded", "listening": [80]}
PATIENT = {"kind": "startup", "probe": PORT_80 | {"failureThreshold": 60}}


def findings(
    *,
    kind: str = "readiness",
    probe: Fields = PORT_80,
    output: str = "connection refused",
    after_s: float = 40,
    unready_since: str = STARTED,
    listening: Sequence[int | Fields] = (),
    declared: Sequence[int] = (),
    when_killed: list[Fields] | None = None,
    checked_port: int = 0,
    drop_reason: str = "",
    daemon: str = "",
    failures: int = 4,
    examine: Callable[[Evidence], list[Finding]] = check,
) -> list[Finding]:
    """Check a Service whose only pod has a failing probe, and a sidecar on port 9100."""
    ports = [{"containerPort": port} for port in declared]
    main = {"name": "main", f"{kind}Probe": probe, "ports": ports}
    sidecar = {"name": "sidecar", "ports": [{"containerPort": 9100}]}
    labels = {"app": "web", "k8s-app": daemon}
    web = pod("web", ready=False, labels=labels, spec={"containers": [main, sidecar]})
    state = {"running": {"startedAt": STARTED}}
    status = {"name": "main", "state": state, "restartCount": 0, "started": kind != "startup"}
    unready = {"type": "ContainersReady", "status": "False", "lastTransitionTime": unready_since}
    web["status"] |= {"containerStatuses": [status], "conditions": [unready]}
    message = f"{kind.title()} probe failed: {output}"
    events = [event(web, "Unhealthy", message, "main", count=failures)]
    activities = []
    if when_killed is not None:
        status["state"] = {"waiting": {"reason": "CrashLoopBackOff"}}
        events.append(event(web, "Killing", f"Container main failed {kind} probe", "main"))
        activities.append({"pod": "default/web", "name": "main", "last_listeners": when_killed})
    if checked_port:
        call = {"address": "127.0.0.1", "port": checked_port, "failed_probes": 4, "last_age_s": 1}
        running = {
            "pod": "default/web",
            "name": "main",
            "exit_age_s": None,
            "last_line_age_s": 999,
            "output_age_s": 999,
            "last_listeners": None,
        }
        activities.append(running | {"failed_calls": [call]})
    now = parse_time(STARTED) + after_s
    flow = {"source": "172.17.4.201", "destination": web["status"]["podIP"], "port": 80}
    drops = [flow | {"reason": drop_reason, "last": now}] if drop_reason else []
    history = node_history(now, containers=activities, drops=drops)
    fields: Fields = {"listening": {"web": [*listening, 9100]}, "node_state": {"history": history}}
    return examine(cluster_with(web, service("web"), *events, **fields))


@pytest.mark.parametrize(
    ("situation", "reason", "remedy"),
    [
        ({"listening": [LOOPBACK]}, "the server listens on 127.0.0.1 only", "Bind the server"),
        ({"listening": [81], "declared": [80]}, "listens on 81/TCP only", "Correct the port"),
        (
            {"probe": {"tcpSocket": {"port": 80, "host": "localhost"}}, "listening": [80]},
            "connects to localhost on the node, not to the pod",
            "remove the host",
        ),
        ({"after_s": 121}, "listens on no port", "kubectl logs"),
        ({"unready_since": "2026-01-01T00:00:30Z"}, "listens on no port", "kubectl logs"),
        ({**PATIENT, "after_s": 601}, "listens on no port", "kubectl logs"),
        ({**PATIENT, "when_killed": []}, "when the kubelet killed it", "failureThreshold"),
        ({"kind": "liveness", "when_killed": []}, "killed it", "delay the livenessProbe"),
        ({"kind": "liveness", "when_killed": [LOOPBACK]}, "127.0.0.1 only", "Bind the server"),
        ({"output": "statuscode: 404", "listening": [80]}, "404)", "Correct the readinessProbe"),
        ({"output": "statuscode: 500", "after_s": 121}, "500)", "Correct"),
        ({"output": "statuscode: 503", "daemon": "kube-dns"}, "503)", "Correct"),
        ({"output": "dial tcp: i/o timeout"}, "timeout)", "Correct"),
        ({**TIMEOUT, "drop_reason": "netfilter"}, "exceeded)", "Correct"),
        ({**COMMAND, "output": "sh: check: not found"}, "not found)", "Correct"),
        ({**COMMAND, "checked_port": 81}, "listens on 80/TCP only", "listen on port 81"),
        (
            {**COMMAND, "checked_port": 80, "listening": [LOOPBACK], "after_s": 121},
            "refused)",
            "Correct",
        ),
        ({**COMMAND, "checked_port": 9100, "after_s": 121}, "refused)", "Correct"),
    ],
)
def test_a_probe_that_waiting_does_not_repair_has_its_reason(
    situation: Any, reason: str, remedy: str
) -> None:
    (finding,) = findings(**situation)
    assert (finding.kind, finding.is_note) == ("pod-probe", False)
    assert finding.problem.endswith(reason)
    assert remedy in finding.remedy


@pytest.mark.parametrize(
    "situation",
    [
        {"after_s": 119},
        TIMEOUT,
        {**TIMEOUT, "drop_reason": "no_socket"},
        {**COMMAND, "output": "LOADING Redis is loading the dataset in memory"},
        {**COMMAND, "checked_port": 80},
        {"output": "statuscode: 500", "listening": [80]},
        {"output": "statuscode: 429", "listening": [80]},
        {"output": "statuscode: 503", "daemon": "kube-dns", "failures": 2},
        {**PATIENT, "after_s": 599, "listening": [LOOPBACK]},
        {"listening": [80]},
        {"listening": [81], "declared": [80, 81]},
        {"output": "statuscode: 503", "listening": [80]},
        {"probe": {"exec": {"command": ["pg_isready"]}}, "output": "no response"},
        {"probe": {"grpc": {"port": 80}}, "output": "timeout: failed to connect service"},
    ],
)
def test_a_normal_start_is_not_reported(situation: Any) -> None:
    assert findings(**situation) == []


def test_a_pod_that_flaps_also_reports_where_its_killed_server_listened() -> None:
    def restarts(evidence: Evidence) -> Any:
        [web] = evidence.all("Pod")
        return lapses._restarts(web, "main", "exit code 137", evidence)

    result: Any = findings(kind="liveness", when_killed=[], examine=restarts)
    _, why, remedy = result
    assert why.endswith("because the container listened on no port when the kubelet killed it")
    assert remedy.startswith("If it needs longer to start")
