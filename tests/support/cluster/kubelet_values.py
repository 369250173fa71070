"""Builds the values that the kubelet's pure core takes."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from podwire.agents.kubelet.config import KubeletConfig
from podwire.agents.kubelet.core.record import ContainerRecord, PodRecord, State, Termination
from podwire.agents.kubelet.core.spec import ContainerSpec, PodSpec
from podwire.emulator.base.eras import COREOS_2017
from podwire.emulator.kube.client.config import KubeConfig

NOW = 1_700_000_000.0
CONFIG = KubeletConfig(
    node_name="node-0",
    node_ip="172.17.4.201",
    underlay_host="127.9.1.1",
    kubeconfig=KubeConfig(server="http://127.0.0.1:1"),
    state_dir=Path("/nowhere"),
    cluster_dns="10.3.0.10",
)
CONFIG_OF_2017 = replace(CONFIG, behavior=COREOS_2017.kubelet)


def stamp(offset_s: float = 0) -> str:
    """Return the API's form of a time that is relative to ``NOW``."""
    return datetime.fromtimestamp(NOW + offset_s, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def container(name: str = "app", **fields: Any) -> dict[str, Any]:
    return {"name": name, "image": "nginx", **fields}


def sidecar(name: str = "side", **fields: Any) -> dict[str, Any]:
    return container(name, restartPolicy="Always", **fields)


def container_spec(**fields: Any) -> ContainerSpec:
    return ContainerSpec.parse(container(**fields))


def pod_spec(
    *, metadata: dict[str, Any] | None = None, status: dict[str, Any] | None = None, **spec: Any
) -> PodSpec:
    """Return the pod ``shop/web``, by default with the one container ``app``."""
    obj = {
        "metadata": {"uid": "u1", "namespace": "shop", "name": "web", **(metadata or {})},
        "spec": {"containers": [container()], **spec},
    }
    if status is not None:
        obj["status"] = status
    return PodSpec.parse(obj)


def running(name: str = "app", **fields: Any) -> ContainerRecord:
    """Return the record of a container that runs, by default with successful probes."""
    record = ContainerRecord(
        name, State.RUNNING, container_id="c1", started_at=NOW, ready=True, started=True
    )
    return replace(record, **fields)


def exited(exit_code: int, name: str = "app", **fields: Any) -> ContainerRecord:
    """Return the record of a container that ran for five seconds, until ``NOW``."""
    ended = Termination(exit_code, "Error" if exit_code else "Completed", "", NOW - 5, NOW, "c1")
    record = ContainerRecord(name, State.TERMINATED, container_id="c1", ended=ended)
    return replace(record, **fields)


def pod_record(*containers: ContainerRecord, **fields: Any) -> PodRecord:
    """Return the record of a pod that started at ``NOW``, by default with a sandbox."""
    by_name = {record.name: record for record in containers}
    record = PodRecord("u1", NOW, sandbox_id="s1", ips=("10.2.0.2",), containers=by_name)
    return replace(record, **fields)
