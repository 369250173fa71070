"""Why a pod is not ready."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.kubelet.core.real_pods import why_no_spec, why_no_user
from podwire.diagnosis.core.model.finding import Depth
from podwire.diagnosis.core.services.pods import is_ready, why_not_ready
from podwire.emulator.host.linux.core.users import Lookup
from podwire.emulator.net.faults import LinkFault, ProcessFault, Target
from podwire.emulator.net.topology import ActiveFault
from tests.support.diagnosis.evidence import Fields, listener, node_object, pod
from tests.support.diagnosis.services import DELETED, cluster_with, event, finding, flat

DESCRIBE = "kubectl describe pod web"
READ_LOG = "Read its log: kubectl logs web -c main"
STARTING = (
    "pod-starting",
    "is still starting",
    "Wait for it: kubectl wait --for=condition=Ready pod web",
)
RUNNING: Fields = {"running": {}}
CREATING = {"waiting": {"reason": "ContainerCreating"}}
BACKING_OFF = {"waiting": {"reason": "CrashLoopBackOff"}}


def unready(**fields: Any) -> Fields:
    return pod("web", ready=False, **fields)


def with_container(
    state: Fields,
    *,
    last: Fields | None = None,
    restarts: int = 0,
    is_init: bool = False,
    ip: str = "10.244.0.5",
    pod_spec: Fields | None = None,
    **container: Any,
) -> Fields:
    """Return the pod "web", whose container "main" is not ready."""
    status = {"name": "main", "state": state, "lastState": last, "restartCount": restarts}
    spec: Fields = {"containers": [{"name": "main", "image": "shop:v1", **container}]}
    statuses = {"containerStatuses": [status]}
    if is_init:
        spec = {"initContainers": spec["containers"], "containers": [{"name": "app"}]}
        app = {"name": "app", "state": {"waiting": {"reason": "PodInitializing"}}}
        statuses = {"initContainerStatuses": [status], "containerStatuses": [app]}
    return unready(ip=ip, spec=spec | (pod_spec or {}), status=statuses)


def exited(code: int, **fields: str) -> Fields:
    return {"terminated": {"exitCode": code, **fields}}


def problem(web: Fields, *objects: Fields, **fields: Any) -> tuple[str, str, str]:
    """Return the kind, the cause after the pod's name, and the remedy."""
    result = why_not_ready(web, cluster_with(web, *objects, **fields))
    assert result is not None
    return result.kind, result.cause.removeprefix("Pod web "), result.remedy


def test_a_pod_is_ready_until_it_is_deleted() -> None:
    assert why_not_ready(pod("web"), cluster_with()) is None
    terminating = pod("web", metadata=DELETED)
    assert not is_ready(terminating)
    assert why_not_ready(terminating, cluster_with()) == finding(
        "pod-terminating",
        "Pod/web",
        "Pod web is terminating",
        "Wait for its replacement, or create one",
        Depth.WORKLOAD,
        node="node-0",
    )


def test_a_failed_node_explains_its_pods_before_anything_else() -> None:
    assert problem(unready(node="node-2", metadata=DELETED), silent={"node-2": ""}) == (
        "pod-node-down",
        "is on node-2, which is down",
        "Restore node-2, or run the pod on another node",
    )
    assert problem(unready(node="node-7")) == (
        "pod-node-missing",
        "is assigned to the node node-7, which does not exist",
        "Recreate the pod with a nodeName from: kubectl get nodes",
    )
    lost = {"conditions": [{"type": "Ready", "status": "Unknown", "message": "No heartbeat."}]}
    assert problem(unready(), node_object("node-0", status=lost)) == (
        "pod-node-down",
        "is on node-0, which is not ready: No heartbeat",
        "Check the node: kubectl describe node node-0",
    )
    assert problem(unready(), node_object("node-0", status={})) == STARTING


@pytest.mark.parametrize(
    ("status", "outcome"),
    [
        ({"phase": "Succeeded"}, "Succeeded"),
        ({"phase": "Failed", "message": "Evicted."}, "Evicted"),
    ],
)
def test_a_finished_pod_is_not_blamed_on_its_node(status: Fields, outcome: str) -> None:
    assert problem(unready(node="node-7", status=status)) == (
        "pod-finished",
        f"has finished ({outcome}) and will not be restarted",
        f"Find out why, then recreate it: {DESCRIBE}",
    )


