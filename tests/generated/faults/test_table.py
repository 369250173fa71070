"""A pairwise sample of the table: each fault has the effect that the manual promises."""

from __future__ import annotations

import functools
import itertools
from collections import defaultdict
from typing import Final

import pytest

from tests.generated.faults import runner
from tests.generated.faults.rows import CLUSTER_DIMENSIONS, Case, Setup
from tests.generated.faults.sampling import all_cases, pairs_of, sample
from tests.generated.faults.table import ROWS

SEED: Final = 0
SETUPS: Final = [
    pytest.param(setup, marks=[pytest.mark.e2e] if setup.time == "real" else [], id=str(setup))
    for setup in itertools.starmap(Setup, itertools.product(*CLUSTER_DIMENSIONS.values()))
    if setup.is_valid
]
# Together, these have every row, network, family and clock.  The others repeat rows.
IN_CI: Final = (
    *("weave-ipv4-virtual", "weave-ipv4-real", "gossip-ipv6-virtual", "calico-dual-real"),
    *("flannel-ipv4-virtual", "flannel-ipv4-real"),
)
pytestmark = pytest.mark.slow


@functools.cache
def cases() -> list[Case]:
    return sample(ROWS, SEED)


def test_every_valid_pair_of_values_occurs_in_the_sample() -> None:
    covered = {pair for case in cases() for pair in pairs_of(case.labels)}
    with_same_cases = defaultdict(list)
    for row in ROWS:
        with_same_cases[(*row.dimensions.items(), row.allows)].append(row)
    for rows in with_same_cases.values():
        valid = [(*case.values.items(),) for case in all_cases(rows[0])]
        pairs = {pair for values in valid for pair in itertools.combinations(values, 2)}
        assert pairs, f"{rows[0].name} has no valid case"
        for row, pair in itertools.product(rows, pairs):
            assert pairs_of([f"row={row.name}", *map("=".join, pair)]) <= covered


def test_ci_measures_every_row() -> None:
    measured = {case.row.name for case in cases() if str(case.setup) in IN_CI}
    assert measured == {row.name for row in ROWS}


@pytest.mark.thorough(*(each.id for each in SETUPS if each.id not in IN_CI))
@pytest.mark.timeout(900)
@pytest.mark.parametrize("setup", SETUPS)
def test_faults_keep_their_promises(setup: Setup) -> None:
    selected = [case for case in cases() if case.setup == setup]
    # A pairwise sample need not have each triple of network, family and clock.
    selected = selected or [next(case for case in all_cases(ROWS[0]) if case.setup == setup)]
    assert runner.run(selected, SEED) == []
