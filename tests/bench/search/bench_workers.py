"""The runs of a fault search in a time budget, with one worker and with two.

``python -m tests.bench.search.bench_workers [SECONDS]``

The test is that of ``bench_search``, and the budget is 20 s by default.  One worker is pinned to
one CPU.  Two workers get two CPUs: first as the forks of one pytest process, and then as workers of
pytest-xdist.  The budget includes the start of the cluster and the run without faults.  The last
run ends after the budget, so the second ratio compares the runs per second of the search.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final

from tests.bench.search.bench_search import RANDOM, TEST
from tests.bench.trees import tree

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.bench.trees import Tree

DEFAULT_BUDGET_S: Final = 20
MARKS: Final = (
    "@pytest.mark.podwire(time='virtual', explore=1)\n@pytest.mark.parametrize('number', [0])"
)
SPREAD: Final = ("-p", "xdist.plugin", "-n2", "--podwire-spread")


def search(version: Tree, cpus: Sequence[int], *options: str) -> tuple[int, float]:
    """Return the runs of a search on these CPUs, and its seconds."""
    env = {**version.tools().env, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    argv = ["taskset", "-c", ",".join(map(str, cpus)), sys.executable, "-m", "pytest", "-q"]
    argv += ["-p", "podwire.pytest_plugin", "--podwire-summary=summary.json", *options]
    with tempfile.TemporaryDirectory(prefix="pw-bench-") as folder:
        Path(folder, "test_it.py").write_text(TEST.format(marks=MARKS, faults=RANDOM))
        done = subprocess.run(argv, cwd=folder, env=env, capture_output=True, text=True)
        if done.returncode:
            sys.exit(done.stdout + done.stderr)
        (entry,) = json.loads(Path(folder, "summary.json").read_text())["searches"]
    return entry["runs"]["passed"], entry["seconds"]


def main(arguments: Sequence[str] = ()) -> None:
    """Print the runs of each variant, and their ratio to those of one worker."""
    budget = f"--podwire-time-budget={arguments[0] if arguments else DEFAULT_BUDGET_S}s"
    cpus = sorted(os.sched_getaffinity(0))[-2:]
    if len(cpus) < 2:
        sys.exit("this benchmark needs two CPUs")
    with tree(warm=False) as ours:
        search(ours, cpus, "-p", "xdist.plugin")  # writes the bytecode
        one_runs, one_s = one = search(ours, cpus[:1], budget)
        for name, (runs, seconds) in (
            ("one worker", one),
            ("two forks", search(ours, cpus, budget)),
            ("two workers of xdist", search(ours, cpus, budget, *SPREAD)),
        ):
            ratio = runs / one_runs
            print(
                f"{name:22}{runs:5} runs in {seconds:5.1f} s  {ratio:.2f} x the runs, "
                f"{ratio * one_s / seconds:.2f} x per second"
            )


if __name__ == "__main__":
    main(sys.argv[1:])
