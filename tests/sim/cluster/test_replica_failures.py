"""A ReplicaSet's condition names the operation that the API server rejected."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.kube.apimachinery.objects import condition_of

if TYPE_CHECKING:
    import podwire

pytestmark = [pytest.mark.slow, pytest.mark.podwire(nodes=1, dns=False, time="virtual", seed=1)]


def replica_set(replicas: int) -> dict[str, Any]:
    template = {
        "metadata": {"labels": {"app": "web"}},
        "spec": {"containers": [{"name": "web", "image": "nginx"}]},
    }
    selector = {"matchLabels": {"app": "web"}}
    return {
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": {"name": "web"},
        "spec": {"replicas": replicas, "selector": selector, "template": template},
    }


def denial_of(operation: str) -> list[dict[str, Any]]:
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]}
    specs = {
        "ValidatingAdmissionPolicy": {
            "matchConstraints": {"resourceRules": [rule | {"operations": [operation]}]},
            "validations": [{"expression": "false", "message": "the pods are frozen"}],
        },
        "ValidatingAdmissionPolicyBinding": {"policyName": "p", "validationActions": ["Deny"]},
    }
    common = {"apiVersion": "admissionregistration.k8s.io/v1", "metadata": {"name": "p"}}
    return [common | {"kind": kind, "spec": spec} for kind, spec in specs.items()]


@pytest.mark.parametrize(
    ("operation", "replicas", "reason"),
    [("CREATE", 2, "FailedCreate"), ("DELETE", 0, "FailedDelete")],
)
async def test_the_condition_has_the_reason_of_the_rejected_operation(
    podwire_cluster: podwire.Cluster, operation: str, replicas: int, reason: str
) -> None:
    await podwire_cluster.apply(replica_set(1))
    await podwire_cluster.wait("replicaset/web", "jsonpath={.status.readyReplicas}=1")
    for obj in (*denial_of(operation), replica_set(replicas)):
        await podwire_cluster.apply(obj)
    await podwire_cluster.wait("replicaset/web", "condition=ReplicaFailure")
    condition = condition_of(await podwire_cluster.get("replicaset/web"), "ReplicaFailure")
    assert condition is not None
    assert condition["reason"] == reason
    assert "the pods are frozen" in condition["message"]
