"""The subsets of a solution's commands that ``podwire learn verify`` tries."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.apps.learn.lesson import parse
from podwire.apps.learn.partial_solutions import MAX_COMBINED_COMMANDS, partial_solutions
from podwire.emulator.base.errors import UsageError
from tests.support.lessons import example_with


def subsets_of(*solution: dict[str, Any]) -> list[list[str]]:
    lesson = parse(example_with(solution=[*solution]), "mine.yaml")
    return [[step.script for step in each.steps] for each in partial_solutions(lesson)]


def run(script: str, **fields: Any) -> dict[str, Any]:
    return {"node": "node-0", "run": script, **fields}


def test_each_proper_subset_is_tried_and_a_script_stays_one_step() -> None:
    assert subsets_of(run("a\n# a comment\nb"), run("c")) == [
        *(["b", "c"], ["a", "c"], ["a\nb"]),
        *(["c"], ["b"], ["a"]),
    ]


def test_a_command_of_several_lines_is_not_divided() -> None:
    loop = "for each in 1 2; do\n  a\ndone"
    assert subsets_of(run(loop)) == []
    assert subsets_of(run(f"{loop}\ncat <<EOF\nb\nEOF")) == [["cat <<EOF\nb\nEOF"], [loop]]


def test_the_commands_of_one_line_count_separately() -> None:
    assert subsets_of(run("a 'x;y' && b $(c; d);")) == [["b $(c; d)"], ["a 'x;y'"]]
    assert subsets_of(run("a || { b; c; } # d; e")) == []


def test_a_subset_with_all_required_commands_is_not_tried() -> None:
    assert subsets_of(run("a"), run("b", optional="It only waits.")) == [["b"]]


def test_a_long_solution_lacks_one_command_at_a_time() -> None:
    count = MAX_COMBINED_COMMANDS + 1
    assert [*map(len, subsets_of(*[run("a")] * count))] == [count - 1] * count


@pytest.mark.parametrize("reason", [True, ""])
def test_an_optional_step_needs_a_reason(reason: object) -> None:
    with pytest.raises(UsageError, match=r"solution\[0\]\.optional: "):
        subsets_of(run("a", optional=reason))