def test_a_rejected_pod_is_a_fault_only_if_no_workload_owns_it() -> None:
    status = {"phase": "Failed", "reason": "SysctlForbidden", "message": "Pod was rejected: unsafe"}
    assert problem(unready(status=status)) == (
        "pod-rejected",
        "was rejected by the kubelet: unsafe",
        "Remove the sysctl from its securityContext; a privileged init container can set it",
    )
    owned = unready(status=status, metadata={"ownerReferences": [{"kind": "ReplicaSet"}]})
    assert problem(owned)[:2] == ("pod-finished", "was rejected by the kubelet: unsafe")


@pytest.mark.parametrize("appendix", ["", " preemption: none.", " no new claims, preemption: none"])
def test_an_unschedulable_pod_shows_the_reason_without_the_schedulers_appendix(
    appendix: str,
) -> None:
    def scheduled(status: str) -> Fields:
        condition = {"type": "PodScheduled", "status": status, "message": f"0/2 fit.{appendix}"}
        return unready(node="", ip="", status={"conditions": [condition]})

    assert problem(scheduled("False")) == (
        "pod-unschedulable",
        "cannot be scheduled: 0/2 fit",
        f"Change its requirements or the nodes; see: {DESCRIBE}",
    )
    assert problem(scheduled("True")) == STARTING


def test_only_a_process_fault_of_this_pod_is_blamed() -> None:
    target, web = Target("pod", "web", "default"), (("default/web", "10.244.0.5"),)
    crash = ProcessFault("crash", program="pod", pods=target)
    others = (
        ActiveFault(LinkFault((target,), (), crash.as_link_fault().impairment), web),
        ActiveFault(ProcessFault("crash", "node-1"), web),
        ActiveFault(crash, (("shop/web", "10.244.0.6"),)),
    )
    assert problem(unready(), topology=flat(faults=others)) == STARTING
    assert problem(unready(), topology=flat(faults=(*others, ActiveFault(crash, web)))) == (
        "pod-fault",
        f"has an injected fault: {crash}",
        "podwire heal pod/web",
    )


@pytest.mark.parametrize(
    ("policy", "code", "kind"),
    [
        ("Never", 0, "pod-finished"),
        ("Never", 1, "pod-finished"),
        ("OnFailure", 0, "pod-finished"),
        ("OnFailure", 1, "pod-crash"),
        ("Always", 0, "pod-crash"),
        ("Always", 1, "pod-crash"),
    ],
)
def test_the_restart_policy_decides_between_an_end_and_a_crash_loop(
    policy: str, code: int, kind: str
) -> None:
    assert problem(with_container(exited(code), pod_spec={"restartPolicy": policy}))[0] == kind
    overriding = with_container(exited(code), restartPolicy=policy, pod_spec={"restartPolicy": "-"})
    assert problem(overriding)[0] == kind


def test_a_container_that_is_never_restarted_may_still_be_running() -> None:
    assert problem(with_container(RUNNING, pod_spec={"restartPolicy": "Never"})) == STARTING


def test_an_exited_container_is_described_with_its_exit_code() -> None:
    assert problem(with_container(exited(3), restartPolicy="Never")) == (
        "pod-finished",
        "is not ready: its container main has ended with exit code 3",
        "Recreate the pod with restartPolicy Always",
    )
    assert problem(
        with_container(BACKING_OFF, last=exited(2, message="no config", reason="X"))
    ) == (
        "pod-crash",
        "keeps crashing: its container main ends with exit code 2 (no config)",
        READ_LOG,
    )
    assert problem(with_container(exited(0, reason="Completed"), last=exited(9))) == (
        "pod-crash",
        "keeps crashing: its container main ends with exit code 0 (Completed)",
        "Give the container a command that keeps running",
    )


