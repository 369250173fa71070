"""Explains why a pod is not ready."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.text.phrases import quoted
from podwire.emulator.diagnosis.core.evidence import has_lost_sandbox
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind
from podwire.emulator.diagnosis.core.objects import (
    condition,
    kubectl,
    label,
    last_warning,
    machine_of,
    subject,
)
from podwire.emulator.diagnosis.core.services.sockets import wrong_family
from podwire.emulator.kube.apimachinery.objects import dig, is_true, items
from podwire.emulator.kube.client.meta import is_deleting, key_of, pod_ips
from podwire.emulator.net.faults import ProcessFault

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.evidence import Evidence, Object

# The kinds of findings that also occur in a healthy cluster, and pass without intervention.
TRANSIENT: Final = frozenset(
    (FindingKind.POD_STARTING, FindingKind.POD_TERMINATING, FindingKind.POD_FINISHED)
)
_PULL_ERRORS: Final = ("ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName")
LOAD_IMAGE: Final = (
    "Load the image with 'podwire images load', set 'images: {source: local}' in the cluster file"
)
_STARTING: Final = ("", "ContainerCreating", "PodInitializing")

# A finding's kind, what follows the pod's name in its cause, and its remedy.
_Problem = tuple[FindingKind, str, str]


def is_ready(pod: Object) -> bool:
    """Whether a pod is ready and not terminating."""
    return is_true(pod, "Ready") and not is_deleting(pod)


def why_not_ready(pod: Object, evidence: Evidence) -> Finding | None:
    """Return the reason why a pod is not ready, or None if it is.

    The cause begins with ``Pod NAME``.  See ``TRANSIENT`` for the reasons that are not faults.
    """
    if is_ready(pod):
        return None
    node = machine_of(pod["spec"].get("nodeName", ""), evidence)
    wait = kubectl("wait --for=condition=Ready", pod, "pod")
    kind, text, remedy = (
        _node_problem(pod, node, evidence)
        or _lifecycle_problem(pod)
        or _lost_sandbox(pod, node, evidence)
        or _container_problem(pod, evidence)
        or _setup_problem(pod, node, evidence)
        or _gate_problem(pod)
        or (FindingKind.POD_STARTING, "is still starting", f"Wait for it: {wait}")
    )
    cause = f"Pod {label(pod)} {text}"
    return Finding(kind, Depth.WORKLOAD, cause, remedy, subject("Pod", pod), node=node)


def _node_problem(pod: Object, node: str, evidence: Evidence) -> _Problem | None:
    if not node or is_finished(pod):
        return None
    if node in evidence.silent:
        text = f"is on {node}, which is down"
        return FindingKind.POD_NODE_DOWN, text, f"Restore {node}, or run the pod on another node"
    registered = evidence.get("Node", pod["spec"]["nodeName"])
    if registered is None:
        text = f"is assigned to the node {node}, which does not exist"
        remedy = "Recreate the pod with a nodeName from: kubectl get nodes"
        return FindingKind.POD_NODE_MISSING, text, remedy
    ready = condition(registered, "Ready")
    if ready.get("status", "True") != "True":
        text = f"is on {node}, which is not ready: {quoted(ready.get('message', 'no status'))}"
        remedy = f"Check the node: {kubectl('describe', registered, 'node')}"
        return FindingKind.POD_NODE_DOWN, text, remedy
    return None


def _lifecycle_problem(pod: Object) -> _Problem | None:
    describe = kubectl("describe", pod, "pod")
    if "deletionTimestamp" in pod["metadata"]:
        remedy = "Wait for its replacement, or create one"
        return FindingKind.POD_TERMINATING, "is terminating", remedy
    if dig(pod, "status", "reason") == "SysctlForbidden":
        why = pod["status"].get("message", "").removeprefix("Pod was rejected: ")
        remedy = (
            "Remove the sysctl from its securityContext; a privileged init container can set it"
        )
        # A workload's rejected pods remain after it has been corrected.
        kind = (
            FindingKind.POD_FINISHED
            if pod["metadata"].get("ownerReferences")
            else FindingKind.POD_REJECTED
        )
        return kind, f"was rejected by the kubelet: {quoted(why)}", remedy
    if is_finished(pod):
        how = pod["status"].get("message") or pod["status"]["phase"]
        text = f"has finished ({quoted(how)}) and will not be restarted"
        return FindingKind.POD_FINISHED, text, f"Find out why, then recreate it: {describe}"
    scheduled = condition(pod, "PodScheduled")
    if scheduled.get("status") == "False":
        why = scheduled.get("message", "no node fits").partition(" preemption:")[0]
        why = why.partition(" no new claims")[0]
        remedy = f"Change its requirements or the nodes; see: {describe}"
        return FindingKind.POD_UNSCHEDULABLE, f"cannot be scheduled: {quoted(why)}", remedy
    return None


def container_statuses(pod: Object) -> list[Object]:
    """Return the statuses of a pod's containers, those of init containers first."""
    return [
        *items(pod, "status", "initContainerStatuses"),
        *items(pod, "status", "containerStatuses"),
    ]


