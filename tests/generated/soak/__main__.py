"""Runs sequences of overlapping faults on pod networks; exits with 1 if an invariant fails."""

from __future__ import annotations

import gc
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.testing.search.core.steps import entry_line
from tests.generated.harness import Harness, Verdict, main
from tests.generated.soak.runner import run_sequence, shrunk
from tests.generated.soak.sequences import STEPS, SoakStep, draw_sequence, format_steps, parse_steps
from tests.generated.soak.setups import SETUPS

if TYPE_CHECKING:
    import argparse
    from collections.abc import Sequence

# New objects between two garbage collections; the default spends much time on live clusters.
GC_THRESHOLD: Final = 200_000


class Soak(Harness):
    """A case is a pod network and a seed."""

    default_seeds = "0:25"

    @staticmethod
    def add_arguments(parser: argparse.ArgumentParser) -> None:
        add = parser.add_argument
        add("--networks", nargs="+", choices=SETUPS, default=[*SETUPS], help="default: all")
        add("--steps", type=int, default=STEPS, help="the length of each sequence")
        add("--shrink", type=int, default=0, metavar="RUNS", help="simplify each failing sequence")
        add(
            "--replay",
            type=parse_steps,
            metavar="JSON",
            help="the steps that shrinking has printed",
        )
        add(
            "--logs",
            type=Path,
            metavar="DIR",
            help="write the log of each sequence to this directory",
        )

    def cases(self) -> list[tuple[str, int]]:
        return [(network, seed) for seed in self.args.seeds for network in self.args.networks]

    def replay_arguments(
        self, case: tuple[str, int], steps: Sequence[SoakStep] | None = None
    ) -> list[object]:
        network, seed = case
        steps = self.args.replay if steps is None else steps
        which = self.options("steps") if steps is None else ["--replay", format_steps(steps)]
        return ["--networks", network, "--seeds", seed, *which]

    def run(self, case: tuple[str, int]) -> Verdict:
        network, seed = case
        args = self.args
        gc.set_threshold(GC_THRESHOLD, 2, 2)
        steps = draw_sequence(network, seed, args.steps) if args.replay is None else args.replay
        began = time.process_time()
        result = run_sequence(network, seed, steps)
        title = (
            f"{network} seed {seed}: {result.recovery_s:.0f} s after healing; steps: {len(steps)}, "
            f"incomplete: {len(result.step_errors)}, remedies: {len(result.remedied)}; "
            f"{time.process_time() - began:.1f} s of CPU time"
        )
        if args.logs:
            args.logs.mkdir(parents=True, exist_ok=True)
            (args.logs / f"{network}-{seed}.log").write_text("\n".join(result.log))
        replay = self.replay_arguments(case)
        if result.violations and args.shrink:
            steps = shrunk(network, seed, steps, result.violations[0].invariant, args.shrink)
            replay = self.replay_arguments(case, steps)
        details = [
            *map(str, result.violations),
            *(entry_line(step.entry()) for step in steps),
            *(f"incomplete {error}" for error in result.step_errors),
            *(f"remedied: {cause}" for cause in result.remedied),
        ]
        return Verdict(title, bool(result.violations), details, replay)


if __name__ == "__main__":
    sys.exit(main(Soak))
