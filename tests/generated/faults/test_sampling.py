"""The sampler covers every valid pair with few cases, and the runner shares clusters."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

import pytest

from tests.generated.faults import runner
from tests.generated.faults.rows import Case, Row, Setup
from tests.generated.faults.sampling import all_cases, pairs_of, sample

if TYPE_CHECKING:
    from collections.abc import AsyncIterator


@contextlib.asynccontextmanager
async def visits(setup: Setup) -> AsyncIterator[list[Case]]:
    yield []


async def count_visits(earlier: list[Case], case: Case) -> list[str]:
    earlier.append(case)
    return [f"visit {len(earlier) // int(case.values['divisor'])}"]


ROWS = (
    Row("a", "cut", (), visits, count_visits, {"divisor": ("0", "1"), "size": ("s", "m", "l")}),
    Row(
        "b",
        "cut",
        (),
        visits,
        count_visits,
        {"size": ("s", "xl"), "network": ("weave", "calico")},
        lambda values: (values["size"], values["time"]) != ("xl", "real"),
    ),
)


@pytest.mark.parametrize("seed", range(3))
def test_a_sample_has_exactly_the_valid_pairs(seed: int) -> None:
    valid, cases = [case for row in ROWS for case in all_cases(row)], sample(ROWS, seed)
    pairs = {pair for case in cases for pair in pairs_of(case.labels)}
    assert pairs == {pair for case in valid for pair in pairs_of(case.labels)}
    assert not pairs & {("size=xl", "time=real"), ("family=dual", "network=weave")}
    assert len(cases) < len(valid) / 4
    assert cases == sample(ROWS, seed) != sample(ROWS, seed + 1)


def test_cases_share_a_cluster_also_after_an_exception() -> None:
    values = {"network": "flannel", "family": "ipv4", "time": "virtual", "divisor": "1"}
    changes = ({}, {"network": "weave"}, {"divisor": "0"}, {})
    problems = runner.run([Case(ROWS[0], values | each) for each in changes])
    endings = [problem.strip().rpartition(": ")[2] for problem in problems]
    assert (endings[0], *endings[2:]) == ("visit 1", "visit 3", "visit 1")
    assert "ZeroDivisionError" in problems[1]
