"""The changes of a module's containers are found in its variables and in its source."""

from __future__ import annotations

import ast
from collections import defaultdict
from typing import Any

import pytest

from podwire.testing.serving.modules import snapshots
from podwire.testing.serving.modules.sources import mutated_names


class Incomparable:
    __hash__ = object.__hash__

    def __eq__(self, other: object) -> bool:
        raise NotImplementedError


def changed_by(statement: str, **variables: Any) -> list[str]:
    snapshot = snapshots.Snapshot(snapshots.containers_in({"shop": variables}))
    assert snapshot.changed() == []
    exec(statement, variables)
    return [each.name for each in snapshot.changed()]


@pytest.mark.parametrize(
    ("value", "statement"),
    [
        (set(), "state.add(1)"),
        ([Incomparable()], "state[0] = None"),
        ({"count": 0}, "state['count'] += 1"),
        ({"a": None}, "state['b'] = state.pop('a')"),
        ({"orders": []}, "state['orders'].append(1)"),
        (defaultdict(list), "state['tea']"),
    ],
)
def test_a_change_names_only_its_variable(value: object, statement: str) -> None:
    assert changed_by(statement, before=[1], state=value, after={2: 3}) == ["state"]


def test_only_the_length_of_a_large_container_is_compared() -> None:
    large = [0] * (snapshots.MAX_ITEMS + 1)
    assert changed_by("large[0] = 1; small[0] = 1", large=large, small=[0]) == ["small"]
    assert changed_by("large.pop()", large=large) == ["large"]


def test_the_smallest_containers_are_watched() -> None:
    tables = {f"table{index}": [index] for index in range(snapshots.MAX_CONTAINERS)}
    found = snapshots.containers_in({"shop": {**tables, "state": []}})
    assert len(found) == snapshots.MAX_CONTAINERS
    assert found[0].name == "state"


def test_a_container_that_contains_itself_is_watched() -> None:
    cycle: list[object] = []
    cycle.append(cycle)
    assert set(changed_by("cycle.append(1)", cycle=cycle)) == {"cycle"}


@pytest.mark.parametrize(
    "statement",
    ["A[k] = 1", "del A[k]", "A |= b", "state.A[k].add(v)", "A.get(k).append(v)", "A[k] += 1"],
)
def test_a_function_that_changes_a_variable_is_found(statement: str) -> None:
    assert "A" in mutated_names(ast.parse(f"def handle(): {statement}"))


@pytest.mark.parametrize("source", ["A[k] = 1", "def f(): b[A] = A[k]", "def f(): b.add(A.get(k))"])
def test_reads_and_changes_during_the_import_are_ignored(source: str) -> None:
    assert "A" not in mutated_names(ast.parse(source))
