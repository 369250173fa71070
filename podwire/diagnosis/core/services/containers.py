"""Explains why a container of a pod is not ready, from its status and the kubelet's events."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.finding import FindingKind
from podwire.diagnosis.core.views.objects import kubectl, last_warning
from podwire.emulator.base.commands import advise, suggest_restart
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import quoted
from podwire.emulator.kube.apimachinery.objects import dig, items

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.diagnosis.core.model.evidence import Evidence, Object

LOAD_IMAGE: Final = (
    "Load the image with 'podwire images load', set 'images: {source: local}' in the cluster file"
)
_CORRECT_OR_SUPPLY_IMAGE: Final = (
    "Check the image's name against the built-in ones. For another image, run stand-ins with "
    "'{restart}', or real images with '--images source=registry' ('podwire images load' adds "
    "your own)"
)
# Reasons of a waiting container: its image is unavailable, or the kubelet is about to start it.
_PULL_ERRORS: Final = ("ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName")
_ABOUT_TO_START: Final = ("", "ContainerCreating", "PodInitializing", "CrashLoopBackOff")
# The ends of containerd's messages for a container that it cannot create, whose beginnings are long
# and say little; with the cause and the remedy of each.
_CREATE_ERRORS: Final = {
    "no command specified": (
        "neither the image nor the pod has a command",
        "Set the container's command, or give the image an ENTRYPOINT or CMD",
    ),
    "no users found": (
        "the image's USER is not in its /etc/passwd",
        "Set the container's securityContext.runAsUser, or add the user to the image",
    ),
    "/etc/passwd: no such file or directory": (
        "the image's USER is a name, but the image has no /etc/passwd",
        "Set the container's securityContext.runAsUser, or give the image a numeric USER",
    ),
}
# A container that runs again after fewer restarts is not in a crash loop.
_CRASH_LOOP_RESTARTS: Final = 2


class PodProblem(NamedTuple):
    """The reason why a pod is not ready."""

    kind: FindingKind
    # Continues "Pod NAME", as in "is terminating".
    predicate: str
    remedy: str
    probe: FailedProbe | None = None


class _Container(NamedTuple):
    """The spec and the status of a container."""

    pod: Object
    spec: Object
    status: Object
    # Whether it must finish before the next one starts.  That excludes sidecars.
    is_init: bool

    @property
    def name(self) -> str:
        return str(self.spec["name"])

    @property
    def phrase(self) -> str:
        """The container in a sentence about its pod, such as "its init container setup"."""
        noun = "init container" if self.is_init else "container"
        return f"its {noun} {self.name}"

    @property
    def is_running(self) -> bool:
        return dig(self.status, "state", "running") is not None

    def read_log(self) -> Remedy:
        """Return the remedy that shows the container's log."""
        return Remedy("Read its log", kubectl("logs", self.pod, "", "-c", self.name))


def container_statuses(pod: Object) -> list[Object]:
    """Return the statuses of a pod's containers, those of init containers first."""
    return [
        *items(pod, "status", "initContainerStatuses"),
        *items(pod, "status", "containerStatuses"),
    ]


def container_problems(pod: Object, evidence: Evidence) -> Iterator[PodProblem]:
    """Yield the problem of each container of a pod that has one, in the order of their start."""
    for container in _unready_containers(pod):
        problem = (
            _exited_for_good(container)
            or _not_created(container)
            or _probe_failure(container, evidence)
            or _crash(container)
            or _unfinished_init(container)
        )
        if problem:
            yield problem


def _unready_containers(pod: Object) -> Iterator[_Container]:
    init_specs = {spec["name"]: spec for spec in items(pod, "spec", "initContainers")}
    specs = init_specs | {spec["name"]: spec for spec in items(pod, "spec", "containers")}
    for status in container_statuses(pod):
        spec = specs.get(status["name"])
        if spec is None or status.get("ready"):
            continue
        is_init = spec["name"] in init_specs and spec.get("restartPolicy") != "Always"
        yield _Container(pod, spec, status, is_init)