def test_a_container_that_runs_after_one_restart_is_not_in_a_crash_loop() -> None:
    assert problem(with_container(RUNNING, last=exited(1), restarts=1)) == STARTING
    assert problem(with_container(RUNNING, last=exited(1), restarts=2))[0] == "pod-crash"


def test_a_container_that_ended_with_its_node_is_only_starting_again() -> None:
    assert problem(with_container(exited(255, reason="Unknown"))) == (
        "pod-starting",
        "is starting again: its container main ended when its node restarted",
        "Wait for the kubelet to restart it",
    )


def test_an_init_container_may_run_and_succeed_but_a_sidecar_may_not_exit() -> None:
    assert problem(with_container(RUNNING, is_init=True)) == (
        "pod-starting",
        "is waiting for its init container main to finish",
        READ_LOG,
    )
    assert problem(with_container(exited(0), is_init=True)) == STARTING
    assert problem(with_container(exited(1), is_init=True))[1] == (
        "keeps crashing: its init container main ends with exit code 1 (Error)"
    )
    assert problem(with_container(exited(0), is_init=True, restartPolicy="Always"))[1] == (
        "keeps crashing: its container main ends with exit code 0 (Error)"
    )


def test_ready_and_unknown_containers_are_skipped() -> None:
    web = with_container(exited(1))
    web["spec"]["containers"].append({"name": "fine"})
    web["status"]["containerStatuses"][:0] = [
        {"name": "fine", "ready": True, "state": exited(7)},
        {"name": "debugger", "state": exited(8)},
    ]
    assert problem(web)[1] == "keeps crashing: its container main ends with exit code 1 (Error)"


@pytest.mark.parametrize(
    "reason", ["ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName"]
)
def test_each_pull_error_names_the_image(reason: str) -> None:
    kind, cause, remedy = problem(with_container({"waiting": {"reason": reason}}))
    assert (kind, cause) == ("pod-image", f"cannot pull the image shop:v1 ({reason})")
    assert ("unknown=stand-in" in remedy) == (reason != "InvalidImageName")
    assert "the image's name" in remedy.partition(".")[0]  # a typo is the likeliest cause


def test_any_other_reason_to_wait_is_a_mistake_in_the_configuration() -> None:
    waiting = {"reason": "CreateContainerConfigError", "message": 'secret "db" not found'}
    assert problem(with_container({"waiting": waiting})) == (
        "pod-configuration",
        'cannot start its container main: secret "db" not found',
        f"Correct the pod or create what it needs; see: {DESCRIBE}",
    )
    assert problem(with_container(CREATING)) == STARTING
    assert problem(with_container(BACKING_OFF)) == STARTING


@pytest.mark.parametrize(
    ("message", "cause", "remedy"),
    [
        (why_no_spec("a" * 64, "no command specified"), "nor the pod has a command", "ENTRYPOINT"),
        (why_no_user("a" * 64, Lookup.UNKNOWN_USER), "is not in its /etc/passwd", "runAsUser"),
        (why_no_user("a" * 64, Lookup.NO_PASSWD), "has no /etc/passwd", "numeric USER"),
    ],
)
def test_the_runtimes_refusal_to_create_a_container_is_explained(
    message: str, cause: str, remedy: str
) -> None:
    waiting = {"reason": "CreateContainerError", "message": message}
    kind, predicate, advice = problem(with_container({"waiting": waiting}))
    assert kind == "pod-configuration"
    assert predicate.endswith(cause)
    assert remedy in advice


def unhealthy(web: Fields, kind: str = "Readiness", output: str = "statuscode: 404") -> Fields:
    return event(web, "Unhealthy", f"{kind} probe failed: {output}", "main")


def killed(web: Fields) -> Fields:
    return event(web, "Killing", "Container main failed liveness probe, will be restarted", "main")


