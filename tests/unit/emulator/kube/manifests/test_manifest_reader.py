"""Places, warnings, errors and limits of the manifest reader; tests/interop compares its values."""

from __future__ import annotations

import json
import tracemalloc
from typing import TYPE_CHECKING, Any

import pytest
import yaml

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files import yaml_limits
from podwire.emulator.base.files.yaml_limits import Budget
from podwire.emulator.kube.manifests import collector, json_cursor
from podwire.emulator.kube.manifests.collector import Collector, new_budget
from podwire.emulator.kube.manifests.cursor import MAX_WARNINGS, TooLargeError
from podwire.emulator.kube.manifests.field_lines import line_of
from podwire.emulator.kube.manifests.reader import Reader
from podwire.testing.objects import read_manifest
from tests.support.builders import pod

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

HEAD = "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\n"
# JSON escapes it as a surrogate pair, which YAML rejects.
EMOJI = json.dumps({"a": "😀"})


def listed(items: list[Any], kind: str = "List") -> dict[str, Any]:
    """In the order in which kubectl writes the fields."""
    return {"apiVersion": "v1", "items": items, "kind": kind}


def read(content: str | bytes) -> tuple[list[Any], list[str]]:
    warnings: list[str] = []
    return Collector(warnings.append).read(content, "f"), warnings


def to_yaml(value: Any) -> str:
    return yaml.safe_dump(value, allow_unicode=True)


def to_json(value: Any) -> str:
    return json.dumps(value, indent=1, ensure_ascii=False)


both_formats = pytest.mark.parametrize("write", [to_yaml, to_json])


@both_formats
def test_nested_and_typed_lists_keep_their_order(write: Callable[[Any], str]) -> None:
    untyped = {field: pod("b")[field] for field in ("metadata", "spec")}
    typed = listed([untyped, pod("c")], "PodList")
    document = listed([pod("a"), typed, listed([listed([]), pod("d")]), None])
    expected = [pod(name) for name in "abcd"]
    assert read(write(document)) == (expected, [])
    assert read(write([document, [pod("e")]])) == ([*expected, pod("e")], [])
    assert read_manifest(document) == expected


@both_formats
def test_a_custom_resource_may_have_a_field_named_items(write: Callable[[Any], str]) -> None:
    resource = pod("a") | {"kind": "AllowList", "items": ["x", {"items": [1]}, [2], {}]}
    assert read(write(resource)) == ([resource], [])
    assert read_manifest(resource) == [resource]


@both_formats
def test_places_count_characters_and_lead_to_fields(write: Callable[[Any], str]) -> None:
    items = [{"metadata": {"name": "é😀"}}, {"metadata": {}, "spec": {"a": 1, "marked": 2}}]
    text = f"{json.dumps(pod('ü'), ensure_ascii=False)}\n{write(listed(items, 'PodList'))}"
    reader = Reader(text, new_budget())
    *_, last = reader.entries()
    line = text[: text.index("marked")].count("\n") + 1
    assert line_of(reader.text, last.place, "spec.marked.absent") == line


def test_a_list_that_stops_being_json_yields_each_item_once() -> None:
    text = json.dumps(listed([pod("a"), pod("b"), pod("c")])).replace('"c"', "c")
    assert read(text) == ([pod(name) for name in "abc"], [])


def test_a_json_value_may_end_anywhere_in_a_window(monkeypatch: pytest.MonkeyPatch) -> None:
    # YAML rejects the escaped surrogates, so it cannot stand in for the JSON decoder.
    obj = pod("a") | {"spec": [12345.678, '😀\\"', True, None, {"k": -1e-7}] * 4, "number": 10**70}
    for length in range(1, 80):
        monkeypatch.setattr(json_cursor, "_FIRST_WINDOW", length)
        assert read(json.dumps(obj)) == ([obj], [])


def test_changing_an_object_does_not_change_later_aliases() -> None:
    text = "items:\n- {apiVersion: v1, kind: Pod, metadata: &m {name: a}}\n- {metadata: *m}"
    entries = Reader(text, new_budget()).entries()
    next(entries).value["metadata"]["namespace"] = "changed"
    assert next(entries).value == {"metadata": {"name": "a"}}


@pytest.mark.parametrize(
    ("text", "value", "warning"),
    [
        (HEAD + "v: 1\nv: 2", 2, 'line 5, column 1: the key "v" has two different values'),
        (HEAD + "v: {on: 1, 'true': 2}", {"true": 2}, 'line 4, column 12: the key "true" has'),
        (HEAD + "v: {a: 1, <<: {a: 2}}", {"a": 2}, "line 4, column 11: << replaces the value"),
        ('{"v": 1,\n"v": 2}', 2, 'line 2, column 6: the key "v" has two'),
        ('{\n"v": {"a": 1, "a": 2}}', {"a": 2}, 'line 2, column 6: the key "a" has two'),
    ],
)
def test_a_lost_value_causes_a_warning(text: str, value: Any, warning: str) -> None:
    (obj,), (found,) = read(text)
    assert obj["v"] == value
    assert found.startswith(f"f: {warning}")