def _exited_for_good(container: _Container) -> PodProblem | None:
    """Explain a container that has exited, and that its restart policy does not restart."""
    terminated = dig(container.status, "state", "terminated")
    if not terminated:
        return None
    pod_policy = container.pod["spec"].get("restartPolicy", "Always")
    policy = container.spec.get("restartPolicy") or pod_policy
    if policy == "Always" or (policy == "OnFailure" and terminated["exitCode"]):
        return None
    return PodProblem(
        FindingKind.POD_FINISHED,
        f"is not ready: {container.phrase} has ended with exit code {terminated['exitCode']}",
        "Recreate the pod with restartPolicy Always",
    )


def _not_created(container: _Container) -> PodProblem | None:
    """Explain a container that the kubelet cannot create."""
    waiting = dig(container.status, "state", "waiting") or {}
    reason = waiting.get("reason", "")
    if reason in _ABOUT_TO_START:
        return None
    describe = kubectl("describe", container.pod, "pod")
    if reason in _PULL_ERRORS:
        remedy: str = Remedy("Correct the image's name; see", describe)
        if reason != "InvalidImageName":
            restart = suggest_restart("--images", "unknown=stand-in")
            remedy = Remedy(_CORRECT_OR_SUPPLY_IMAGE.format(restart=restart), "podwire images")
        return PodProblem(
            FindingKind.POD_IMAGE,
            f"cannot pull the image {container.spec.get('image')} ({reason})",
            advise(
                remedy,
                in_browser=Remedy("Use a built-in image; the pod's events list them", describe),
            ),
        )
    cause, remedy = _explain_waiting(reason, waiting.get("message", reason))
    return PodProblem(
        FindingKind.POD_CONFIGURATION,
        f"cannot start {container.phrase}: {cause}",
        Remedy(f"{remedy}; see", describe),
    )


def _explain_waiting(reason: str, message: str) -> tuple[str, str]:
    """Return the cause and the remedy for a container that has its image but is not created."""
    if reason == "CreateContainerError":
        for ending, explanation in _CREATE_ERRORS.items():
            if message.endswith(ending):
                return explanation
    return quoted(message), "Correct the pod or create what it needs"


def _crash(container: _Container) -> PodProblem | None:
    """Explain a container that exits and is restarted."""
    status = container.status
    terminated = dig(status, "state", "terminated") or dig(status, "lastState", "terminated")
    if not terminated:
        return None
    if container.is_running and status["restartCount"] < _CRASH_LOOP_RESTARTS:
        return None
    if container.is_init and not terminated["exitCode"]:
        return None
    # The kubelet reports this reason for the containers that ended with their node.
    if terminated.get("reason") == "Unknown":
        return PodProblem(
            FindingKind.POD_STARTING,
            f"is starting again: {container.phrase} ended when its node restarted",
            "Wait for the kubelet to restart it",
        )
    exit_code = terminated["exitCode"]
    message = terminated.get("message") or terminated.get("reason", "Error")
    # Each layer of the runtime adds a prefix, and together they would fill the whole quotation.
    detail = quoted(message.rpartition("error during container init: ")[2])
    predicate = f"keeps crashing: {container.phrase} ends with exit code {exit_code} ({detail})"
    if exit_code:
        remedy: str = container.read_log()
    else:
        remedy = "Give the container a command that keeps running"
    return PodProblem(FindingKind.POD_CRASH, predicate, remedy)


def _unfinished_init(container: _Container) -> PodProblem | None:
    """Explain that the pod waits for an init container that still runs."""
    if not (container.is_init and container.is_running):
        return None
    predicate = f"is waiting for {container.phrase} to finish"
    return PodProblem(FindingKind.POD_STARTING, predicate, container.read_log())


