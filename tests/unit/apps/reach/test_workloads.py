"""A workload is the top owner of the input's controllers."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.apps.reach.blueprint.workloads import find_workloads
from podwire.apps.reach.inputs.model import Document


def document(
    kind: str, name: str, *, api: str = "apps/v1", owner: str = "", **spec: Any
) -> Document:
    """Return an object with a pod template; ``owner`` is the name of its Deployment."""
    metadata: dict[str, Any] = {"name": name, "namespace": "shop"}
    if owner:
        metadata["ownerReferences"] = [{"kind": "Deployment", "name": owner, "controller": True}]
    obj = {"apiVersion": api, "kind": kind, "metadata": metadata, "spec": {"template": {}, **spec}}
    return Document(obj, origin=f"{name}.yaml:1")


def test_only_the_built_in_controllers_are_workloads() -> None:
    documents = [
        document("Deployment", "web"),
        document("CronJob", "backup", api="batch/v1"),
        document("Deployment", "foreign", api="example.com/v1"),
        document("ControllerRevision", "history"),
    ]
    labels = [workload.label for workload in find_workloads(documents)]
    assert labels == ["cronjob/backup", "deployment/web"]


@pytest.mark.parametrize("step", [1, -1])
def test_an_absent_deployment_has_the_template_of_its_largest_replica_set(step: int) -> None:
    largest = document("ReplicaSet", "new", owner="web", replicas=1)
    others = [document("ReplicaSet", "old", owner="web", replicas=0)]
    others.append(document("ReplicaSet", "unscaled", owner="web"))
    (workload,) = find_workloads([largest, *others][::step])
    assert (workload.label, workload.source) == ("deployment/web", largest.object)


def test_a_deployment_is_the_source_of_its_replica_sets() -> None:
    deployment = document("Deployment", "web", replicas=1)
    (workload,) = find_workloads([document("ReplicaSet", "a", owner="web", replicas=3), deployment])
    assert (workload.source, workload.origin) == (deployment.object, "web.yaml:1")
