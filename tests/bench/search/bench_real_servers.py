"""How well the search in real time finds and shrinks the bugs of examples/testing/databases.

``python -m tests.bench.search.bench_real_servers --save FILE [--fixed] [--busy] [--quick]
[--seeds N] [--first-seed N] [--jobs N] [EXAMPLE ...]``

Each seed is one search with its own pytest process.  The time until a bug is found includes the
start of pytest, the fixtures and the run without faults.  ``--fixed`` instead gives the corrected
versions ``--runs`` runs for each seed.  Each result is appended to ``FILE``, a later call continues
with the missing searches, and the table covers the whole file.  The output of each search is kept
next to it.  Shrinking takes most of the time, so ``--quick`` omits it if the failed run already has
at most two faults.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import re
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

DIRECTORY: Final = ROOT / "examples/testing/databases"
EXAMPLES: Final = sorted(each.stem.removeprefix("test_") for each in DIRECTORY.glob("test_*.py"))
LIMIT_S: Final = 120
FEW_FAULTS: Final = 2
FOUND: Final = re.compile(r"Run \d+ .*failed with (\d+) fault")
REPLAYS: Final = re.compile(r"\d+ of \d+ replays")


class Search(NamedTuple):
    example: str
    version: str
    is_busy: bool
    seed: int


class Result(NamedTuple):
    search: Search
    outcome: str
    passed_runs: int
    seconds: float
    # The mean of the host's load average at the start and at the end.
    load: float
    # If a run failed: when, how many faults remain, and how often they fail.
    found_s: float | None
    faults: int | None
    replays: str | None


def measure(search: Search, runs: int, log: Path, *, is_quick: bool) -> Result:
    """Run one search in a copy of the examples, and write its output to ``log``."""
    extent = f"--podwire-explore={runs}"
    if search.version == "planted":
        extent = f"--podwire-time-budget={LIMIT_S}s"
    command = [sys.executable, "-u", "-m", "pytest", "-p", "podwire.pytest_plugin", "-v"]
    command += ["--runxfail", f"test_{search.example}.py", "-k", search.version, extent]
    command += [f"--podwire-seed={search.seed}", "--podwire-summary=summary.json"]
    env = {**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    with tempfile.TemporaryDirectory() as folder, log.open("w", buffering=1) as output:
        shutil.copytree(DIRECTORY, folder, dirs_exist_ok=True)
        began_at, first_load = time.monotonic(), os.getloadavg()[0]
        found_s, faults = None, None
        with subprocess.Popen(
            command, cwd=folder, env=env, stdout=subprocess.PIPE, stderr=output, text=True
        ) as pytest:
            assert pytest.stdout is not None
            for line in pytest.stdout:
                output.write(line)
                if found_s is None and (found := FOUND.search(line)):
                    found_s, faults = time.monotonic() - began_at, int(found[1])
                    if is_quick and faults <= FEW_FAULTS:
                        pytest.send_signal(signal.SIGINT)
        (entry,) = json.loads(Path(folder, "summary.json").read_text())["searches"]
        for name in entry["replay_files"]:
            faults = len(re.findall(r"(?m)^- \{.*\bat: ", Path(folder, name).read_text()))
    replays = REPLAYS.search(log.read_text())
    return Result(
        search,
        outcome=entry["result"],
        passed_runs=entry["runs"]["passed"],
        seconds=time.monotonic() - began_at,
        load=(first_load + os.getloadavg()[0]) / 2,
        found_s=found_s,
        faults=faults,
        replays=replays[0] if replays else None,
    )


@contextlib.contextmanager
def busy_core() -> Iterator[None]:
    with subprocess.Popen([sys.executable, "-c", "while True: pass"]) as process:
        try:
            yield
        finally:
            process.kill()


def read_results(path: Path) -> list[Result]:
    lines = path.read_text().splitlines() if path.exists() else []
    return [Result(**row | {"search": Search(*row["search"])}) for row in map(json.loads, lines)]


def describe(results: Sequence[Result]) -> str:
    """Return one line about the searches of one version of an example."""
    loads = [each.load for each in results]
    load = f"load {min(loads):.1f} to {max(loads):.1f}"
    if results[0].search.version == "fixed":
        others = sum(each.outcome != "passed" for each in results)
        passed = sum(each.passed_runs for each in results)
        return f"{passed} runs passed, {others} of {len(results)} searches did not; {load}"
    times = [each.found_s for each in results if each.found_s and each.found_s <= LIMIT_S]
    small = sum(
        each.found_s in times and each.faults in range(1, FEW_FAULTS + 1) for each in results
    )
    text = f"{len(times)} of {len(results)} found in time, {small} with 1 to {FEW_FAULTS} faults"
    if times:
        text += f"; median {statistics.median(times):.1f} s, longest {max(times):.1f} s"
    return f"{text}; {load}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("examples", nargs="*", metavar="EXAMPLE", help=", ".join(EXAMPLES))
    parser.add_argument("--save", type=Path, required=True, metavar="FILE")
    parser.add_argument("--fixed", action="store_true")
    parser.add_argument("--busy", action="store_true", help="keep one core busy meanwhile")
    parser.add_argument("--quick", action="store_true", help="shrink only long schedules")
    parser.add_argument("--seeds", type=int, default=10)
    parser.add_argument("--first-seed", type=int, default=1000)
    parser.add_argument("--runs", type=int, default=10, help="for each seed of --fixed")
    parser.add_argument("--jobs", type=int, default=1, help="concurrent searches")
    args = parser.parse_args()
    if unknown := {*args.examples} - {*EXAMPLES}:
        parser.error(f"unknown example {min(unknown)!r} (available: {', '.join(EXAMPLES)})")

    # A shell starts background jobs with SIGINT ignored, which the searches would inherit.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    done = {result.search for result in read_results(args.save)}
    searches = [
        Search(example, "fixed" if args.fixed else "planted", args.busy, seed)
        for seed in range(args.first_seed, args.first_seed + args.seeds)
        for example in args.examples or EXAMPLES
    ]

    def run(search: Search) -> Result:
        log = args.save.with_suffix(f".{'-'.join(map(str, search))}.log")
        return measure(search, args.runs, log, is_quick=args.quick)

    with (
        busy_core() if args.busy else contextlib.nullcontext(),
        ThreadPoolExecutor(args.jobs) as pool,
    ):
        futures = [pool.submit(run, search) for search in searches if search not in done]
        for future in as_completed(futures):
            with args.save.open("a") as file:
                print(json.dumps(future.result()._asdict()), file=file)

    groups: dict[tuple[str, str, bool], list[Result]] = {}
    for result in read_results(args.save):
        groups.setdefault(result.search[:3], []).append(result)
    for (example, version, is_busy), results in sorted(groups.items()):
        print(f"{example}, {version}{', with a busy core' * is_busy}: {describe(results)}")


if __name__ == "__main__":
    main()