class FailedProbe(NamedTuple):
    """A probe of a container that the kubelet has reported as failed."""

    container: _Container
    # "readiness", "liveness" or "startup".
    kind: str
    spec: Object
    # The error that the kubelet has reported, or "".
    output: str
    restarts_container: bool

    @property
    def connection(self) -> Object:
        """The settings of the connection that the probe opens; empty if it runs a command."""
        return self.spec.get("httpGet") or self.spec.get("tcpSocket") or self.spec.get("grpc") or {}

    @property
    def port(self) -> int:
        """The number of the port that it connects to; 0 for a command or an unknown name."""
        wanted = self.connection.get("port", 0)
        for port in items(self.container.spec, "ports"):
            if port.get("name") == wanted:
                return int(port["containerPort"])
        return wanted if isinstance(wanted, int) else 0

    @property
    def is_refused(self) -> bool:
        """Whether the kubelet could not connect to its port; gRPC does not report the reason."""
        errors = ("connection refused", "failed to connect service")
        return bool(self.port) and any(error in self.output for error in errors)

    def describe_failure(self) -> str:
        """Return a clause such as "its readiness probe of port 80 fails (connection refused)"."""
        clause = f"its {self.kind} probe {self.describe_target()} fails"
        return f"{clause} ({quoted(self.output)})" if self.output.strip() else clause

    def describe_target(self) -> str:
        """Return the words after "probe", such as "of /healthz on port 80", or its command."""
        connection = self.connection
        if not connection:
            command = " ".join(items(self.spec, "exec", "command"))
            return f"'{quoted(command)}'"
        if "path" in connection:
            return f"of {connection['path']} on port {connection['port']}"
        return f"of port {connection['port']}"


def _probe_failure(container: _Container, evidence: Evidence) -> PodProblem | None:
    """Explain a container that a failing probe keeps unready, or restarts."""
    probe = _failed_probe(container, evidence)
    if probe is None:
        return None
    state = "keeps being restarted" if probe.restarts_container else "is not ready"
    advice = f"Correct the {probe.kind}Probe of container {container.name}, or the server"
    remedy = Remedy(advice, purpose="guess")
    return PodProblem(FindingKind.POD_PROBE, f"{state}: {probe.describe_failure()}", remedy, probe)


def unpassed_probe(pod: Object, evidence: Evidence) -> str:
    """Return a clause on the first probe that a running container has yet to pass, or "".

    The container's status determines the probe.  An event adds only its failure, because events
    expire, and outlive a startup probe that has succeeded since.
    """
    for container in _unready_containers(pod):
        kind = "readiness" if container.status.get("started", True) else "startup"
        spec = container.spec.get(f"{kind}Probe")
        if not spec or not container.is_running:
            continue
        message = last_warning(
            pod, evidence, "Unhealthy", container=container.name, prefix=kind.capitalize()
        )
        probe = FailedProbe(container, kind, spec, message.partition(":")[2], False)
        if message:
            return f"in container {container.name}, {probe.describe_failure()}"
        return f"{container.phrase} has not passed its {kind} probe {probe.describe_target()}"
    return ""


def killing_probe(pod: Object, name: str, evidence: Evidence) -> FailedProbe | None:
    """Return the probe that has killed a container, even if the container is ready again."""
    specs = {spec["name"]: spec for spec in items(pod, "spec", "containers")}
    for status in container_statuses(pod):
        if status["name"] == name and name in specs:
            probe = _failed_probe(_Container(pod, specs[name], status, is_init=False), evidence)
            return probe if probe and probe.restarts_container else None
    return None


def _failed_probe(container: _Container, evidence: Evidence) -> FailedProbe | None:
    """Return the probe that is to blame, from events such as "Liveness probe failed: ..."."""
    pod, spec = container.pod, container.spec
    message = last_warning(pod, evidence, "Unhealthy", container=container.name)
    kind, output = message.partition(" probe ")[0].lower(), message.partition(":")[2]
    if message.startswith("Liveness probe errored"):
        # The kubelet discards that result, so only the readiness probe can be to blame.
        kind, output = "readiness", ""
    probe = spec.get(f"{kind}Probe")
    if not probe:
        return None

    was_killed = "probe" in last_warning(pod, evidence, "Killing", container=container.name)
    if not container.is_running:
        if not was_killed:
            # A container that exits by itself also fails its probes, but they are not the cause.
            return None
        if kind == "readiness":
            # A readiness probe kills nothing.  It failed because another probe had done so.
            kind = "liveness" if "livenessProbe" in spec else "startup"
            probe = spec.get(f"{kind}Probe") or probe
            message = last_warning(
                pod, evidence, "Unhealthy", container=container.name, prefix=kind.capitalize()
            )
            output = message.partition(":")[2]
    restarts_container = was_killed and kind != "readiness"
    return FailedProbe(container, kind, probe, output, restarts_container)
