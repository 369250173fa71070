"""The undos of a journal, and their commands; the laws of the merge are in tests/property."""

from __future__ import annotations

import json
from typing import Any

import jsonpatch
import pytest

from podwire.emulator.kube.changes.commands import commands_for
from podwire.emulator.kube.changes.differences import MAX_VALUE_CHARACTERS, Difference
from podwire.emulator.kube.changes.merge import merged
from podwire.emulator.kube.changes.undo import candidates, joined, whole_undo
from tests.support.builders import service

Object = dict[str, Any]


def record(before: Object | None, after: Object | None, *, is_partial: bool = False) -> Any:
    return {"time": 0.0, "actor": "", "before": before, "after": after, "is_partial": is_partial}


@pytest.mark.parametrize(
    ("base", "undone", "current", "expected"),
    [
        # A map that the change has added disappears, unless it has got another entry.
        ({"m": {"a": 1}}, {}, {"m": {"a": 1}, "x": 0}, {"x": 0}),
        ({"m": {"a": 1}}, {}, {"m": {"a": 1, "b": 2}}, {"m": {"b": 2}}),
        ({"m": {"a": 1, "b": 2}}, {}, {"m": {"a": 1}}, {}),
        # A later change of the same value wins, and so does the removal of its map.
        ({"a": 1}, {"a": 0}, {"a": 2}, {"a": 2}),
        ({"m": {"a": 1}}, {"m": {"a": 0}}, {}, {}),
        ({"m": {"a": 1}}, {"m": {}}, {"m": {"a": 1}, "x": 0}, {"m": {}, "x": 0}),
        # An overwritten edit leaves the object as it is, with its nulls.
        ({"a": 1, "t": None}, {"a": 0, "t": None}, {"a": 2, "t": None}, {"a": 2, "t": None}),
        # A removed item returns between its neighbors, and only once.
        ([1, 3], [1, 2, 3], [0, 1, 3], [0, 1, 2, 3]),
        ([1, 3], [1, 2, 3], [1, 2, 3], [1, 2, 3]),
        ([0, 1, 3, 4], [0, 1, 2, 3, 4], [0, 9, 4], [0, 9, 2, 4]),
        # An edited item is found after its list has shifted.
        ([{"p": 1}], [{"p": 0}], [7, {"p": 1}], [7, {"p": 0}]),
        ([1, 2, 3], [1, 3], [1, 9, 3], [1, 9, 3]),
    ],
)
def test_later_changes_stay(base: Any, undone: Any, current: Any, expected: Any) -> None:
    assert merged(base, undone, current) == expected


def test_a_deletion_and_the_next_creation_are_one_update() -> None:
    old, new, other = service(type="A"), service(type="B"), service("db")
    changes = [record(old, None, is_partial=True), record(None, other), record(None, new)]
    assert joined(changes) == [record(None, other), record(old, new, is_partial=True)]


def test_the_newest_change_comes_first_and_its_parts_before_the_whole() -> None:
    first, second, third = service(a=1), service(a=2), service(a=2, b=1, c=1)
    changes = [record(first, second), record(second, third)]
    results = [undo.result for undo in candidates(changes, lambda _: third)]
    assert results == [service(a=2, c=1), service(a=2, b=1), second, service(a=1, b=1, c=1)]


def test_a_service_s_type_and_node_ports_are_undone_together() -> None:
    old = service(type="NodePort", ports=[{"port": 80, "nodePort": 30080}])
    new = service(type="ClusterIP", ports=[{"port": 81}])
    results = [undo.result for undo in candidates([record(old, new)], lambda _: new)]
    assert results == [
        service(type="ClusterIP", port=80),
        service(type="NodePort", port=81, node_port=30080),
        old,
    ]


def test_a_change_whose_values_are_unknown_has_no_undo_unless_it_is_a_creation() -> None:
    old, new = service(a=1), service(a=2)
    assert whole_undo(record(old, new, is_partial=True), new) is None
    assert whole_undo(record(None, new, is_partial=True), new).result is None


@pytest.mark.parametrize(
    ("before", "after", "verbs"),
    [
        (None, service(), ["delete service/web"]),
        (service(), None, ["create"]),
        (
            service(clusterIP="None"),
            service(clusterIP="10.0.0.1"),
            ["delete service/web", "create"],
        ),
        (service(labels={"a": "1"}), service(), ["label service/web a=1"]),
        (
            service(labels={"a": "1"}),
            service(labels={"a": "2", "b": "3"}),
            ["label service/web --overwrite a=1 b-"],
        ),
        (service(a=1), service(a=2), ['patch service/web --type=merge -p {"spec":{"a":1}}']),
    ],
)
def test_commands(before: Object | None, after: Object | None, verbs: list[str]) -> None:
    for each in filter(None, (before, after)):
        each["metadata"]["namespace"] = "shop"
    found = []
    for command in commands_for(after, before, "node-0"):
        if command[0] == "podwire":
            assert json.loads(command[-1]) == before
            found.append("create")
        else:
            assert command[:3] == ["kubectl", "-n", "shop"]
            found.append(" ".join(command[3:]))
    assert found == verbs


def test_a_patch_fails_if_its_item_has_moved_since() -> None:
    old, new = (service(ports=[{"name": name} for name in names]) for names in ("b", "bc"))
    (command,) = commands_for(new, old, "node-0")
    assert jsonpatch.apply_patch(new, command[-1]) == old
    with pytest.raises(jsonpatch.JsonPatchTestFailed):
        jsonpatch.apply_patch(service(ports=[{"name": name} for name in "abc"]), command[-1])


def test_a_patch_removes_an_annotation_and_not_the_map() -> None:
    old, new = service(a=1), service(annotations={"x": "y"}, a=2)
    (command,) = commands_for(new, old, "node-0")
    assert json.loads(command[-1]) == {"metadata": {"annotations": {"x": None}}, "spec": {"a": 1}}


def test_only_a_value_above_the_limit_is_cut_off() -> None:
    fitting = "x" * (MAX_VALUE_CHARACTERS - 2)
    assert Difference(("a.b", 0), None, fitting).text == f'["a.b"][0] was added: "{fitting}"'
    assert Difference(("a",), f"{fitting}x", None).text == f'a was removed: "{fitting}x...'


def test_the_ranges_that_a_pool_has_lost_are_first_restored_together() -> None:
    def pool(*addresses: str) -> Object:
        head = {"apiVersion": "metallb.io/v1beta1", "kind": "IPAddressPool"}
        return {**head, "metadata": {"name": "public"}, "spec": {"addresses": [*addresses]}}

    before = pool("192.0.2.0/28", "fd00::/124", "198.51.100.0/28")
    after = pool("192.0.9.0/28", "198.51.100.0/28", "203.0.113.0/28")
    first, second, *_ = candidates([record(before, after)], lambda _: after)
    assert first.result == pool("192.0.2.0/28", "fd00::/124", "198.51.100.0/28", "203.0.113.0/28")
    assert second.result == pool("192.0.2.0/28", "198.51.100.0/28", "203.0.113.0/28")
