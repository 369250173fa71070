"""The meaning of plain YAML values, and the early rejection of excessive documents."""

from __future__ import annotations

import pytest
import yaml

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yaml_limits import MAX_DEPTH
from podwire.emulator.base.files.yamlloader import FastLoader, Loader, check_structure
from podwire.emulator.base.files.yamltext import MAX_VALUES, load_yaml


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "said"),
    [
        (f"nodes: {'[' * 20_000}{']' * 20_000}", "line 1, column 207: nested too deeply"),
        ("".join(f"{' ' * n}a:\n" for n in range(2000)), "line 201, .*: nested too deeply"),
        ("nodes:\n" + "- name: n\n" * 40_000, f"line 33333, .*: more than {MAX_VALUES} values"),
        (f"nodes: [{'1,' * 110_000}]", f"line 1, .*: more than {MAX_VALUES} values"),
    ],
    ids=["brackets", "indents", "nodes", "numbers"],
)
def test_yaml_that_exceeds_a_limit_is_rejected_with_its_position(text: str, said: str) -> None:
    with pytest.raises(UsageError, match=said):
        load_yaml(text)


@pytest.mark.parametrize("parser", [FastLoader, Loader])
@pytest.mark.parametrize(
    "anchored",
    ["x" * 100_000, "é" * 50_000, f"[{'x' * 100_000}]", f"{{? {'x' * 100_000}}}"],
    ids=["text", "two bytes a character", "list", "key"],
)
def test_an_alias_is_charged_its_bytes(anchored: str, parser: object) -> None:
    check_structure(f"a: &a {anchored}\nb: [{'*a,' * 160}]", MAX_VALUES, parser)
    with pytest.raises(yaml.YAMLError, match="one object expands to more than 16 MiB"):
        check_structure(f"a: &a {anchored}\nb: [{'*a,' * 170}]", MAX_VALUES, parser)


def test_the_aliases_of_all_documents_have_a_common_limit() -> None:
    document = f"---\na: &a {'x' * 100_000}\nb: [{'*a,' * 160}]\n"
    with pytest.raises(UsageError, match=r"^line 15, .*aliases expand to more than 64 MiB"):
        load_yaml(document * 5)


def test_depth_counts_what_aliases_add() -> None:
    def nested(inner: str, levels: int) -> str:
        return "[" * levels + inner + "]" * levels

    text = f"- &a {nested('', 100)}\n- &b {nested('*a', 50)}\n- "
    assert load_yaml(text + nested("*b", 49))
    with pytest.raises(UsageError, match=r"line 3, .*nested too deeply"):
        load_yaml(text + nested("*b", 50))


def test_limits_apply_to_text_that_only_the_second_parser_accepts() -> None:
    directive = "%UNKNOWN directive\n---\n"
    assert load_yaml(f"{directive}a: 1") == [{"a": 1}]
    with pytest.raises(UsageError, match="excessive aliasing"):
        load_yaml(f"{directive}a: &a {'x' * 10_000}\nb: [{'*a,' * 2000}]")


def test_duplicate_keys_are_rejected_and_merge_keys_are_not() -> None:
    with pytest.raises(UsageError, match='line 3, column 1: key "nodes" already set in map'):
        load_yaml("nodes: 3\nname: a\nnodes: 2\n")
    assert load_yaml("nodes: 3\nnodes: 2\n", repeated_keys=True) == [{"nodes": 2}]
    text = "a: &a {x: 1, y: 2}\nb: &b {<<: *a, x: 3}\nc: {<<: *b, y: 5}\nd: *b"
    b = {"x": 3, "y": 2}
    assert load_yaml(text) == [{"a": {"x": 1, "y": 2}, "b": b, "c": {"x": 3, "y": 5}, "d": b}]


def test_both_parsers_read_the_same() -> None:
    text = (
        "a: [1, 2.5, yes, ~, '7']\nb: &b {c: 2024-05-01}\nd: |\n  two\n  lines\ne: {<<: *b, f: é}"
    )
    check_structure(text, MAX_VALUES)
    assert yaml.load(text, FastLoader) == yaml.load(text, Loader)
    deepest = "[" * MAX_DEPTH + "]" * MAX_DEPTH
    check_structure(deepest, MAX_VALUES)
    assert yaml.load(deepest, FastLoader) == yaml.load(deepest, Loader)


def test_plain_values_are_what_kubectl_takes_them_for() -> None:
    text = "[2024-05-01, 22:22, 0644, 0o644, 1e3, 1.0, 1.5, =, on, y]"
    for loader in (FastLoader, Loader):
        wanted = ["2024-05-01", "22:22", 420, 420, 1000, 1, 1.5, "=", True, "y"]
        assert yaml.load(text, loader) == wanted
