"""A Scale shows and stores the fields that a kind names for it."""

from __future__ import annotations

import copy

import pytest

from podwire.emulator.kube.apimachinery.scale import SCALE, ScalePaths
from podwire.emulator.kube.apimachinery.status import StatusError

PATHS = ScalePaths.of_definition(
    {
        "specReplicasPath": ".spec.size.shards",
        "statusReplicasPath": ".status.running",
        "labelSelectorPath": ".status.pods",
    }
)
WIDGET = {
    "metadata": {"name": "w", "namespace": "a", "labels": {"x": "y"}},
    "spec": {"replicas": 7, "size": {"shards": 3}},
    "status": {"running": 2, "pods": "app=w"},
}


def test_the_paths_of_a_definition_are_shown() -> None:
    assert PATHS.subresource().show(WIDGET) == {
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": {"name": "w", "namespace": "a"},
        "spec": {"replicas": 3},
        "status": {"replicas": 2, "selector": "app=w"},
    }


def test_only_the_named_field_is_stored_and_the_old_object_stays_as_it_is() -> None:
    old = copy.deepcopy(WIDGET)
    new = PATHS.subresource().store({"spec": {"replicas": 1}}, old)
    assert new == WIDGET | {"spec": {"replicas": 7, "size": {"shards": 1}}}
    assert old == WIDGET


def test_a_scale_without_replicas_means_zero_and_a_negative_one_is_rejected() -> None:
    assert SCALE.store({"spec": {}}, WIDGET)["spec"]["replicas"] == 0
    with pytest.raises(StatusError, match="greater than or equal to 0"):
        SCALE.store({"spec": {"replicas": -1}}, WIDGET)


@pytest.mark.parametrize("value", [-1, "2", True, 1.5, 2**31])
def test_the_named_field_holds_a_count_whatever_the_schema_allows(value: object) -> None:
    assert not PATHS.validate(WIDGET)
    (error,) = PATHS.validate(WIDGET | {"spec": {"size": {"shards": value}}})
    assert error.field == ".spec.size.shards"
