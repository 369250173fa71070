"""The mutants that ``make mutants`` derives from source code, and the lines that it selects."""

from __future__ import annotations

import textwrap
from types import FunctionType

import pytest

from tools.mutants import scope
from tools.mutants.mutations import FOLDS, compile_mutant, find_mutants


def changes(body: str) -> list[str]:
    source = "def f(a, b):\n" + textwrap.indent(body, "    ")
    return [mutant.after for mutant in find_mutants("f.py", source)]


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("return a < b", ["a <= b"]),
        ("return a in b", ["a not in b"]),
        ("return a & b", ["a | b"]),
        ("return not a", ["a"]),
        ("return max(a, 1)", ["min(a, 1)", "2"]),
        ("return True", ["False"]),
        ("return a and b", ["a or b", "b", "a"]),
        ("return [x for x in a if b]", ["[x for x in a]"]),
        ("if a:\n    return b", ["if a and False:"]),
        ("for x in a:\n    continue", ["break"]),
        ("a.clear()", ["pass"]),
        ("a.size += b", ["a.size -= b", "pass"]),
    ],
)
def test_each_operator_condition_and_effect_has_mutants(body: str, expected: list[str]) -> None:
    assert changes(body) == expected


@pytest.mark.parametrize("body", ['"""Text."""', "assert a < 1", "x: int | None = a", "x = a"])
def test_docstrings_assertions_annotations_and_variables_stay(body: str) -> None:
    assert changes(body) == []


def test_a_mutant_changes_one_place_in_a_decorated_method() -> None:
    source = "class A:\n    @staticmethod\n    def f(a):\n        return a + a, a + a\n"
    results = []
    for mutant in find_mutants("a.py", source):
        results.append(FunctionType(compile_mutant(mutant, source), {})(1))
    assert results == [(0, 2), (2, 0)]


def test_a_generator_without_its_only_yield_is_still_a_generator() -> None:
    source = "def f(a):\n    yield a\n"
    (mutant,) = find_mutants("f.py", source)
    assert list(FunctionType(compile_mutant(mutant, source), {})(1)) == []


def test_folds_divide_the_mutants_and_do_not_depend_on_line_numbers() -> None:
    source = "def f():\n    return " + ", ".join(map(str, range(100)))
    mutants = find_mutants("f.py", source)
    folds = [scope.draw(mutants, folds={fold}, sample=None, seed=0) for fold in range(FOLDS)]
    assert all(folds)
    assert sum(map(len, folds)) == len(mutants)
    moved = find_mutants("f.py", f"import os\n\n{source}")
    assert [mutant.fold for mutant in moved] == [mutant.fold for mutant in mutants]


def test_only_added_lines_count_as_changed() -> None:
    diff = "+++ b/etcd/a.py\n@@ -1 +1 @@\n@@ -5,2 +4,0 @@\n@@ -9,0 +8,2 @@ def f():\n"
    assert scope.changed_lines(diff) == {"etcd/a.py": {1, 8, 9}}


@pytest.mark.parametrize("core", scope.CORES)
def test_each_listed_core_exists(core: str, request: pytest.FixtureRequest) -> None:
    for pattern in scope.CORES[core]:
        assert list(request.config.rootpath.glob(pattern)), pattern


def test_a_package_is_python_source_with_a_relative_or_an_absolute_path(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(request.config.rootpath)
    file = "podwire/apps/reach/core/ranges.py"
    mutants = scope.package_mutants(str(request.config.rootpath / file))
    assert {mutant.path for mutant in mutants} == {file}
    for package in ("README.md", "tools/mutants", "emulator/missing"):
        with pytest.raises(scope.ScopeError, match="has no Python source"):
            scope.package_mutants(package)


@pytest.mark.slow
def test_a_package_without_a_directory_of_tests_gets_those_of_its_parent(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(request.config.rootpath)
    tests = scope.tests_of(["podwire/apps/reach/blueprint/plan.py"])
    assert "tests/unit/apps/reach/test_blueprint_plan.py" in tests
    assert not [test for test in tests if test.startswith("tests/unit/etcd")]
