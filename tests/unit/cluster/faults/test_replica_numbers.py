"""The numbers in names such as ``deployment/web#1``."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.cluster.faults.replica_numbers import ReplicaNumbers
from podwire.emulator.net.faults import Target


def replica(name: str, node: str = "n0", address: str = "", kind: str = "Job") -> dict[str, Any]:
    owner = {"kind": kind, "name": "web"}
    metadata = {"name": name, "namespace": "shop", "ownerReferences": [owner]}
    return {"metadata": metadata, "spec": {"nodeName": node}, "status": {"podIP": address}}


def ended(pod: dict[str, Any]) -> dict[str, Any]:
    return pod | {"status": {"phase": "Failed"}}


def order_after(*lists: list[dict[str, Any]]) -> str:
    numbers = ReplicaNumbers()
    for pods in lists:
        numbers.update(pods)
    return "".join(numbers.pods_of(Target("job", "web", "shop")))


A, B, C = replica("a"), replica("b", "n1"), replica("c", "n2")


def test_pods_are_numbered_by_node_and_address_rather_than_by_name() -> None:
    pods = [replica("a", ""), B, replica("c", address="1.0.0.10"), replica("d", address="1.0.0.9")]
    assert order_after([*pods, ended(replica("e"))]) == "dcba"


def test_a_replacement_inherits_the_number_and_the_others_keep_theirs() -> None:
    assert order_after([A, B, C], [ended(A), B, C]) == "abc"
    assert order_after([A, B, C], [ended(A), B, C, replica("x", "n3")]) == "xbc"
    assert order_after([A, B, C], [B, C, replica("x", "n3")]) == "xbc"


def test_a_replacement_prefers_the_number_of_its_node() -> None:
    assert order_after([A, B], [ended(A), ended(B), replica("x", "n1")]) == "ax"


def test_an_additional_pod_comes_last_until_it_fills_a_gap() -> None:
    assert order_after([B, C], [A, B, C]) == "bca"
    assert order_after([B, C], [A, B, C], [A, C]) == "ac"
    assert order_after([A, B, C], [B]) == "b"


@pytest.mark.parametrize("kind", ["Job", "DaemonSet", "ReplicaSet"])
def test_the_names_of_a_replica(kind: str) -> None:
    pods = [replica("a", kind=kind), replica("b", kind=kind), replica("web-0", kind="StatefulSet")]
    numbers = ReplicaNumbers()
    numbers.update(pods)
    assert [*map(numbers.name_of, pods[1:])] == [f"shop/{kind.lower()}/web#1", None]
    assert [*map(numbers.short_name, ("b", "web-0"))] == ["web#1", "web-0"]
