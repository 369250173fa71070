"""Merge patch and strategic merge patch with kubectl's directives."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.apiserver.definitions import shapes
from podwire.emulator.kube.apimachinery.patch import jsonpatches, mergepatch, strategic

DEPLOYMENT = "apps.v1.Deployment"


def smp(target: dict[str, Any], patch: dict[str, Any], kind: str) -> dict[str, Any]:
    return strategic.apply(target, patch, kind, shapes())


def test_merge_patch_replaces_lists_and_removes_nulls() -> None:
    target = {"a": [1, 2], "b": {"c": 1, "d": 2}}
    assert mergepatch.apply(target, {"a": [3], "b": {"c": None}}) == {"a": [3], "b": {"d": 2}}
    assert target == {"a": [1, 2], "b": {"c": 1, "d": 2}}


def test_containers_merge_by_name_and_keep_what_the_patch_leaves_out() -> None:
    target = {"spec": {"template": {"spec": {"containers": [
        {"name": "a", "image": "1", "env": [{"name": "X", "value": "1"}]}, {"name": "b"},
    ]}}}}  # fmt: skip
    patch = {"spec": {"template": {"spec": {"containers": [{"name": "a", "image": "2"}]}}}}
    merged = smp(target, patch, DEPLOYMENT)
    assert merged["spec"]["template"]["spec"]["containers"] == [
        {"name": "a", "image": "2", "env": [{"name": "X", "value": "1"}]},
        {"name": "b"},
    ]


def test_set_element_order_and_delete_as_kubectl_apply_sends_them() -> None:
    target = {"spec": {"ports": [{"port": 80, "nodePort": 1}, {"port": 8080}, {"port": 9}]}}
    patch = {
        "spec": {
            "$setElementOrder/ports": [{"port": 443}, {"port": 80}],
            "ports": [{"port": 443, "name": "s"}, {"$patch": "delete", "port": 8080}],
        }
    }
    # Upstream takes a new item that replaces a deleted one for the last of the live list.
    assert smp(target, patch, "core.v1.Service")["spec"]["ports"] == [
        {"port": 9},
        {"port": 443, "name": "s"},
        {"port": 80, "nodePort": 1},
    ]


def test_a_new_container_goes_first() -> None:
    target = {"spec": {"containers": [{"name": "nginx"}]}}
    merged = smp(target, {"spec": {"containers": [{"name": "sidecar"}]}}, "core.v1.Pod")
    assert merged["spec"]["containers"] == [{"name": "sidecar"}, {"name": "nginx"}]


def test_a_negative_index_counts_from_the_end() -> None:
    operations = [{"op": "remove", "path": "/l/-1"}, {"op": "add", "path": "/l/-2", "value": 4}]
    assert jsonpatches.apply(operations, {"l": [1, 2, 3]}) == {"l": [1, 4, 2]}


def test_retain_keys_drops_the_other_members_of_a_union() -> None:
    target = {"spec": {"strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1}}}}
    patch = {"spec": {"strategy": {"$retainKeys": ["type"], "type": "Recreate"}}}
    assert smp(target, patch, DEPLOYMENT)["spec"] == {"strategy": {"type": "Recreate"}}


def test_replace_directives() -> None:
    target = {"metadata": {"labels": {"a": "1", "b": "2"}}}
    patch = {"metadata": {"labels": {"$patch": "replace", "c": "3"}}}
    assert smp(target, patch, "core.v1.Pod")["metadata"] == {"labels": {"c": "3"}}
    target = {"spec": {"containers": [{"name": "a"}, {"name": "b"}]}}
    patch = {"spec": {"containers": [{"$patch": "replace"}, {"name": "c"}]}}
    assert smp(target, patch, "core.v1.Pod")["spec"] == {"containers": [{"name": "c"}]}


def test_primitive_lists_merge_and_shrink() -> None:
    target = {"metadata": {"finalizers": ["a", "b"]}}
    patch = {"metadata": {"finalizers": ["c"], "$deleteFromPrimitiveList/finalizers": ["a"]}}
    assert smp(target, patch, "core.v1.Pod")["metadata"] == {"finalizers": ["c", "b"]}


def test_taints_are_replaced_whole_and_null_deletes() -> None:
    target = {"spec": {"taints": [{"key": "a"}], "unschedulable": True}}
    patch = {"spec": {"taints": [{"key": "b"}], "unschedulable": None}}
    assert smp(target, patch, "core.v1.Node") == {"spec": {"taints": [{"key": "b"}]}}


@pytest.mark.parametrize(
    "patch",
    [
        {"spec": {"containers": [{"image": "x"}]}},
        {"spec": {"containers": ["x"]}},
        {"spec": {"$patch": "explode"}},
        {"spec": {"$retainKeys": "x"}},
    ],
)
def test_impossible_patches_are_rejected(patch: dict[str, Any]) -> None:
    with pytest.raises(strategic.PatchError):
        smp({"spec": {"containers": [{"name": "a"}]}}, patch, "core.v1.Pod")


def test_an_order_leaves_what_only_the_live_list_has_in_its_place() -> None:
    target = {"spec": {"ports": [{"port": 1}, {"port": 2}, {"port": 3}]}}
    order = [{"port": 1}, {"port": 3}]
    kept = smp(target, {"spec": {"$setElementOrder/ports": order}}, "core.v1.Service")
    assert [each["port"] for each in kept["spec"]["ports"]] == [1, 2, 3]
    turned = smp(
        target,
        {"spec": {"$setElementOrder/ports": [{"port": n} for n in (3, 2, 1)]}},
        "core.v1.Service",
    )
    assert [each["port"] for each in turned["spec"]["ports"]] == [3, 2, 1]


def test_values_that_are_there_are_not_added_again() -> None:
    merged = smp({"metadata": {"finalizers": ["a", "b"]}}, {"metadata": {"finalizers": ["b", "c"]}},
                 DEPLOYMENT)  # fmt: skip
    assert merged["metadata"]["finalizers"] == ["a", "b", "c"]


@pytest.mark.parametrize("kind", ["add", "replace"])
def test_a_value_that_a_json_patch_leaves_out_is_null(kind: str) -> None:
    found = jsonpatches.apply([{"op": kind, "path": "/labels"}], {"labels": {"a": "1"}})
    assert found == {"labels": None}


def test_json_patches_tolerate_replacing_and_testing_missing_members() -> None:
    old = {"metadata": {"labels": {"a/b": "1"}}, "items": [1, 2]}
    operations = [
        {"op": "test", "path": "/metadata/uid", "value": None},
        {"op": "replace", "path": "/metadata/name", "value": "x"},
        {"op": "move", "from": "/metadata/labels/a~1b", "path": "/metadata/labels/c"},
        {"op": "add", "path": "/items/-", "value": 3},
        {"op": "remove", "path": "/items/0"},
    ]
    assert jsonpatches.apply(operations, old) == {
        "metadata": {"labels": {"c": "1"}, "name": "x"}, "items": [2, 3],
    }  # fmt: skip
    assert old["items"] == [1, 2]


@pytest.mark.parametrize(
    ("operation", "error"),
    [
        (
            {"op": "add", "path": "/a/b", "value": 1},
            'add operation does not apply: doc is missing path: "/a/b": missing value',
        ),
        (
            {"op": "remove", "path": "/a"},
            "error in remove for path: '/a': Unable to remove nonexistent key: a: missing value",
        ),
        (
            {"op": "replace", "path": "/l/-", "value": 1},
            "replace operation does not apply: doc is missing key: /l/-: missing value",
        ),
        (
            {"op": "copy", "from": "/a/b", "path": "/c"},
            "copy operation does not apply: doc is missing from path: /a/b: missing value",
        ),
        ({"op": "test", "path": "/l", "value": 1}, "testing value /l failed: test failed"),
        (
            {"op": "copy", "from": "", "path": "/c"},
            "copy operation does not apply: doc is missing from path: : missing value",
        ),
        ({"op": "turn", "path": "/l"}, "Unknown operation 'turn'"),
        ({"path": "/l"}, "Operation does not contain 'op' member"),
    ],
)
def test_json_patches_fail_with_upstream_messages(operation: dict[str, Any], error: str) -> None:
    with pytest.raises(jsonpatches.PatchError) as caught:
        jsonpatches.apply([operation], {"l": [1]})
    assert str(caught.value) == error
    assert isinstance(caught.value, jsonpatches.PatchTestError) == ("test failed" in error)
