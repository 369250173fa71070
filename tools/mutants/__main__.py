"""The command behind ``make mutants``."""

from __future__ import annotations

import argparse
import contextlib
import io
import os
import sys
import tempfile
from pathlib import Path

import pytest

from tools.mutants import report, scope
from tools.mutants.mutations import FOLDS, Mutant
from tools.mutants.session import MutationSession


def _folds(text: str) -> set[int]:
    folds = set(text.split(","))
    if not folds <= set(map(str, range(FOLDS))):
        raise argparse.ArgumentTypeError(f"expected numbers from 0 to {FOLDS - 1}, got {text!r}")
    return set(map(int, folds))


def _count(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"expected a number above 0, got {text!r}")
    return int(text)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tools.mutants", description=__doc__)
    parser.add_argument(
        "packages",
        nargs="*",
        help=f"directories, files, or some of: {', '.join(scope.CORES)} (default: all of those)",
    )
    parser.add_argument("--since", metavar="COMMIT", help="mutate the lines changed since then")
    parser.add_argument("--sample", type=_count, help="the number of mutants in each package")
    parser.add_argument("--seed", type=int, default=0, help="the seed of the sample")
    parser.add_argument("--folds", type=_folds, default=range(FOLDS), help="for example, 1,2,3")
    parser.add_argument("--jobs", type=_count, default=1, help="the mutants that run concurrently")
    parser.add_argument("--summary", action="store_true", help="do not list the survivors")
    parser.add_argument("--tests", nargs="+", help="default: the gate's tests of the packages")
    return parser


def _choose(options: argparse.Namespace) -> dict[str, list[Mutant]]:
    """Return the mutants to try, by the name under which they are reported."""
    groups = {package: scope.package_mutants(package) for package in options.packages}
    if options.since:
        groups[f"changes since {options.since}"] = scope.changed_mutants(options.since)
    if not groups:
        groups = {core: scope.package_mutants(core) for core in scope.CORES}
    return {
        name: scope.draw(mutants, folds=options.folds, sample=options.sample, seed=options.seed)
        for name, mutants in groups.items()
    }


def _run(mutants: list[Mutant], tests: list[str], jobs: int) -> MutationSession:
    arguments = ["-q", "--capture=sys", "-p", "no:cacheprovider", "-m", "not serial"]
    arguments += ["--hypothesis-profile", "mutants"]
    # A fork ends without cleaning up.
    with tempfile.TemporaryDirectory(prefix="mutants-") as directory:
        tempfile.tempdir = os.environ["TMPDIR"] = directory
        session = MutationSession(mutants, jobs, Path(directory))
        with contextlib.redirect_stdout(io.StringIO()) as output:
            exit_code = pytest.main([*arguments, *tests], plugins=[session])
    if exit_code != pytest.ExitCode.OK:
        sys.exit(f"{output.getvalue()}The mutants were not tested.")
    return session


def main() -> None:
    parser = _parser()
    options = parser.parse_args()
    try:
        groups = _choose(options)
    except scope.ScopeError as error:
        parser.error(str(error))
    mutants = [mutant for group in groups.values() for mutant in group]
    if not mutants:
        print("There is nothing to mutate.")
        return
    tests = options.tests or scope.tests_of({mutant.path for mutant in mutants})
    if not tests:
        sys.exit("No test of the gate imports these packages; add one, or name tests with TESTS=.")

    print(f"Testing {len(mutants)} mutants.", flush=True)
    outcomes = _run(mutants, tests, options.jobs).outcomes
    if not options.summary:
        for line in report.survivor_lines(mutants, outcomes):
            print(line)
    for name, group in groups.items():
        print(report.summary_line(name, group, outcomes))
    if len(groups) > 1:
        print(report.summary_line("all", mutants, outcomes))


if __name__ == "__main__":
    main()
