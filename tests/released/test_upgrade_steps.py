"""The rule of test_manual.py: each kind of difference fails, and passes with its upgrade step."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from tests.released.checkout import THIS, Checkout, pack
from tests.released.manual import (
    cluster_files,
    command_line,
    examples,
    outputs,
    pytest_names,
    python_names,
    variables,
)
from tests.released.manual.upgrade_steps import Difference, missing_steps

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

CHANGELOG = """\
# Changelog

## [Unreleased]

### Upgrade steps

{step}

### Removed

- `podwire up --removed`

## [0.8.0] - 2027-02-01

### Upgrade steps

- Instead of `podwire up
  --later`, use the cluster file.

## [0.7.0] - 2027-01-05

### Upgrade steps

- `podwire up --earlier` is gone.
"""
ONE = {"values": "1"}


def missing(differences: Iterable[Difference], step: str = "") -> str:
    return missing_steps(differences, CHANGELOG.format(step=step), "0.7.0")


def names(differences: Iterable[Difference]) -> list[str]:
    return [each.name for each in differences]


def test_a_removed_option_and_its_lines_pass_only_with_its_step(tmp_path: Path) -> None:
    recorded = {
        "commands": {"podwire up": {"--nodes": ONE, "--sideways": ONE}},
        "lines": ["podwire up --nodes 2", "podwire up --nodes 2 --sideways=left"],
    }
    found = [*command_line.differences(recorded, Checkout(THIS, tmp_path))]
    assert names(found) == ["podwire up --sideways", "podwire up --nodes 2 --sideways=left"]
    assert "\n- `podwire up --sideways`: --sideways is gone\n" in missing(found)
    assert "--sideways=left`: " in missing(found, "- `podwire up --nodes` has another default.")
    assert missing(found, "- `podwire up --sideways` is gone.  Omit it.") == ""


@pytest.mark.parametrize(
    ("option", "step", "passes"),
    [
        ("--later", "", True),
        ("--earlier", "", False),
        ("--removed", "", False),
        ("--x", "- One.\n- Two, on\n  `podwire up --x`.", True),
        ("--x", "- podwire up --x is gone.", False),
        ("--x", "- `podwire up --xy` and `podwire down --x` are gone.", False),
        ("--x", "- One.\n\nNo item has `podwire up --x`.", False),
    ],
)
def test_only_an_exact_name_in_a_later_step_counts(option: str, step: str, passes: bool) -> None:
    assert (missing([Difference(f"podwire up {option}", "it is gone")], step) == "") == passes


def test_a_changelog_without_the_release_is_an_error() -> None:
    with pytest.raises(ValueError, match=r"lacks the heading '## \[0.6.0\]'"):
        missing_steps([], CHANGELOG, "0.6.0")


@pytest.mark.parametrize(
    ("old", "new", "problems"),
    [
        (ONE, {"values": "*"}, []),
        ({"values": "*"}, ONE, ["--x took * values, and takes 1"]),
        (ONE, ONE | {"required": True}, ["--x is now required"]),
        (ONE | {"choices": ["a"]}, ONE | {"choices": ["a", "b"]}, []),
        (ONE | {"choices": ["a", "b"]}, ONE | {"choices": ["a"]}, ["--x rejects b"]),
        (ONE, ONE | {"choices": ["a"]}, ["--x rejects other values"]),
    ],
)
def test_only_a_narrower_option_is_a_difference(old: Any, new: Any, problems: list[str]) -> None:
    found = command_line.changed_commands({"up": {"--x": old}}, {"up": {"--x": new}})
    assert [each.problem for each in found] == problems


def test_one_step_covers_a_removed_subcommand() -> None:
    now: dict[str, Any] = {"podwire": {}, "podwire up": {}}
    before = now | {"podwire old": {"--x": ONE}, "podwire old add": {}}
    line = command_line.rejected_line("podwire old add --x 1", "unknown subcommand 'old'", now)
    found = [*command_line.changed_commands(before, now), line]
    assert names(found) == ["podwire old", "podwire old add --x 1"]
    assert missing(found, "- `podwire old` is gone.") == ""


def test_command_lines_are_found_in_shell_code() -> None:
    text = 'eval "$(podwire env)" && .venv/bin/podwire exec a -- sh -c "x | y" 2>&1 | head # z'
    found = [*command_line.command_lines_in(text)]
    assert found == ["podwire env", "podwire exec a -- sh -c 'x | y'"]


def test_a_removed_field_and_its_files_pass_only_with_its_step() -> None:
    recorded = {
        "fields": {"flannel": ["network.backend: vxlan", "network.sideways"]},
        "files": {"docs/a.md": ["nodes: 2", "network: {type: flannel, sideways: 1}"]},
    }
    found = [*cluster_files.differences(recorded)]
    assert names(found) == ["network.sideways", "docs/a.md"]
    assert missing(found, "- Remove `network.sideways`.") == ""


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("Cluster(file, nodes=)", []),
        ("Cluster.name", []),
        ("Gone", ["Gone"]),
        ("Gone.member", []),
        ("Cluster.gone(a)", ["Cluster.gone"]),
        ("Cluster(file, gone=)", ["Cluster(gone=)"]),
        ("Cluster(file, nodes)", ["Cluster(nodes=)"]),
        ("Cluster(file, *)", ["Cluster"]),
        ("Cluster.node()", ["Cluster.node(name=)"]),
    ],
)
def test_changed_python_names_are_differences(line: str, expected: list[str]) -> None:
    assert names(python_names.differences([f"podwire {line}"])) == expected


def test_removed_names_of_the_plugin_are_differences(pytestconfig: pytest.Config) -> None:
    recorded = {
        "options": ["--podwire-keep", "--podwire-gone"],
        "settings": ["podwire_guide", "podwire_lost"],
        "fixtures": ["podwire_cluster", "podwire_gone"],
        "marker": ["seed", "gone"],
    }
    found = names(pytest_names.differences(recorded, pytestconfig))
    assert found == ["--podwire-gone", "podwire_lost", "podwire_gone", "pytest.mark.podwire(gone=)"]


def test_a_removed_variable_is_a_difference(tmp_path: Path) -> None:
    found = variables.differences(["PODWIRE_HOME", "PODWIRE_GONE"], Checkout(THIS, tmp_path))
    assert names(found) == ["PODWIRE_GONE"]


def test_a_lost_json_field_and_another_exit_code_are_differences() -> None:
    before = {"status": {"exit code": 0, "fields": [".name: str", ".nodes[].rack: str"]}}
    now = {"status": {"exit code": 1, "fields": [".name: str", ".new: str", ".nodes[].rack: bool"]}}
    assert names(outputs.changed_outputs(before, now)) == ["podwire status", "nodes[].rack"]


def test_an_example_that_does_not_pass_is_a_difference(tmp_path: Path) -> None:
    source, archive = tmp_path / "source", tmp_path / "examples.tar.xz"
    for directory in ("listings", "examples/own-network", "examples/testing"):
        (source / directory).mkdir(parents=True)
    (source / "listings/test_a.py").write_text("def test_good(): ...\ndef test_bad(): 1 / 0\n")
    (source / "listings/test_b.py").write_text("from podwire import Gone\ndef test_lost(): ...\n")
    pack(source, archive)
    tests = ("test_a::test_good", "test_a::test_bad", "test_b::test_lost", "test_a::test_absent")
    recorded = [f"listings.{test}" for test in tests]
    found = examples.differences(recorded, Checkout(THIS, tmp_path), archive)
    problems = {each.name: each.problem for each in found}
    assert [*problems] == ["test_bad", "test_lost", "test_absent"]
    assert "ZeroDivisionError" in problems["test_bad"]
    assert "cannot import name 'Gone'" in problems["test_lost"]
