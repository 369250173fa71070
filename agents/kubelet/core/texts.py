"""Event messages of the kubelet (pure).  Sources: pkg/kubelet/events, kuberuntime."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.go.durations import format_duration

if TYPE_CHECKING:
    from podwire.agents.kubelet.core.spec import ContainerSpec, PodSpec

STARTING = "Starting kubelet."
EXECUTABLE_NOT_FOUND = 'exec: "{}": executable file not found in $PATH'
EXEC_FAILED = "OCI runtime exec failed: exec failed: unable to start container process: "
SANDBOX_CHANGED = "Pod sandbox changed, it will be killed and re-created."


# Reason and message of pods whose hostPort another pod of the node has (nodeports.ErrReason).
PORTS_TAKEN = (
    "NodePorts",
    "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports",
)

EVICTED = "Evicted"
DEADLINE_EXCEEDED = (
    "DeadlineExceeded",
    "Pod was active on the node longer than the specified deadline",
)


def already_present(image: str) -> str:
    """Pulled, from the node's own store."""
    return f'Container image "{image}" already present on machine'


def pulled(template: str, image: str, seconds: float, size_bytes: int) -> str:
    """Fill in ``KubeletEvents.pulled``."""
    return template.format(
        image=image, took=format_duration(max(seconds, 0.001), 3), size=size_bytes
    )


def pull_failed(image: str, cause: str) -> str:
    """Failed: the pull itself."""
    return f'Failed to pull image "{image}": {cause}'


def no_pull_secrets(names: list[str]) -> str:
    """FailedToRetrieveImagePullSecret."""
    return (
        f"Unable to retrieve some image pull secrets ({', '.join(names)}); attempting to pull the "
        "image may not succeed."
    )


def of_container(template: str, name: str, container_id: str) -> str:
    """Fill in ``KubeletEvents.created``, ``started`` or ``stopping``."""
    return template.format(name=name, id=container_id[:12])


def changed(container: str) -> str:
    """Killing, because its image was changed."""
    return f"Container {container} definition changed, will be restarted"


def failed_probe(pod: PodSpec, container: ContainerSpec, kind: str) -> str:
    """Killing: ``kind`` is Liveness or Startup."""
    failed = f"{container.name} failed {kind.lower()} probe"
    if container.always_restarted:
        return f"Init container {failed}"
    return f"Container {failed}" + ("" if pod.restart_policy == "Never" else ", will be restarted")


def probe_errored(kind: str, cause: str) -> str:
    """Unhealthy, for a probe that could not run."""
    return f"{kind} probe errored and resulted in unknown state: {cause}"


def unhealthy(kind: str, output: str) -> str:
    """Unhealthy: ``kind`` is Readiness, Liveness or Startup."""
    return f"{kind} probe failed: {output}"


def sandbox_failed(sandbox_id: str, plugin: str, cause: str) -> str:
    """FailedCreatePodSandBox, as kuberuntime and containerd word it together."""
    return (
        "Failed to create pod sandbox: rpc error: code = Unknown desc = failed to setup network "
        f'for sandbox "{sandbox_id}": plugin type="{plugin}" failed (add): {cause}'
    )


def sandbox_not_started(cause: str) -> str:
    """FailedCreatePodSandBox for an error of runc, which writes the sysctls."""
    return (
        "Failed to create pod sandbox: rpc error: code = Unknown desc = failed to create "
        "containerd task: failed to create shim task: OCI runtime create failed: runc create "
        f"failed: unable to start container process: error during container init: {cause}"
    )


def sandbox_not_removed(uid: str, sandbox_id: str, plugin: str, cause: str) -> str:
    """FailedKillPod, as kuberuntime and containerd word it together."""
    inner = (
        f'failed to destroy network for sandbox "{sandbox_id}": plugin type="{plugin}" failed '
        f"(delete): {cause}"
    )
    quoted = f"rpc error: code = Unknown desc = {inner}".replace('"', '\\"')
    return (
        f'error killing pod: failed to "KillPodSandbox" for "{uid}" with KillPodSandboxError: '
        f'"{quoted}"'
    )


def network_not_ready(cause: str) -> str:
    """NetworkNotReady."""
    return (
        "network is not ready: container runtime network not ready: NetworkReady=false "
        f"reason:NetworkPluginNotReady message:Network plugin returns error: {cause}"
    )


def start_failed(command: str, cause: str = "executable file not found in $PATH") -> str:
    """The runtime's error for a program that cannot start, by default as it is not in the image."""
    return (
        "failed to create containerd task: failed to create shim task: OCI runtime create failed: "
        "runc create failed: unable to start container process: error during container init: "
        f'exec: "{command}": {cause}: unknown'
    )


def exec_failed(command: str, exec_id: str) -> str:
    """Return containerd's error for an exec that cannot start; ``exec_id`` is its random ID."""
    return (
        "error executing command in container: failed to exec in container: "
        f'failed to start exec "{exec_id}": '
        "OCI runtime exec failed: exec failed: unable to start container process: "
        f'exec: "{command}": executable file not found in $PATH: unknown'
    )


def forward_failed(port: int, sandbox_id: str, netns: str, cause: str, cause6: str = "") -> str:
    """containerd's error if the connection to a port fails (sandbox_portforward_linux.go).

    ``cause6`` is empty if IPv6 was not tried.
    """
    second = ": address localhost: no suitable address"
    if cause6:
        second = f" [::1]:{port}: connect: {cause6}"
    return (
        f"error forwarding port {port} to pod {sandbox_id}, uid : failed to execute portforward in "
        f'network namespace "/var/run/netns/{netns}": failed to connect to localhost:{port} inside '
        f'namespace "{sandbox_id}", IPv4: dial tcp4 127.0.0.1:{port}: connect: {cause} '
        f"IPv6 dial tcp6{second} "
    )
