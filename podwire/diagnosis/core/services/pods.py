"""Explains why a pod is not ready.

``why_not_ready`` tries the possible causes from the most fundamental one, the pod's node, to the
last step of its start, the readiness gates.  ``containers`` examines the single containers.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.diagnosis.core.model.evidence import has_lost_sandbox
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind
from podwire.diagnosis.core.services.activity import activity_of
from podwire.diagnosis.core.services.containers import (
    PodProblem,
    container_problems,
    container_statuses,
)
from podwire.diagnosis.core.services.deletions import is_deletion_overdue, overdue_deletion
from podwire.diagnosis.core.services.kubelet_probes import may_be_starting, with_listeners
from podwire.diagnosis.core.services.progress import MAX_START_S, is_working
from podwire.diagnosis.core.views.objects import (
    condition,
    kubectl,
    label,
    last_warning,
    machine_of,
    subject,
)
from podwire.diagnosis.core.views.resolvers import resolver_of
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import quoted
from podwire.emulator.kube.apimachinery.objects import dig, is_true, items
from podwire.emulator.kube.client.meta import created_at, is_deleting, key_of, parse_time
from podwire.emulator.net.faults import ProcessFault

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object

# The kinds of findings that also occur in a healthy cluster, and pass without intervention.
TRANSIENT: Final = frozenset(
    (FindingKind.POD_STARTING, FindingKind.POD_TERMINATING, FindingKind.POD_FINISHED)
)
# The causes that end by themselves, those of Services too.
PASSING: Final = TRANSIENT | {FindingKind.ENDPOINTS_STALE}
# Kubernetes' defaults for a probe.
_DEFAULT_FAILURE_THRESHOLD: Final = 3
_DEFAULT_PERIOD_S: Final = 10
# More than the kubelet quotes of a plugin's stderr, which often ends with the reason.
MAX_SANDBOX_ERROR: Final = 1000


def is_ready(pod: Object) -> bool:
    """Return whether a pod is ready and not terminating."""
    return is_true(pod, "Ready") and not is_deleting(pod)


def why_not_ready(pod: Object, evidence: Evidence) -> Finding | None:
    """Return the reason why a pod is not ready, or None if it is.

    The cause begins with ``Pod NAME``.  See ``TRANSIENT`` for the reasons that are not faults.
    """
    if is_ready(pod):
        return None
    node = machine_of(pod["spec"].get("nodeName", ""), evidence)
    problem = (
        _node_problem(pod, node, evidence)
        or _end_of_life(pod, evidence)
        or _unschedulable(pod)
        or _lost_sandbox(pod, node, evidence)
        or _injected_fault(pod, evidence)
        or _container_problem(pod, evidence)
        or _setup_problem(pod, node, evidence)
        or _running_hook(pod, evidence)
        or _closed_readiness_gate(pod)
        or _still_starting(pod)
    )
    if problem.kind == FindingKind.POD_STARTING and is_stuck(pod, evidence):
        problem = _stuck(pod, problem)
    cause = f"Pod {label(pod)} {problem.predicate}"
    about = subject("Pod", pod)
    return Finding(problem.kind, Depth.WORKLOAD, cause, problem.remedy, about, node=node)


def is_stuck(pod: Object, evidence: Evidence) -> bool:
    """Return whether neither a pod's status nor its container has shown progress for minutes."""
    return is_overdue(pod, evidence) and not is_working(pod, evidence)


def is_overdue(pod: Object, evidence: Evidence) -> bool:
    """Return whether a pod's status has not advanced for minutes, beyond what probes allow."""
    node = evidence.get("Node", pod["spec"].get("nodeName", "")) or {}
    node_ready_at = parse_time(condition(node, "Ready").get("lastTransitionTime"))
    delays = [
        dig(spec, probe, "initialDelaySeconds") or 0
        for spec in items(pod, "spec", "containers")
        for probe in ("startupProbe", "readinessProbe")
    ]
    progressed_at = max(last_progress(pod), node_ready_at)
    allowed_s = max(MAX_START_S, _startup_budget_s(pod)) + max(delays, default=0)
    return bool(0 < progressed_at < evidence.now - allowed_s)


def last_progress(pod: Object) -> float:
    """Return the Unix time at which a pod's status last advanced; a restart does not count."""
    times = [each.get("lastTransitionTime") for each in items(pod, "status", "conditions")]
    first_runs = (status for status in container_statuses(pod) if not status.get("restartCount"))
    times += [dig(status, "state", "running", "startedAt") for status in first_runs]
    return max([created_at(pod), *map(parse_time, times)])


