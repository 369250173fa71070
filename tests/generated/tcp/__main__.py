"""Compares TCP with the recordings of Linux.  Each pair of figures is Podwire's, then Linux's."""

from __future__ import annotations

import re
import sys
from typing import TYPE_CHECKING

from tests.generated.harness import Harness, Verdict, main
from tests.generated.tcp import comparison, table
from tests.generated.tcp.in_pods import TOOLS

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterable, Sequence

    from tests.generated.tcp.rows import Row

type Case = tuple[Row, str, int]


class Tcp(Harness):
    """A case is a row, a tool, and the seed of its starting times and random numbers."""

    default_seeds = "0"

    def __init__(self, args: argparse.Namespace) -> None:
        super().__init__(args)
        self._table = table.load()

    @staticmethod
    def add_arguments(parser: argparse.ArgumentParser) -> None:
        add = parser.add_argument
        add("--rows", type=re.compile, default="", help="a regular expression to find in the row")
        add("--held-out", action="store_true", help="only the rows that were drawn at random")
        add("--tools", nargs="+", choices=TOOLS, default=TOOLS, help="(default: both)")
        add("--runs", type=int, default=0, help="of each case (default: by Linux's spread)")

    def cases(self) -> Iterable[Case]:
        args = self.args
        return [
            (row, tool, seed)
            for row, recording in self._table.items()
            if args.rows.search(str(row)) and (recording.is_held_out or not args.held_out)
            for seed in args.seeds
            for tool in args.tools
        ]

    def run(self, case: Case) -> Verdict:
        row, tool, seed = case
        result = comparison.compare(row, self._table[row], tool, seed, self.args.runs)
        outside = result.outside_bands()
        title = f"{result}  outside: {', '.join(outside)}" if outside else str(result)
        details = [
            f"{name}: " + " ".join(f"{run[0]:.0f}/{run[1]:.0f}" for run in sorted(runs))
            for name, runs in (("Podwire", result.runs), ("Linux", self._table[row].runs))
            if self.args.verbose
        ]
        return Verdict(title, has_failed=bool(outside), details=details, result=result)

    def replay_arguments(self, case: Case) -> Sequence[object]:
        row, tool, seed = case
        return ["--rows", f"^{row}$", "--tools", tool, "--seeds", seed, *self.options("runs")]

    def summary(self, verdicts: Sequence[Verdict]) -> Iterable[str]:
        return comparison.totals([each.result for each in verdicts if each.result])

    def overall_problems(self, verdicts: Sequence[Verdict]) -> Iterable[str]:
        if not comparison.has_enough_close([each.result for each in verdicts if each.result]):
            yield f"fewer than {comparison.CLOSE_SHARE:.0%} of the cases have a close goodput"


if __name__ == "__main__":
    sys.exit(main(Tcp))
