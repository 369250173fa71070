"""Runs cases, with one cluster for all that can share it."""

from __future__ import annotations

import traceback
from collections import defaultdict
from typing import TYPE_CHECKING

import podwire

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from tests.generated.faults.rows import Case


def by_cluster(cases: Iterable[Case]) -> list[list[Case]]:
    """Group the cases that have the same scene and setup."""
    groups: dict[object, list[Case]] = defaultdict(list)
    for case in cases:
        groups[case.row.scene, case.setup].append(case)
    return [*groups.values()]


def run(cases: Sequence[Case], seed: int = 0) -> list[str]:
    """Return the broken promises, each with its case."""
    return [problem for group in by_cluster(cases) for problem in _run_in_one_cluster(group, seed)]


def _run_in_one_cluster(cases: Sequence[Case], seed: int) -> list[str]:
    first = cases[0]

    async def measure_all() -> list[str]:
        problems = []
        async with first.row.scene(first.setup) as scene:
            for case in cases:
                try:
                    found = await case.row.measure(scene, case)
                except Exception:  # The other cases continue.
                    found = [traceback.format_exc()]
                problems += [f"{case}: {problem}" for problem in found]
        return problems

    return podwire.run(measure_all, time=first.setup.time, seed=seed)