def _container_problem(pod: Object, evidence: Evidence) -> _Problem | None:
    key = key_of(pod)
    for active in evidence.topology.faults:
        fault = active.fault
        if isinstance(fault, ProcessFault) and fault.pods is not None and key in dict(active.pods):
            text = f"has an injected fault: {fault}"
            return FindingKind.POD_FAULT, text, str(suggest("heal", fault.place))
    inits = {each["name"]: each for each in items(pod, "spec", "initContainers")}
    specs = inits | {each["name"]: each for each in items(pod, "spec", "containers")}
    for status in container_statuses(pod):
        spec = specs.get(status["name"])
        if spec is None or status.get("ready"):
            continue
        is_init = spec["name"] in inits and spec.get("restartPolicy") != "Always"
        what = f"its {'init ' if is_init else ''}container {spec['name']}"
        logs = str(kubectl("logs", pod, "", "-c", spec["name"]))
        problem = (
            _exited(pod, spec, status, what)
            or _not_created(pod, spec, status, what)
            or _probe_failure(pod, spec, status, evidence)
            or _crash(status, what, logs, is_init=is_init)
        )
        if problem:
            return problem
        if is_init and dig(status, "state", "running") is not None:
            remedy = f"Read its log: {logs}"
            return FindingKind.POD_STARTING, f"is waiting for {what} to finish", remedy
    return None


def _exited(pod: Object, spec: Object, status: Object, what: str) -> _Problem | None:
    ended = dig(status, "state", "terminated")
    policy = spec.get("restartPolicy") or pod["spec"].get("restartPolicy", "Always")
    if not ended or policy == "Always" or (policy == "OnFailure" and ended["exitCode"]):
        return None
    text = f"is not ready: {what} has ended with exit code {ended['exitCode']}"
    return FindingKind.POD_FINISHED, text, "Recreate the pod with restartPolicy Always"


def _not_created(pod: Object, spec: Object, status: Object, what: str) -> _Problem | None:
    waiting = dig(status, "state", "waiting") or {}
    reason = waiting.get("reason", "")
    if reason in _PULL_ERRORS:
        text = f"cannot pull the image {spec.get('image')} ({reason})"
        remedy = (
            f"{LOAD_IMAGE}, or use a stand-in with 'podwire up --images unknown=stand-in'; "
            f"if the name is wrong, see the built-in ones: podwire images"
        )
        return FindingKind.POD_IMAGE, text, remedy
    if reason not in (*_STARTING, "CrashLoopBackOff"):
        text = f"cannot start {what}: {quoted(waiting.get('message', reason))}"
        remedy = f"Correct the pod or create what it needs; see: {kubectl('describe', pod, 'pod')}"
        return FindingKind.POD_CONFIGURATION, text, remedy
    return None


def _crash(status: Object, what: str, logs: str, *, is_init: bool) -> _Problem | None:
    ended = dig(status, "state", "terminated") or dig(status, "lastState", "terminated")
    # One restart, after which the container runs, is not a crash loop.
    has_recovered = dig(status, "state", "running") is not None and status["restartCount"] < 2
    if not ended or has_recovered or (is_init and not ended["exitCode"]):
        return None
    # The kubelet reports this reason for the containers that ended with their node.
    if ended.get("reason") == "Unknown":
        text = f"is starting again: {what} ended when its node restarted"
        return FindingKind.POD_STARTING, text, "Wait for the kubelet to restart it"
    code, detail = ended["exitCode"], ended.get("message") or ended.get("reason", "Error")
    text = f"keeps crashing: {what} ends with exit code {code} ({quoted(detail)})"
    remedy = f"Read its log: {logs}" if code else "Give the container a command that keeps running"
    return FindingKind.POD_CRASH, text, remedy