def _startup_budget_s(pod: Object) -> float:
    """Return the longest time for which a startup probe that is running now may fail."""
    probed = {
        status["name"]
        for status in container_statuses(pod)
        if "running" in status.get("state", {}) and not status.get("started", True)
    }
    budget_s = 0.0
    for spec in (*items(pod, "spec", "initContainers"), *items(pod, "spec", "containers")):
        if spec["name"] in probed and (probe := spec.get("startupProbe")):
            attempts = probe.get("failureThreshold", _DEFAULT_FAILURE_THRESHOLD)
            budget_s = max(budget_s, attempts * probe.get("periodSeconds", _DEFAULT_PERIOD_S))
    return budget_s


def _container_problem(pod: Object, evidence: Evidence) -> PodProblem | None:
    """Return the first problem of a pod's containers; a server that is starting comes last."""
    starting: PodProblem | None = None
    for problem in container_problems(pod, evidence):
        probe = problem.probe
        if probe is None:
            return problem
        explained = with_listeners(problem, probe, evidence)
        may_pass = explained.kind == FindingKind.POD_PROBE and may_be_starting(probe, evidence)
        if not may_pass or is_stuck(pod, evidence):
            return explained
        waiting = _still_starting(pod)
        predicate = f"{waiting.predicate}: {explained.predicate.partition(': ')[2]}"
        starting = starting or waiting._replace(predicate=predicate)
    return starting


def _stuck(pod: Object, starting: PodProblem) -> PodProblem:
    """Turn the state of a start into a fault; waiting is no longer a remedy."""
    remedy = starting.remedy
    if not any(
        "running" in each.get("state", {}) for each in items(pod, "status", "initContainerStatuses")
    ):
        remedy = Remedy("See its state and events", kubectl("describe", pod, "pod"))
    predicate = starting.predicate if pod["spec"].get("nodeName") else "is not scheduled"
    duration = f"no progress for over {MAX_START_S / 60:.0f} minutes"
    return PodProblem(FindingKind.POD_STUCK, f"{predicate} ({duration})", remedy)


def _node_problem(pod: Object, node: str, evidence: Evidence) -> PodProblem | None:
    """Explain a pod whose node is down, not ready or missing."""
    if not node or is_finished(pod):
        return None
    if node in evidence.silent:
        return PodProblem(
            FindingKind.POD_NODE_DOWN,
            f"is on {node}, which is down",
            f"Restore {node}, or run the pod on another node",
        )
    node_object = evidence.get("Node", pod["spec"]["nodeName"])
    if node_object is None:
        return PodProblem(
            FindingKind.POD_NODE_MISSING,
            f"is assigned to the node {node}, which does not exist",
            Remedy("Recreate the pod with a nodeName from", "kubectl get nodes"),
        )
    ready = condition(node_object, "Ready")
    if ready.get("status", "True") != "True":
        # The runtime's preamble would leave no room for the plugin's error.
        message = ready.get("message", "no status").rpartition("plugin returns error: ")[2]
        return PodProblem(
            FindingKind.POD_NODE_DOWN,
            f"is on {node}, which is not ready: {quoted(message)}",
            Remedy("Check the node", kubectl("describe", node_object, "node")),
        )
    return None


def _end_of_life(pod: Object, evidence: Evidence) -> PodProblem | None:
    """Explain a pod that is terminating, was rejected or has finished."""
    if is_deletion_overdue(pod, evidence):
        return overdue_deletion(pod, evidence)
    if "deletionTimestamp" in pod["metadata"]:
        return PodProblem(
            FindingKind.POD_TERMINATING, "is terminating", "Wait for its replacement, or create one"
        )
    if dig(pod, "status", "reason") == "SysctlForbidden":
        return _forbidden_sysctl(pod)
    if is_finished(pod):
        outcome = pod["status"].get("message") or pod["status"]["phase"]
        return PodProblem(
            FindingKind.POD_FINISHED,
            f"has finished ({quoted(outcome)}) and will not be restarted",
            Remedy("Find out why, then recreate it", kubectl("describe", pod, "pod")),
        )
    return None


def _forbidden_sysctl(pod: Object) -> PodProblem:
    """Explain a pod that the kubelet has rejected because of a sysctl."""
    kind = FindingKind.POD_REJECTED
    if pod["metadata"].get("ownerReferences"):
        # A workload's rejected pods remain after it has been corrected, so they are no fault.
        kind = FindingKind.POD_FINISHED
    message = pod["status"].get("message", "").removeprefix("Pod was rejected: ")
    return PodProblem(
        kind,
        f"was rejected by the kubelet: {quoted(message)}",
        "Remove the sysctl from its securityContext; a privileged init container can set it",
    )


def _unschedulable(pod: Object) -> PodProblem | None:
    """Explain a pod for which the scheduler finds no node."""
    scheduled = condition(pod, "PodScheduled")
    if scheduled.get("status") != "False":
        return None
    message = scheduled.get("message", "no node fits")
    # The scheduler appends what else it has tried, which does not explain the failure.
    for appendix in (" preemption:", " no new claims"):
        message = message.partition(appendix)[0]
    return PodProblem(
        FindingKind.POD_UNSCHEDULABLE,
        f"cannot be scheduled: {quoted(message)}",
        Remedy("Change its requirements or the nodes; see", kubectl("describe", pod, "pod")),
    )