@pytest.mark.parametrize(
    ("probe", "target"),
    [
        ({"httpGet": {"path": "/healthz", "port": 80}}, "of /healthz on port 80"),
        ({"tcpSocket": {"port": "http"}}, "of port http"),
        ({"grpc": {"port": 9000}}, "of port 9000"),
        ({"exec": {"command": ["cat", "/ready"]}}, "'cat /ready'"),
    ],
)
def test_a_failing_probe_is_described_with_its_target_and_output(
    probe: Fields, target: str
) -> None:
    web = with_container(RUNNING, readinessProbe=probe)
    assert problem(web, unhealthy(web), listening={"web": [80]}) == (
        "pod-probe",
        f"is not ready: its readiness probe {target} fails (statuscode: 404)",
        "Correct the readinessProbe of container main, or the server",
    )


def test_a_probe_that_cannot_run_is_to_blame_unless_it_checks_liveness() -> None:
    probe = {"tcpSocket": {"port": "http"}}
    message = "probe errored and resulted in unknown state: no port"
    web = with_container(RUNNING, readinessProbe=probe)
    _, text, _ = problem(web, event(web, "Unhealthy", f"Readiness {message}", "main"))
    assert text == "is not ready: its readiness probe of port http fails (no port)"
    web = with_container(RUNNING, livenessProbe=probe)
    assert problem(web, event(web, "Unhealthy", f"Liveness {message}", "main")) == STARTING


def test_only_an_event_of_the_container_about_one_of_its_probes_counts() -> None:
    web = with_container(RUNNING, readinessProbe={"grpc": {"port": 1}})
    message = "Readiness probe failed: 500"
    assert problem(web, event(web, "Unhealthy", message, "not-main")) == STARTING
    assert problem(web, event(web, "Unhealthy", message)) == STARTING
    assert problem(web, unhealthy(web, "Liveness")) == STARTING


@pytest.mark.parametrize(
    ("state", "failed", "was_killed", "cause"),
    [
        (
            RUNNING,
            "Liveness",
            False,
            "is not ready: its liveness probe of port 2 fails (statuscode: 404)",
        ),
        (
            RUNNING,
            "Readiness",
            True,
            "is not ready: its readiness probe of port 1 fails (statuscode: 404)",
        ),
        (
            RUNNING,
            "Liveness",
            True,
            "keeps being restarted: its liveness probe of port 2 fails (statuscode: 404)",
        ),
        (
            BACKING_OFF,
            "Startup",
            True,
            "keeps being restarted: its startup probe of port 3 fails (statuscode: 404)",
        ),
        (
            BACKING_OFF,
            "Readiness",
            True,
            "keeps being restarted: its liveness probe of port 2 fails",
        ),
        (
            BACKING_OFF,
            "Readiness",
            False,
            "keeps crashing: its container main ends with exit code 1 (Error)",
        ),
    ],
)
def test_a_probe_is_blamed_for_a_restart_only_if_the_kubelet_killed_the_container(
    state: Fields, failed: str, was_killed: bool, cause: str
) -> None:
    web = with_container(
        state,
        last=exited(1),
        readinessProbe={"grpc": {"port": 1}},
        livenessProbe={"grpc": {"port": 2}},
        startupProbe={"grpc": {"port": 3}},
    )
    killing = killed(web) if was_killed else event(web, "Killing", "Stopping container", "main")
    assert problem(web, unhealthy(web, failed), killing)[1] == cause


def test_without_a_liveness_probe_the_startup_probe_has_killed_the_container() -> None:
    probes: Any = {"readinessProbe": {"grpc": {"port": 1}}, "startupProbe": {"grpc": {"port": 3}}}
    web = with_container(BACKING_OFF, **probes)
    assert problem(web, unhealthy(web), killed(web))[1:] == (
        "keeps being restarted: its startup probe of port 3 fails",
        "Correct the startupProbe of container main, or the server",
    )


