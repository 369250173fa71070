"""What policies write into objects: merged as server-side apply merges, but never as a whole."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.agents.apiserver.definitions import shapes
from podwire.emulator.kube.apimachinery.patch.applyconfigurations import ConfigurationError, merge
from podwire.emulator.kube.apimachinery.schema.shapes import ROOT, schema_shapes

Obj = dict[str, Any]
DEPLOYMENT = "apps.v1.Deployment"
WIDGET: Obj = {
    "type": "object",
    "properties": {
        "spec": {
            "type": "object",
            "properties": {
                "size": {"type": "integer"},
                "free": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
                "colors": {"type": "object", "additionalProperties": {"type": "string"}},
                "words": {"type": "array", "items": {"type": "string"}},
                "parts": {
                    "type": "array",
                    "x-kubernetes-list-type": "map",
                    "x-kubernetes-list-map-keys": ["id"],
                    "items": {
                        "type": "object",
                        "properties": {"id": {"type": "string"}, "size": {"type": "integer"}},
                    },
                },
            },
        }
    },
}


def deployment(*containers: Obj, **spec: Any) -> Obj:
    return {"spec": {"template": {"spec": {"containers": list(containers), **spec}}}}


def test_items_merge_by_their_keys_and_new_ones_follow() -> None:
    old = deployment({"name": "a", "image": "1", "args": ["x"]}, {"name": "b"})
    wanted = deployment({"name": "b", "image": "2"}, {"name": "c", "env": [{"name": "E"}]})
    found = merge(old, wanted, DEPLOYMENT, shapes())
    assert found == deployment(
        {"name": "a", "image": "1", "args": ["x"]},
        {"name": "b", "image": "2"},
        {"name": "c", "env": [{"name": "E"}]},
    )
    assert old == deployment({"name": "a", "image": "1", "args": ["x"]}, {"name": "b"})


def test_labels_join_the_others() -> None:
    old = {"metadata": {"name": "x", "labels": {"a": "1", "b": "1"}}}
    wanted = {"metadata": {"labels": {"b": "2"}, "annotations": None}}
    found = merge(old, wanted, DEPLOYMENT, shapes())
    assert found == {"metadata": {"name": "x", "labels": {"a": "1", "b": "2"}}}


@pytest.mark.parametrize(
    ("wanted", "places"),
    [
        ({"spec": {"selector": {"matchLabels": {"a": "b"}}}}, ".spec.selector"),
        (
            deployment({"name": "c", "args": ["x"], "command": []}),
            ".spec.template.spec.containers[0].args, .spec.template.spec.containers[0].command",
        ),
        (deployment(nodeSelector={"a": "b"}), ".spec.template.spec.nodeSelector"),
        (deployment(tolerations=[{"key": "a"}]), ".spec.template.spec.tolerations"),
        (
            deployment({"name": "c", "env": [
                {"name": "E", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}
            ]}),
            ".spec.template.spec.containers[0].env[0].valueFrom.fieldRef",
        ),
    ],
)  # fmt: skip
def test_mutating_atomic_values_is_rejected(wanted: Obj, places: str) -> None:
    with pytest.raises(ConfigurationError) as caught:
        merge(deployment(), wanted, DEPLOYMENT, shapes())
    assert str(caught.value) == (
        f"invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: {places}"
    )


@pytest.mark.parametrize(
    ("wanted", "error"),
    [
        ({"spec": {"replicasx": 1}}, ".spec.replicasx: field not declared in schema"),
        (
            {"spec": {"replicas": "1"}},
            ".spec.replicas: expected numeric (int or float), got string",
        ),
        ({"spec": {"paused": "no"}}, ".spec.paused: expected boolean, got &{no}"),
        ({"spec": 1}, ".spec: expected map, got &{1}"),
        (
            {"metadata": {"labels": {"a": 1}}},
            ".metadata.labels.a: expected string, got &value.valueUnstructured{Value:1}",
        ),
        (
            {"metadata": {"ownerReferences": ["x"]}},
            ".metadata.ownerReferences: element 0: associative list with keys may not have non-map "
            "elements",
        ),
        (
            deployment({"name": "a"}, {"name": "a", "imagex": ""}),
            'errors:\n  .spec.template.spec.containers: duplicate entries for key [name="a"]\n  '
            '.spec.template.spec.containers[name="a"].imagex: field not declared in schema',
        ),
    ],
)
def test_what_does_not_fit_the_schema_is_named(wanted: Obj, error: str) -> None:
    with pytest.raises(ConfigurationError) as caught:
        merge(deployment(), wanted, DEPLOYMENT, shapes())
    assert str(caught.value) == f"failed to convert patch object to typed object: {error}"


def test_custom_resources_merge_by_their_schema() -> None:
    types = schema_shapes(WIDGET, shapes())
    old = {"spec": {"parts": [{"id": "a", "size": 1}], "colors": {"x": "red"}}}
    wanted = {
        "metadata": {"labels": {"a": "b"}},
        "spec": {
            "parts": [{"id": "a", "size": 2}, {"id": "b"}],
            "colors": {"y": "blue"},
            "free": {"any": {"thing": 1}},
        },
    }
    assert merge(old, wanted, ROOT, types) == {
        "metadata": {"labels": {"a": "b"}},
        "spec": {
            "parts": [{"id": "a", "size": 2}, {"id": "b"}],
            "colors": {"x": "red", "y": "blue"},
            "free": {"any": {"thing": 1}},
        },
    }
    with pytest.raises(ConfigurationError, match=r"structs: \.spec\.words$"):
        merge(old, {"spec": {"words": ["a"]}}, ROOT, types)
    with pytest.raises(ConfigurationError, match=r"\.spec\.sizes: field not declared in schema"):
        merge(old, {"spec": {"sizes": 1}}, ROOT, types)
