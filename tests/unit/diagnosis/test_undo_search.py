"""The search among undos tries exactly those that can alter a decision, within its budget."""

from __future__ import annotations

import json
from typing import Any

import pytest

from podwire.diagnosis.core.journal.reads import differs_where_read, watched
from podwire.diagnosis.core.journal.search import MAX_TRIALS, search
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.emulator.kube.changes.records import key_of

TODAY = {"a": 1, "ports": [{"port": 80}]}
VERSIONS = {
    "edited": {**TODAY, "a": 2},
    "added": {**TODAY, "b": 1},
    "nested": {**TODAY, "ports": [{"port": 81}]},
}


@pytest.mark.parametrize(
    ("read", "noticed"),
    [
        (bool, ""),
        (lambda obj: obj["a"], "edited"),
        (lambda obj: obj.get("b"), "added"),
        (lambda obj: "b" in obj, "added"),
        (lambda obj: obj["ports"][0].get("name"), ""),
        (lambda obj: obj["ports"][0]["port"], "nested"),
        (lambda obj: {"port": 80} in obj["ports"], "nested"),
        (lambda obj: {**obj}, "edited added"),
        (lambda obj: obj | {}, "edited added"),
        (dict, "edited added"),
        (str, "edited added nested"),
        (json.dumps, "edited added nested"),
    ],
)
def test_every_way_to_read_a_field_is_recorded(read: Any, noticed: str) -> None:
    copy = watched(TODAY)
    assert type(read(copy)) is type(read(TODAY))
    differing = [name for name, other in VERSIONS.items() if differs_where_read(copy, other)]
    assert differing == noticed.split()


def config_map(name: str, **data: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}


def edited_config_maps(count: int) -> Evidence:
    """Return ConfigMaps that are named by numbers, in each of which two keys have changed."""
    today = [config_map(str(number), a="new", b="new") for number in range(count)]
    changes: Any = [
        {"before": config_map(str(number), a="old", b="old"), "after": obj, "is_partial": False}
        for number, obj in enumerate(today)
    ]
    by_key = {key_of(obj): obj for obj in today}
    return Evidence(objects={"ConfigMap": today}, object_changes=changes, changed_objects=by_key)


def test_only_the_undos_of_fields_that_are_read_are_tried() -> None:
    evidence = edited_config_maps(MAX_TRIALS)
    trials = search(evidence).trials(lambda trial: trial.get("ConfigMap", "0")["data"]["b"])
    found = [([part.field for part in undo.differences], result) for undo, result in trials]
    assert found == [(["data.b"], "old"), (["data.a", "data.b"], "old")]


def test_a_decision_that_reads_everything_gets_only_the_budget() -> None:
    evidence = edited_config_maps(MAX_TRIALS // 2)
    assert len([*search(evidence).trials(lambda trial: str(trial.objects))]) == MAX_TRIALS
