"""Which pods a node rejects."""

from __future__ import annotations

from typing import Any

from podwire.agents.kubelet.core.admission import rejection
from tests.support.cluster.kubelet_values import container, sidecar

NODE = {
    "metadata": {"name": "node-0", "labels": {"disk": "ssd"}},
    "status": {"allocatable": {"cpu": "4", "example.com/gpu": "1", "memory": "1Gi"}},
}


def requesting(**requests: str) -> dict[str, Any]:
    return {"containers": [container(resources={"requests": requests})]}


def reason(spec: dict[str, Any], *others: dict[str, Any]) -> str | None:
    found = rejection(spec, NODE, others)
    return found and found.reason


def test_a_pod_must_fit_beside_the_others() -> None:
    others = (requesting(cpu="1"), requesting(cpu="1500m"), requesting())
    assert reason(requesting(cpu="1500m"), *others) is None
    assert rejection(requesting(cpu="1501m"), NODE, others) == (
        "OutOfcpu",
        "Node didn't have enough resource: cpu, requested: 1501, used: 2500, capacity: 4000",
    )
    assert rejection(requesting(memory="1025Mi"), NODE, others) == (
        "OutOfmemory",
        "Node didn't have enough resource: memory, "
        f"requested: {1025 * 2**20}, used: 0, capacity: {2**30}",
    )


def test_only_what_the_pod_requests_and_the_node_lists_is_checked() -> None:
    assert reason(requesting(memory="1Mi", cpu="0"), requesting(cpu="9")) is None
    assert reason(requesting(memory="1Mi"), requesting(cpu="9")) is None
    assert rejection(requesting(cpu="9"), {"metadata": NODE["metadata"]}, ()) is None
    assert reason(requesting(**{"example.com/license": "3"})) is None
    assert reason(requesting(**{"example.com/gpu": "2"})) == "OutOfexample.com/gpu"


def test_a_critical_pod_runs_on_a_full_node() -> None:
    full = requesting(cpu="4")
    assert reason(requesting(cpu="1") | {"priority": 2_000_000_000}, full) is None
    assert reason(requesting(cpu="1") | {"priority": 1_999_999_999}, full) == "OutOfcpu"


def test_sidecars_overhead_and_the_pods_own_requests_count() -> None:
    assert reason(requesting(cpu="3") | {"overhead": {"cpu": "2"}}) == "OutOfcpu"
    assert reason(requesting(cpu="1") | {"resources": {"requests": {"cpu": "5"}}}) == "OutOfcpu"
    helper = sidecar(resources={"requests": {"cpu": "2"}})
    assert reason(requesting(cpu="3") | {"initContainers": [helper]}) == "OutOfcpu"


def test_the_node_must_have_the_system_and_the_labels() -> None:
    assert reason(requesting() | {"os": {"name": "linux"}, "nodeSelector": {"disk": "ssd"}}) is None
    assert reason(requesting() | {"os": {"name": "windows"}}) == "PodOSNotSupported"
    assert reason(requesting() | {"nodeSelector": {"disk": "hdd"}}) == "NodeAffinity"
