"""The part of ``make patch-judge`` that CI has time for."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.generated.patches.comparison import both_servers, compare
from tests.support.apiserver.real_apiserver import why_missing

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(why_missing()), reason=why_missing())]

SEEDS = range(24)


def test_patches_and_managers_are_those_of_the_real_server(tmp_path: Path) -> None:
    with both_servers(tmp_path) as servers:
        outcomes = {seed: compare(servers, seed) for seed in SEEDS}
    assert {seed: each.problems for seed, each in outcomes.items() if each.problems} == {}
    assert sum(each.writes for each in outcomes.values()) > 10 * len(SEEDS)
