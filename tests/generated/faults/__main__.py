"""Sends traffic through each fault; exits with 1 if an effect differs from the manual's promise."""

from __future__ import annotations

import functools
import sys
import time
from typing import TYPE_CHECKING

from tests.generated.faults import runner
from tests.generated.faults.sampling import all_cases, sample
from tests.generated.faults.table import ROWS
from tests.generated.harness import Harness, Verdict, main

if TYPE_CHECKING:
    import argparse

    from tests.generated.faults.rows import Case


@functools.lru_cache(maxsize=1)
def _groups(seed: int, only: tuple[str, ...], is_exhaustive: bool) -> list[list[Case]]:
    """Return the selected cases, by cluster."""
    wanted = {*only}
    names = {label.partition("=")[0] for label in wanted}
    cases = (
        (case for row in ROWS for case in all_cases(row)) if is_exhaustive else sample(ROWS, seed)
    )
    return runner.by_cluster(
        case for case in cases if len(wanted.intersection(case.labels)) == len(names)
    )


class Faults(Harness):
    """A case of the harness is a seed and the number of one of its clusters."""

    default_seeds = "0:5"

    @staticmethod
    def add_arguments(parser: argparse.ArgumentParser) -> None:
        add = parser.add_argument
        add(
            "--only",
            nargs="+",
            default=[],
            metavar="NAME=VALUE",
            help="run the cases with one of the given values for each name, such as time=virtual",
        )
        add("--all", action="store_true", help="select from all valid cases instead of a sample")

    def _groups(self, seed: int) -> list[list[Case]]:
        return _groups(seed, tuple(self.args.only), self.args.all)

    def cases(self) -> list[tuple[int, int]]:
        seeds = self.args.seeds
        return [(seed, index) for seed in seeds for index in range(len(self._groups(seed)))]

    def replay_arguments(self, case: tuple[int, int]) -> list[object]:
        seed, index = case
        setup = self._groups(seed)[index][0].setup._asdict()
        others = [label for label in self.args.only if label.partition("=")[0] not in setup]
        labels = [f"{name}={value}" for name, value in setup.items()]
        return ["--seeds", seed, *self.options("all"), "--only", *labels, *others]

    def run(self, case: tuple[int, int]) -> Verdict:
        seed, index = case
        group = self._groups(seed)[index]
        began = time.monotonic()
        problems = runner.run(group, seed)
        duration = f"{time.monotonic() - began:.1f} s"
        title = f"{group[0].setup} seed {seed}: {len(group)} measurements in {duration}"
        return Verdict(title, bool(problems), problems)


if __name__ == "__main__":
    sys.exit(main(Faults))
