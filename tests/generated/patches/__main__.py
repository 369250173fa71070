"""Compares generated patches with the real kube-apiserver; exits with 1 if one differs."""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from tests.generated.harness import Harness, UsageError, Verdict, main
from tests.generated.patches.comparison import both_servers, compare
from tests.support.apiserver.real_apiserver import why_missing

if TYPE_CHECKING:
    import argparse
    from collections.abc import Generator, Sequence


class Patches(Harness):
    """Each seed writes one object in the same pair of servers."""

    default_seeds = "0:300"
    has_workers = False

    def __init__(self, args: argparse.Namespace) -> None:
        super().__init__(args)
        if why := why_missing():
            raise UsageError(why)

    def verdicts(self) -> Generator[Verdict]:
        with tempfile.TemporaryDirectory() as directory, both_servers(Path(directory)) as servers:
            for at, seed in enumerate(self.args.seeds):
                writes, problems = compare(servers, seed, f"case-{at}")
                yield Verdict(f"seed {seed}", bool(problems), problems, ["--seeds", seed], writes)

    def summary(self, verdicts: Sequence[Verdict]) -> list[str]:
        return [f"{sum(verdict.result for verdict in verdicts)} writes"]


if __name__ == "__main__":
    sys.exit(main(Patches))