def test_warnings_are_limited_and_need_a_lost_value() -> None:
    assert read(HEAD + "kind: Pod\nv: {<<: {a: 1}, <<: {a: 2}, a: 3}")[1] == []
    _, warnings = read("".join(f"v: {number}\n" for number in range(100)))
    assert len(warnings) == MAX_WARNINGS + 1


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (to_yaml(listed([pod("a")])) * 2, 'line 16, column 1: a list has the key "items" twice'),
        (HEAD + "v: .inf", "line 4, column 4: invalid YAML: JSON has no infinite"),
        (HEAD + "v: \ud800", "line 4, column 4: YAML allows no"),
        (HEAD.replace("name: a", "name: y"), "line 1, column 1: metadata.name must be a string"),
        (HEAD + "---\ntext", "line 5, column 1: this is not a Kubernetes object"),
        ('{"a": 1}\n{"a": [1 2}', "line 2, column 10: invalid JSON: expecting ',' delimiter"),
        (EMOJI + "\n" + EMOJI[:-1], "line 2, column 21: invalid JSON: unexpected end of input"),
        (EMOJI[:-2], "line 1, column 20: invalid JSON: unexpected end of input"),
        (EMOJI[:-1] + ",}", "line 1, column 22: invalid JSON: expecting property name"),
        ('{"a": "\x7f" "b"}', "line 1, column 11: invalid JSON: expecting ',' or '}'"),
        (
            f"{EMOJI}\n---\n{EMOJI}",
            "line 2, column 1: invalid JSON: expecting an object; it is not YAML either (line 3,",
        ),
        ("{a: [1}", "line 1, column 7: invalid YAML"),
        ('{"a": b}\n---\na: [1}', "line 3, column 6: invalid YAML"),
    ],
)
def test_errors_have_a_place(text: str, message: str) -> None:
    with pytest.raises(UsageError) as caught:
        read(text)
    assert str(caught.value).startswith(f"f: {message}")


@pytest.mark.parametrize("start", ["v: ", '{"v": '], ids=["yaml", "json"])
@pytest.mark.parametrize(
    ("opening", "repeated", "message"),
    [
        ('"', "xxxx", "one object has more than 1 MiB"),
        ("[", "[], ", "one object has more than 1000 values"),
        ("", "[[[[", "nested too deeply"),
    ],
    ids=["scalar", "list", "depth"],
)
def test_a_large_object_is_rejected_before_it_is_read(
    start: str, opening: str, repeated: str, message: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(yaml_limits, "MAX_OBJECT_BYTES", yaml_limits.MIB)
    monkeypatch.setattr(yaml_limits, "MAX_OBJECT_VALUES", 1000)
    # The text has no end, so whoever reads all of it finds a syntax error.
    reader = Reader(start + opening + repeated * 2_000_000, new_budget())
    tracemalloc.start()
    try:
        with pytest.raises(TooLargeError, match=message):
            list(reader.entries())
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < len(reader.text) / 2


@both_formats
def test_the_limits_of_an_object_apply_to_each_item(
    write: Callable[[Any], str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(yaml_limits, "MAX_OBJECT_VALUES", 30)
    pods = [pod(str(number)) for number in range(30)]
    assert read(write(listed(pods)))[0] == pods
    assert read(write([listed(pods[:15]), listed(pods[15:])]))[0] == pods


@pytest.mark.parametrize("write", [json.dumps, str], ids=["json", "yaml"])
def test_items_are_yielded_and_counted_while_a_list_is_read(write: Callable[[Any], str]) -> None:
    budget = Budget(max_objects=4, max_values=1000, max_bytes=1000, advice="pass fewer")
    pods = [pod(name) for name in "abcdefg"]
    # On one line, so that counting lines does not reject it first.
    entries = Reader(write(listed(pods)), budget).entries()
    assert [next(entries).value for _ in range(3)] == pods[:3]
    with pytest.raises(TooLargeError, match="more than 4 objects; pass fewer"):
        next(entries)


def test_far_too_many_documents_are_rejected_unparsed() -> None:
    with pytest.raises(UsageError, match=f"more than {collector.MAX_OBJECTS} objects"):
        read("]" + "\n---" * (collector.MAX_OBJECTS + 1))


def test_the_files_of_a_directory_have_common_limits(tmp_path: Path) -> None:
    for name in "abcde":
        (tmp_path / f"{name}.yaml").write_text(f"{HEAD}a: &a {'x' * 100_000}\nb: [{'*a,' * 160}]")
    with pytest.raises(UsageError, match=r"e.yaml: line 5, .*aliases expand to more than 64 MiB"):
        read_manifest(tmp_path)


def test_the_python_api_reads_json_streams_in_utf16_and_warns(tmp_path: Path) -> None:
    text = to_json(pod("a")) + to_json(pod("b")).replace("{", '{"kind": "Node",', 1)
    (tmp_path / "pods.json").write_bytes(text.replace("\n", "\r\n").encode("utf-16"))
    with pytest.warns(RuntimeWarning, match='pods.json: line 20, .*the key "kind" has two'):
        assert read_manifest(tmp_path / "pods.json") == [pod("a"), pod("b")]