def _probe_failure(
    pod: Object, spec: Object, status: Object, evidence: Evidence
) -> _Problem | None:
    message = last_warning(pod, evidence, "Unhealthy", part=spec["name"])
    head, _, output = message.partition(" probe failed:")
    kind = head.lower()
    probe = spec.get(f"{kind}Probe")
    is_running = dig(status, "state", "running") is not None
    # A container that exits by itself also fails its probes.
    was_killed = "probe" in last_warning(pod, evidence, "Killing", part=spec["name"])
    if not probe or not (is_running or was_killed):
        return None
    if kind == "readiness" and was_killed and not is_running:
        kind = "liveness" if "livenessProbe" in spec else "startup"
        probe, output = spec.get(f"{kind}Probe") or probe, ""
    state = "keeps being restarted" if was_killed and kind != "readiness" else "is not ready"
    action = probe.get("httpGet") or probe.get("tcpSocket") or probe.get("grpc") or {}
    target = f"'{quoted(' '.join(items(probe, 'exec', 'command')))}'"
    if action:
        target = f"of {action['path']} on" if "path" in action else "of"
        target += f" port {action['port']}"
    text = f"{state}: its {kind} probe {target} fails"
    text += f" ({quoted(output)})" if output.strip() else ""
    owner = evidence.owners.get(dig(pod, "status", "podIP") or "")
    if "connection refused" in output and owner and action and not action.get("host"):
        named = {each.get("name"): each["containerPort"] for each in items(spec, "ports")}
        port = named.get(action["port"], action["port"])
        listeners = *owner.namespace["listeners"], *owner.namespace.get("real_listeners", ())
        bound = [e for e in listeners if (e["protocol"], e["port"]) == ("tcp", port)]
        # Probes use the primary address, whichever version is being examined.
        if wrong := wrong_family(pod_ips(pod)[0], port, bound):
            return FindingKind.POD_PROBE_FAMILY, f"{text}, because the server {wrong[0]}", wrong[1]
    remedy = f"Correct the {kind}Probe of container {spec['name']}, or the server"
    return FindingKind.POD_PROBE, text, remedy


def _setup_problem(pod: Object, node: str, evidence: Evidence) -> _Problem | None:
    if dig(pod, "status", "podIP") and not pod["spec"].get("hostNetwork"):
        return None
    if any("waiting" not in each.get("state", {}) for each in container_statuses(pod)):
        return None
    message = last_warning(pod, evidence, "FailedCreatePodSandBox", "FailedMount")
    if "sandbox" in message:
        return _sandbox_failure(pod, node, message)
    if message:
        describe = kubectl("describe", pod, "pod")
        text = f"cannot mount a volume: {quoted(message)}"
        return FindingKind.POD_VOLUME, text, f"Create what the volume refers to; see: {describe}"
    return None


def _lost_sandbox(pod: Object, node: str, evidence: Evidence) -> _Problem | None:
    """Explain containers that the kubelet has killed for a new sandbox, which it cannot create."""
    if has_lost_sandbox(pod) and (message := last_warning(pod, evidence, "FailedCreatePodSandBox")):
        return _sandbox_failure(pod, node, message)
    return None


def _sandbox_failure(pod: Object, node: str, message: str) -> _Problem:
    why = message.rpartition("failed (add): ")[2].rpartition("container init: ")[2]
    text = f"cannot get a network sandbox on {node}: {quoted(why)}"
    remedy = f"Correct the error, which is shown in full by: {kubectl('describe', pod, 'pod')}"
    return FindingKind.POD_SANDBOX, text, remedy


def _gate_problem(pod: Object) -> _Problem | None:
    if is_true(pod, "ContainersReady"):
        for gate in items(pod, "spec", "readinessGates"):
            name = gate["conditionType"]
            if not is_true(pod, name):
                text = f"is not ready: its readiness gate {name} is not True"
                remedy = "Set the condition in the pod's status, or remove the gate"
                return FindingKind.POD_GATE, text, remedy
    return None
