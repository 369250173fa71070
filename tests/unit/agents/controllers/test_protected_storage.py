"""Ephemeral claims of pods, and the finalizers that protect claims and volumes in use."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.controllers.ephemeralvolume.core import plan_claims
from podwire.agents.controllers.shared.core.actions import Create, Emit, Patch
from podwire.agents.controllers.shared.core.protection import plan_protection
from podwire.emulator.kube.client.podclaims import uses_claim
from podwire.emulator.kube.client.resource import PERSISTENTVOLUMECLAIMS

Object = dict[str, Any]
TEMPLATE: Object = {"metadata": {"labels": {"a": "b"}}, "spec": {"accessModes": ["ReadWriteOnce"]}}
POD: Object = {
    "metadata": {"name": "p", "namespace": "n", "uid": "u"},
    "spec": {
        "volumes": [
            {"name": "plain", "emptyDir": {}},
            {"name": "scratch", "ephemeral": {"volumeClaimTemplate": TEMPLATE}},
        ]
    },
}


def made() -> Object:
    (action,) = plan_claims(POD, lambda name: None).actions
    assert isinstance(action, Create)
    return action.obj


def test_a_pod_gets_the_claims_of_its_ephemeral_volumes_once() -> None:
    claim = made()
    assert claim["metadata"]["name"] == "p-scratch"
    assert claim["metadata"]["labels"] == {"a": "b"}
    assert claim["metadata"]["ownerReferences"][0]["uid"] == "u"
    assert claim["spec"] == TEMPLATE["spec"]
    assert not plan_claims(POD, {"p-scratch": claim}.get).actions
    assert uses_claim(POD, claim)


def test_a_claim_that_the_pod_does_not_own_is_not_used() -> None:
    claim = {"metadata": {"name": "p-scratch", "namespace": "n"}}
    (action,) = plan_claims(POD, lambda name: claim).actions
    assert isinstance(action, Emit)
    assert action.message == (
        "ephemeral volume scratch: PVC n/p-scratch was not created for pod n/p (pod is not owner)"
    )
    assert not uses_claim(POD, claim)


@pytest.mark.parametrize(
    ("finalizers", "deleting", "used", "expected"),
    [
        ([], False, False, ["x"]),
        (["a", "x"], False, True, None),
        (["a", "x"], True, True, None),
        (["a", "x"], True, False, ["a"]),
        (["a"], True, False, None),
    ],
)
def test_the_finalizer_is_removed_when_a_deleted_object_is_unused(
    finalizers: list[str], deleting: bool, used: bool, expected: list[str] | None
) -> None:
    meta: Object = {"name": "c", "namespace": "n", "finalizers": finalizers}
    if deleting:
        meta["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    plan = plan_protection({"metadata": meta}, PERSISTENTVOLUMECLAIMS, "x", is_used=used)
    found = [
        each.body["metadata"]["finalizers"] for each in plan.actions if isinstance(each, Patch)
    ]
    assert found == ([] if expected is None else [expected])
