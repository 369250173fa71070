"""Which workload has created a pod."""

from __future__ import annotations

import pytest

from podwire.diagnosis.core.views.pod_sources import workload_of
from tests.support.diagnosis import evidence as build


@pytest.mark.parametrize(
    ("replica_set", "labels", "expected"),
    [
        ("web-5d4f", {"pod-template-hash": "5d4f"}, ("Deployment", "web")),
        ("web-5d4f", {"pod-template-hash": "1809"}, ("Deployment", "web")),
        ("web-canary", {}, ("ReplicaSet", "web-canary")),
    ],
)
def test_a_replica_set_belongs_to_a_deployment_only_if_its_pods_have_a_hash(
    replica_set: str, labels: dict[str, str], expected: tuple[str, str]
) -> None:
    owner = {"kind": "ReplicaSet", "name": replica_set, "controller": True}
    pod = build.pod("a", labels=labels, metadata={"ownerReferences": [owner]})
    assert workload_of(pod) == (*expected, "default")
