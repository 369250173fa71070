"""Claims, the volumes they get, and where their pods may run."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from podwire.agents.controllers.persistentvolume.core import default_class, plan_claim, plan_volume
from podwire.agents.controllers.shared.core.actions import Create, Delete, Emit, Patch, Plan
from podwire.emulator.kube.apimachinery.patch import mergepatch

Object = dict[str, Any]
NODE: Object = {
    "metadata": {"name": "n1", "labels": {"kubernetes.io/hostname": "n1"}},
}


def claim(size: str = "1Gi", class_: str | None = "", **spec: Any) -> Object:
    named = {} if class_ is None else {"storageClassName": class_}
    return {
        "metadata": {"name": "data", "namespace": "a", "uid": "c"},
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": size}},
            **named,
            **spec,
        },
    }


def volume(name: str, size: str, **spec: Any) -> Object:
    modes = ["ReadWriteOnce", "ReadOnlyMany"]
    return {
        "metadata": {"name": name, "uid": name},
        "spec": {"capacity": {"storage": size}, "accessModes": modes, **spec},
        "status": {"phase": "Available"},
    }


def settle(
    wanted: Object, volumes: list[Object], classes: list[Object], node: Object | None
) -> Any:
    """Carry out plans until nothing changes; returns the claim, its volume and the events."""
    objects = {each["metadata"]["name"]: each for each in copy.deepcopy([wanted, *volumes])}
    told: list[str] = []
    for _ in range(9):
        current = objects["data"]
        others = [each for name, each in objects.items() if name != "data"]
        plan = plan_claim(current, others, classes, node)
        changes = [action for action in plan.actions if not isinstance(action, Emit)]
        told += [action.reason for action in plan.actions if isinstance(action, Emit)]
        for action in changes:
            if isinstance(action, Create):
                objects[action.obj["metadata"]["name"]] = action.obj
            elif isinstance(action, Patch):
                objects[action.name] = mergepatch.apply(objects[action.name], action.body)
        if not changes:
            bound = objects["data"]["spec"].get("volumeName", "")
            return objects["data"], objects.get(bound), told
    raise AssertionError("the claim never settles")


def test_a_claim_gets_the_smallest_volume_that_fits() -> None:
    volumes = [
        volume("small", "500Mi"),
        volume("large", "10Gi"),
        volume("right", "2Gi"),
        volume("other", "1Gi", storageClassName="fast"),
        volume("taken", "1Gi", claimRef={"namespace": "a", "name": "x", "uid": "x"}),
        volume("block", "1Gi", volumeMode="Block"),
    ]
    bound, found, _ = settle(claim(), volumes, [], None)
    assert bound["status"]["phase"] == found["status"]["phase"] == "Bound"
    assert bound["spec"]["volumeName"] == "right"
    assert bound["status"]["capacity"] == {"storage": "2Gi"}
    assert found["spec"]["claimRef"]["uid"] == "c"


def test_the_default_class_provisions_a_volume_once_a_node_is_chosen() -> None:
    waiting, none, told = settle(claim(class_=None), [], [default_class()], None)
    assert (waiting["spec"]["storageClassName"], none) == ("local-path", None)
    assert told == ["WaitForFirstConsumer"]
    bound, made, told = settle(claim(class_=None), [], [default_class()], NODE)
    assert bound["status"]["phase"] == "Bound"
    assert made["metadata"]["name"] == "pvc-c"
    assert made["spec"]["hostPath"]["path"] == "/opt/local-path-provisioner/pvc-c_a_data"
    assert told == ["Provisioning", "ProvisioningSucceeded"]


@pytest.mark.parametrize(
    ("class_", "classes", "reason"),
    [
        ("", [], "FailedBinding"),
        (None, [], "FailedBinding"),
        ("fast", [default_class()], "ProvisioningFailed"),
        ("far", [{"metadata": {"name": "far"}, "provisioner": "x.csi"}], "ExternalProvisioning"),
    ],
)
def test_a_claim_without_a_volume_reports_why(
    class_: str | None, classes: list[Object], reason: str
) -> None:
    left, none, told = settle(claim(class_=class_), [volume("small", "1Mi")], classes, None)
    assert (none, told) == (None, [reason])
    assert "status" not in left


def test_a_claim_whose_volume_is_gone_is_lost() -> None:
    bound, _, _ = settle(claim(), [volume("v", "1Gi")], [], None)
    plan = plan_claim(bound, [], [], None)
    assert [action.reason for action in plan.actions if isinstance(action, Emit)] == ["ClaimLost"]


def test_only_a_directory_that_belongs_to_a_deleted_volume_alone_is_removed() -> None:
    _, made, _ = settle(claim(class_=None), [], [default_class()], NODE)
    released, path = made | {"status": {"phase": "Released"}}, made["spec"]["hostPath"]["path"]

    def requests(spec: Object, *others: Object) -> list[str]:
        changed = mergepatch.apply(copy.deepcopy(released), {"spec": spec})
        actions = plan_volume(changed, None, NODE, [changed, *others]).actions
        patches = [each.body for each in actions if isinstance(each, Patch)]
        return [text for each in patches for text in each["metadata"]["annotations"].values()]

    assert requests({}) == [path]
    assert requests({"persistentVolumeReclaimPolicy": "Retain"}) == []
    assert requests({"hostPath": {"path": "/data"}}) == []
    assert requests({}, volume("rescue", "1Gi", local={"path": f"{path}/db/"})) == []


@pytest.mark.parametrize("policy", ["Delete", "Retain"])
def test_a_volume_without_its_claim_is_deleted_or_released(policy: str) -> None:
    reference = {"namespace": "a", "name": "data", "uid": "c"}
    held = volume("v", "1Gi", claimRef=reference, persistentVolumeReclaimPolicy=policy)
    assert plan_volume(held, claim()) == Plan()
    (action,) = plan_volume(held, None).actions
    assert isinstance(action, Patch)
    released = mergepatch.apply(held, action.body)
    assert released["status"]["phase"] == "Released"
    deleted = [isinstance(each, Delete) for each in plan_volume(released, None).actions]
    assert deleted == ([True] if policy == "Delete" else [])
    again = claim()
    again["metadata"]["uid"] = "another"
    assert plan_volume(held, again).actions == (action,)
