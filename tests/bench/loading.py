"""Starts that mostly import, compared with a commit: ``python -m tests.bench.loading COMMIT``.

As in ``quick``, both versions do each job at the same time on the same CPU, after a run that writes
their bytecode.  Only the elapsed time of ``podwire up`` needs an idle host.

- ``test``: pytest runs one test with ``serve`` and ``session`` in virtual time, and has no other
  plugin.
- ``up``: three nodes with DNS.
- ``reach``: the working tree's ``examples/reach/shop.yaml``.
- ``browser``: all of Chromium's processes, from opening a lesson until its prompt.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import signal
import sys
import tempfile
import threading
from pathlib import Path
from statistics import median
from typing import TYPE_CHECKING, Final

from podwire.apps.learn.site import npm
from tests.bench.learn.bench_page import measure
from tests.bench.quick import NODES, concurrently, start_alone
from tests.bench.rows import machine
from tests.bench.trees import tree
from tests.support.inner_pytest import PODWIRE as PLUGIN
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from tests.bench.trees import Tree

    # Returns the seconds of one run.
    Measurement = Callable[[], float]

PODWIRE: Final = (sys.executable, "-m", "podwire")
# The exports of both versions share one cache.
_EXPORTING: Final = threading.Lock()
TEST: Final = """
import pytest
from aiohttp import web

async def prices(request):
    return web.json_response({"apple": 3})

@pytest.mark.podwire(time="virtual")
async def test_prices(podwire_cluster):
    app = web.Application()
    app.router.add_get("/", prices)
    async with (
        podwire_cluster.serve(app, name="prices", port=80),
        podwire_cluster.session(pod="client") as http,
    ):
        assert (await http.get("http://prices/")).status == 200
"""


def _prepare_command(version: Tree, *argv: str) -> Measurement:
    version.cost(argv)
    return lambda: version.cost(argv).cpu_s


def _prepare_test(version: Tree, folder: Path) -> Measurement:
    (test := folder / "test_first.py").write_text(TEST)
    pytest = (sys.executable, "-m", "pytest", "--disable-plugin-autoload", *PLUGIN)
    return _prepare_command(version, *pytest, str(test))


def _prepare_up(version: Tree, folder: Path) -> Measurement:
    start_alone(version, NODES)
    return lambda: start_alone(version, NODES).cpu_s


def _prepare_reach(version: Tree, folder: Path) -> Measurement:
    return _prepare_command(version, *PODWIRE, "reach", str(ROOT / "examples/reach/shop.yaml"))


def _prepare_browser(version: Tree, folder: Path) -> Measurement:
    # The user's cache has Pyodide, and most of the bytecode.
    env = {"XDG_CACHE_HOME": str(npm.cache_directory().parents[1])}
    with _EXPORTING:
        version.cost([*PODWIRE, "learn", "export", str(folder / "site")], env=env)
    return lambda: asyncio.run(measure(folder, "overlay", idle=False)).prompt_s


JOBS: Final = {
    "test": _prepare_test,
    "up": _prepare_up,
    "reach": _prepare_reach,
    "browser": _prepare_browser,
}


def _print_row(what: str, rounds: Sequence[Sequence[float]]) -> None:
    ours, theirs = map(median, zip(*rounds, strict=True))
    ratios = ", ".join(f"{working / base:.2f}" for working, base in rounds)
    print(f"| {what} | {ours:.2f} s | {theirs:.2f} s | {ratios} |", flush=True)


def _compare(job: str, versions: Sequence[Tree], rounds: int) -> None:
    cpu = max(os.sched_getaffinity(0))
    with tempfile.TemporaryDirectory(prefix="pw-bench-") as folder:
        runs = concurrently(
            lambda each: JOBS[job](each, Path(tempfile.mkdtemp(dir=folder))), versions
        )
        results = [concurrently(lambda run: run(), runs, cpu) for _ in range(rounds)]
    _print_row(f"{job}, CPU time", results)
    if job == "up":
        results = [[start_alone(each, NODES).elapsed_s for each in versions] for _ in range(rounds)]
        _print_row("up, elapsed time", results)


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.loading")
    parser.add_argument("commit")
    parser.add_argument("--jobs", nargs="+", choices=JOBS, default=JOBS)
    parser.add_argument("--rounds", type=int, choices=range(1, 10), default=3)
    options = parser.parse_args()
    with tree(warm=False) as working, tree(options.commit, warm=False) as base:
        print(f"Measured on {machine()}.\n")
        print(f"| Job | Working tree | {options.commit} | Ratio in each round |\n|---|---|---|---|")
        for job in options.jobs:
            _compare(job, (working, base), options.rounds)


if __name__ == "__main__":
    # A benchmark that is terminated still takes its clusters down.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    main()
