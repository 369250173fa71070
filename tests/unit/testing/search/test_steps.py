"""Steps, and their entries in schedules."""

from __future__ import annotations

import pytest

from podwire.testing.search.core.steps import Step, duration_text, entry_line, in_order


def test_durations_are_exact_and_below_a_second_in_milliseconds() -> None:
    expected = {
        0: "0s",
        1: "0.001ms",
        250_000: "250ms",
        999_999: "999.999ms",
        1_000_000: "1s",
        1_000_001: "1.000001s",
        100_000_000: "100s",
    }
    assert {microseconds: duration_text(microseconds) for microseconds in expected} == expected


@pytest.mark.parametrize(
    ("step", "line"),
    [
        (Step(0, 1_500_000, "crash", ("web-0",)), "- {at: 0s, for: 1.5s, crash: web-0}"),
        (Step(1000, 0, "reset", ("deployment/web",)), "- {at: 1ms, reset: [deployment/web]}"),
        (
            Step(0, 1000, "cut", ("a,b", "no"), (("one_way", True), ("loss", 30))),
            '- {at: 0s, for: 1ms, cut: ["a,b", "no"], one_way: true, loss: 30}',
        ),
        (Step(0, 0, "drain", ("123",)), '- {at: 0s, drain: "123"}'),
    ],
)
def test_an_entry_is_yaml_that_quotes_only_ambiguous_strings(step: Step, line: str) -> None:
    assert entry_line(step.entry()) == line


def test_a_step_has_the_names_of_all_sides_and_is_in_the_first_block() -> None:
    step = Step(3, 4, "cut", ("a,b", "c"))
    assert (step.names, step.ends_us, step.block) == ({"a", "b", "c"}, 7, 0)


def test_steps_are_ordered_by_block_start_and_end() -> None:
    times = [(0, 1, 8), (0, 1, 9), (0, 2, 0), (1, 0, 0)]
    steps = tuple(Step(at, length, "cut", ("a",), block=block) for block, at, length in times)
    assert in_order(reversed(steps)) == steps
