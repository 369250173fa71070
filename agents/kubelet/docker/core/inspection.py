"""The document of ``docker inspect``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.emulator.kube.client.meta import format_time

if TYPE_CHECKING:
    from podwire.agents.kubelet.docker.core.record import DockerContainer

_NEVER = "0001-01-01T00:00:00Z"


def document(container: DockerContainer) -> dict[str, Any]:
    """Docker's details of a container; pods have their addresses from CNI and not from docker."""
    is_running = container.exit_code is None
    return {
        "Id": container.container_id,
        "Created": format_time(container.created_at),
        "Path": container.argv[0] if container.argv else "",
        "Args": list(container.argv[1:]),
        "State": {
            "Status": "running" if is_running else "exited",
            "Running": is_running,
            "Paused": False,
            "Restarting": False,
            "OOMKilled": False,
            "Dead": False,
            "Pid": container.pid,
            "ExitCode": container.exit_code or 0,
            "Error": "",
            "StartedAt": format_time(container.created_at),
            "FinishedAt": _NEVER if is_running else format_time(container.finished_at),
        },
        "Image": container.image_id,
        "Name": f"/{container.name}",
        "RestartCount": 0,
        "Driver": "overlay",
        "HostConfig": {"NetworkMode": container.network, "RestartPolicy": {"Name": ""}},
        "Config": {
            "Hostname": container.hostname,
            "Env": list(container.env),
            "Cmd": list(container.argv),
            "Image": container.image,
            "WorkingDir": container.working_dir,
            "Labels": dict(container.labels),
        },
        "NetworkSettings": {"IPAddress": "", "MacAddress": "", "Networks": {}, "Ports": {}},
    }