def test_a_refused_probe_is_blamed_on_a_server_of_the_other_ip_version() -> None:
    ipv6_only = listener(8080, address="::", v6only=True)

    def result(
        probe: Fields, socket: Fields, output: str = "connection refused"
    ) -> tuple[str, ...]:
        ports = [{"name": "http", "containerPort": 8080}]
        web = with_container(RUNNING, restarts=1, readinessProbe=probe, ports=ports)
        web["status"]["podIPs"].append({"ip": "fd00::5"})
        return problem(web, unhealthy(web, output=output), listening={"web": [socket]})

    by_name = {"tcpSocket": {"port": "http"}}
    assert result(by_name, ipv6_only) == (
        "pod-probe-family",
        "is not ready: its readiness probe of port http fails (connection refused), because the "
        "server listens on :: for IPv6 only",
        "Make the server also listen on 0.0.0.0:8080",
    )
    assert result({"tcpSocket": {"port": 8080}}, ipv6_only)[0] == "pod-probe-family"
    assert result(by_name, ipv6_only, output="i/o timeout")[0] == "pod-probe"
    assert result(by_name, ipv6_only | {"port": 9090})[0] == "pod-probe"
    assert result(by_name, ipv6_only | {"protocol": "udp"})[0] == "pod-probe"
    assert result({"tcpSocket": {"port": 8080, "host": "db"}}, ipv6_only)[0] == "pod-probe"
    assert result({"exec": {"command": ["curl"]}}, ipv6_only)[0] == "pod-probe"


@pytest.mark.parametrize("wrapper", ["plugin failed (add): ", "runc: container init: ", ""])
def test_a_sandbox_failure_shows_the_innermost_error(wrapper: str) -> None:
    web = with_container(CREATING, ip="")
    failure = event(web, "FailedCreatePodSandBox", f"{wrapper}no address for the sandbox")
    assert problem(web, failure) == (
        "pod-sandbox",
        "cannot get a network sandbox on node-0: no address for the sandbox",
        f"Correct the error, which is shown in full by: {DESCRIBE}",
    )


def test_the_remedy_for_a_volume_that_is_not_emulated_is_another_kind() -> None:
    web = with_container(CREATING, ip="")
    message = "nfs volumes are not emulated; use an emptyDir, or a claim"
    assert problem(web, event(web, "FailedMount", message))[1:] == (
        "cannot mount a volume: nfs volumes are not emulated",
        f"Use an emptyDir, or a claim; see: {DESCRIBE}",
    )


def test_a_failed_mount_counts_only_until_the_pod_has_an_address_or_a_started_container() -> None:
    def result(web: Fields) -> tuple[str, str, str]:
        return problem(web, event(web, "FailedMount", "no such ConfigMap"))

    assert result(with_container(CREATING, ip="")) == (
        "pod-volume",
        "cannot mount a volume: no such ConfigMap",
        f"Create what the volume refers to; see: {DESCRIBE}",
    )
    assert result(with_container(CREATING, pod_spec={"hostNetwork": True}))[0] == "pod-volume"
    assert result(with_container(CREATING)) == STARTING
    assert result(with_container(exited(0), is_init=True, ip="")) == STARTING
    assert problem(with_container(CREATING, ip="")) == STARTING


def test_a_sandbox_failure_keeps_the_end_of_a_plugin_s_stderr() -> None:
    web = with_container(CREATING, ip="")
    message = "sandbox failed (add): " + "+ a traced command\n" * 42 + "no such bridge"
    assert problem(web, event(web, "FailedCreatePodSandBox", message))[1].endswith("no such bridge")


def test_containers_that_were_killed_for_a_new_sandbox_are_not_crashing() -> None:
    web = with_container(exited(137))
    failure = event(web, "FailedCreatePodSandBox", "no free address")
    assert problem(web, failure)[1] == "cannot get a network sandbox on node-0: no free address"
    assert problem(web)[0] == "pod-crash"
    assert problem(with_container(RUNNING), failure) == STARTING


def test_a_readiness_gate_is_blamed_only_when_the_containers_are_ready() -> None:
    def gated(*true_conditions: str) -> Fields:
        gates = [{"conditionType": "first"}, {"conditionType": "second"}]
        conditions = [{"type": name, "status": "True"} for name in true_conditions]
        return unready(spec={"readinessGates": gates}, status={"conditions": conditions})

    assert problem(gated("ContainersReady", "first")) == (
        "pod-gate",
        "is not ready: its readiness gate second is not True",
        "Set the condition in the pod's status, or remove the gate",
    )
    assert problem(gated("first")) == STARTING
    assert problem(gated("ContainersReady", "first", "second")) == STARTING