def _lost_sandbox(pod: Object, node: str, evidence: Evidence) -> PodProblem | None:
    """Explain containers that the kubelet has killed for a new sandbox, which it cannot create."""
    if not has_lost_sandbox(pod):
        return None
    message = last_warning(pod, evidence, "FailedCreatePodSandBox")
    return _sandbox_failure(pod, node, message) if message else None


def _injected_fault(pod: Object, evidence: Evidence) -> PodProblem | None:
    """Explain a pod whose containers a fault has crashed, frozen or slowed down."""
    for active in evidence.topology.faults:
        fault = active.fault
        if not isinstance(fault, ProcessFault) or fault.pods is None:
            continue
        addresses_by_pod = dict(active.pods)
        if key_of(pod) in addresses_by_pod:
            remedy = Remedy("", suggest("heal", fault.place))
            return PodProblem(FindingKind.POD_FAULT, f"has an injected fault: {fault}", remedy)
    return None


def _setup_problem(pod: Object, node: str, evidence: Evidence) -> PodProblem | None:
    """Explain a pod whose volumes or sandbox the kubelet cannot set up."""
    # Events outlive their cause.  An address of its own, or a container that has started, shows
    # that the setup has succeeded since.
    if dig(pod, "status", "podIP") and not pod["spec"].get("hostNetwork"):
        return None
    if any("waiting" not in status.get("state", {}) for status in container_statuses(pod)):
        return None
    message = last_warning(pod, evidence, "FailedCreatePodSandBox", "FailedMount")
    if not message:
        return None
    if "sandbox" in message:
        return _sandbox_failure(pod, node, message)
    remedy = "Create what the volume refers to"
    # The kubelet's message for a kind of volume that is not emulated ends with the alternatives.
    cause, _, alternatives = message.partition("; use ")
    if alternatives:
        remedy = f"Use {quoted(alternatives)}"
    return PodProblem(
        FindingKind.POD_VOLUME,
        f"cannot mount a volume: {quoted(cause)}",
        Remedy(f"{remedy}; see", kubectl("describe", pod, "pod")),
    )


def _sandbox_failure(pod: Object, node: str, message: str) -> PodProblem:
    """Describe the failure in an event ``FailedCreatePodSandBox`` by its innermost error."""
    # The errors of the CNI plugin and of the container runtime follow these words.
    for wrapper in ("failed (add): ", "container init: "):
        message = message.rpartition(wrapper)[2]
    return PodProblem(
        FindingKind.POD_SANDBOX,
        f"cannot get a network sandbox on {node}: {quoted(message, MAX_SANDBOX_ERROR)}",
        Remedy("Correct the error, which is shown in full by", kubectl("describe", pod, "pod")),
    )


def _running_hook(pod: Object, evidence: Evidence) -> PodProblem | None:
    """Explain a pod that waits for the postStart hook of a container.

    The kubelet starts containers in order, and updates the status only after all their hooks.  The
    node reports a container's activity after its own hook, so the first one without any is next.
    """
    specs = [*items(pod, "spec", "initContainers"), *items(pod, "spec", "containers")]
    waiting = {each["name"] for each in container_statuses(pod) if dig(each, "state", "waiting")}
    pending = (
        spec
        for spec in specs
        if spec["name"] in waiting and activity_of(pod, spec["name"], evidence) is None
    )
    spec: Object = next(pending, {})
    # A pod has a resolver once its node has started one of its containers.
    if not dig(spec, "lifecycle", "postStart") or resolver_of(pod, evidence) is None:
        return None
    predicate = f"is waiting for its container {spec['name']} to complete its postStart hook"
    return _still_starting(pod)._replace(predicate=predicate)


def _closed_readiness_gate(pod: Object) -> PodProblem | None:
    """Explain a pod whose containers are ready, but one of whose readiness gates is not."""
    if not is_true(pod, "ContainersReady"):
        return None
    for gate in items(pod, "spec", "readinessGates"):
        name = gate["conditionType"]
        if not is_true(pod, name):
            message = quoted(condition(pod, name).get("message", ""))
            reason = f": {message}" if message else ""
            return PodProblem(
                FindingKind.POD_GATE,
                f"is not ready: its readiness gate {name} is not True{reason}",
                "Set the condition in the pod's status, or remove the gate",
            )
    return None


def _still_starting(pod: Object) -> PodProblem:
    wait = kubectl("wait --for=condition=Ready", pod, "pod")
    return PodProblem(FindingKind.POD_STARTING, "is still starting", Remedy("Wait for it", wait))
