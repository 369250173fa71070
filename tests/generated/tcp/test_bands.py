"""TCP has Linux's figures on every recorded row; ``make tcp-judge`` prints them."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

import pytest

from tests.generated.tcp import comparison, in_pods, table
from tests.generated.tcp.comparison import Comparison
from tests.generated.tcp.in_pods import TOOLS
from tests.generated.tcp.rows import Row, random_row
from tests.generated.tcp.workloads import Run

if TYPE_CHECKING:
    from pathlib import Path


def check_bands(results: list[Comparison]) -> None:
    outside = [f"{each}: {each.outside_bands()}" for each in results if each.outside_bands()]
    assert not outside, "\n".join(outside)
    distant = "\n".join(str(each) for each in results if not each.is_close)
    assert comparison.has_enough_close(results), distant


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_every_fifth_row_is_within_its_bands() -> None:
    rows = [*table.load().items()][::5]
    check_bands([comparison.compare_quickly(*each, "impair", 0) for each in rows])


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.thorough(repeats="test_every_fifth_row_is_within_its_bands")
@pytest.mark.parametrize(("tool", "seed"), [(tool, seed) for tool in TOOLS for seed in range(3)])
def test_every_row_is_within_its_bands(tool: str, seed: int) -> None:
    compare = comparison.compare if seed else comparison.compare_quickly
    check_bands([compare(*each, tool, seed) for each in table.load().items()])


@pytest.mark.slow
def test_a_long_queue_does_not_fail_the_neighbors() -> None:
    """The queue lasts half a minute, and the nodes probe each other at a random time."""
    runs = in_pods.run(Row(rate=128, size=1_000_000), "impair", count=4, seed=1)
    assert [run.retransmissions for run in runs] == [0] * 4


@pytest.mark.parametrize(
    ("ours", "is_close", "outside"),
    [
        (Run(860, 44, 134, 400), True, []),
        (Run(1160, 8, 74, 100), False, []),
        (Run(490, 20, 100, 200), False, ["goodput"]),
        (Run(1000, 46, 136, 406), True, ["retransmissions", "median", "p95"]),
        (Run(2010, 7, 72, 97), False, ["goodput", "retransmissions", "median", "p95"]),
    ],
)
def test_the_bands_have_two_sides(ours: Run, is_close: bool, outside: list[str]) -> None:
    result = Comparison(Row(), "tc", Run(1000, 20, 100, 200), ours)
    assert (result.is_close, result.outside_bands()) == (is_close, outside)


def test_saving_the_table_changes_nothing(tmp_path: Path) -> None:
    table.save(table.load(), copy := tmp_path / "linux.toml")
    assert copy.read_text() == table.PATH.read_text()


def test_a_random_row_can_be_stored_by_its_name() -> None:
    rows = [random_row(random.Random(seed)) for seed in range(200)]
    assert [Row.parse(str(row)) for row in rows] == rows
