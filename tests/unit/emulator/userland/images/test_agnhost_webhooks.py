"""The responses of agnhost's webhooks, as Kubernetes' own tests expect them."""

from __future__ import annotations

import base64
import json
from typing import Any

import pytest

from podwire.emulator.userland.images.agnhost.core.webhooks import convert, rules

RULES = rules("side:1")
MARK = "webhook-e2e-test"


def asked(path: str, obj: dict[str, Any], operation: str = "CREATE", **more: Any) -> dict[str, Any]:
    part = "oldObject" if operation == "DELETE" else "object"
    return RULES[path]({"operation": operation, part: obj, **more})


def patch(answer: dict[str, Any]) -> tuple[str, Any]:
    assert (answer["allowed"], answer["patchType"]) == (True, "JSONPatch")
    (operation,) = json.loads(base64.b64decode(answer["patch"]))
    assert operation["op"] == "add"
    return operation["path"], operation["value"]


@pytest.mark.parametrize(
    ("path", "obj", "operation", "why"),
    [
        ("/always-deny", {}, "CREATE", "this webhook denies all requests"),
        ("/pods", {"metadata": {"labels": {MARK: "webhook-disallow"}}}, "CREATE",
         "the pod contains unwanted label;"),
        ("/pods", {"spec": {"containers": [{"name": "webhook-disallow"}]}}, "CREATE",
         "the pod contains unwanted container name;"),
        ("/configmaps", {"data": {MARK: "webhook-disallow"}}, "UPDATE",
         "the configmap contains unwanted key and value"),
        ("/custom-resource", {"data": {MARK: "webhook-nondeletable"}}, "DELETE",
         "the custom resource cannot be deleted because it contains unwanted key and value"),
        ("/crd", {"metadata": {"labels": {MARK: "webhook-disallow"}}}, "CREATE",
         "the crd contains unwanted label"),
    ],
)  # fmt: skip
def test_marked_objects_are_rejected(
    path: str, obj: dict[str, Any], operation: str, why: str
) -> None:
    answer = asked(path, obj, operation)
    assert not answer["allowed"]
    assert why in (answer["status"].get("message"), answer["status"].get("reason"))
    if path != "/always-deny":
        assert asked(path, {}, operation) == {"allowed": True}


def test_one_pod_takes_no_standard_input() -> None:
    options = {"stdin": True, "container": "container1"}
    answer = asked("/pods/attach", options, "CONNECT", name="to-be-attached-pod")
    assert answer["status"]["message"] == "attaching to pod 'to-be-attached-pod' is not allowed"
    assert asked("/pods/attach", options, "CONNECT", name="other")["allowed"]


def test_objects_are_changed_by_patches() -> None:
    labelled = {"metadata": {"labels": {"a": "b"}}}
    assert patch(asked("/add-label", {})) == ("/metadata/labels", {"added-label": "yes"})
    assert patch(asked("/add-label", labelled)) == ("/metadata/labels/added-label", "yes")
    data = {"mutation-start": "yes"}
    assert patch(asked("/mutating-configmaps", {"data": data})) == ("/data/mutation-stage-1", "yes")
    data["mutation-stage-1"] = "yes"
    assert patch(asked("/mutating-configmaps", {"data": data})) == ("/data/mutation-stage-2", "yes")
    path, container = patch(asked("/mutating-pods-sidecar", {"spec": {"containers": []}}))
    assert (path, container["image"]) == ("/spec/containers/-", "side:1")
    assert asked("/mutating-pods", {"metadata": {"name": "other"}}) == {"allowed": True}
    assert not rules("")["/mutating-pods-sidecar"]({"operation": "CREATE"})["allowed"]


def test_the_example_is_converted_both_ways() -> None:
    old = {"apiVersion": "stable.example.com/v1", "hostPort": "here:80"}
    new = {"apiVersion": "stable.example.com/v2", "host": "here", "port": "80"}
    for before, after in ((old, new), (new, old)):
        answer = convert({"desiredAPIVersion": after["apiVersion"], "objects": [before]})
        assert answer["convertedObjects"] == [after]
        assert answer["result"]["status"] == "Success"
    refused = convert({"desiredAPIVersion": "stable.example.com/v3", "objects": [old]})
    assert refused["result"]["message"] == 'unexpected conversion version "stable.example.com/v3"'
