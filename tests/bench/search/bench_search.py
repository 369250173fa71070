"""The cost of one run of a fault search, compared with the same test in an earlier release.

``python -m tests.bench.search.bench_search [RUNS]``

The test has three nodes, two served applications and 60 virtual seconds.  The earlier release runs
it with a hand-written schedule.  A run's cost is the CPU time that RUNS (30) more runs add to a
pytest session, so neither side pays for starting pytest and importing Podwire.

The search is measured twice: with ``chaos()``, which also stops and restarts the applications, and
with the earlier release's schedule, so that both sides have the same faults.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final

from tests.bench.trees import tree

if TYPE_CHECKING:
    from tests.bench.trees import Tree

RELEASE: Final = "db2d9a8f"
DEFAULT_RUNS: Final = 30
FEW: Final = 2
RANDOM: Final = "chaos()"
# The client's pooled connections need no DNS.  The earlier release accepts every miss.
WRITTEN: Final = "schedule(SCHEDULE, may_miss=True)"
WRITTEN_IN_RELEASE: Final = "schedule(SCHEDULE)"
TEST: Final = """
import asyncio, contextlib
import aiohttp, pytest
from aiohttp import web

SCHEDULE = [
    {{"at": "5s", "for": "10s", "cut": ["shop", "client"]}},
    {{"at": "10s", "for": "10s", "impair": ["bank", "client"], "loss": 30}},
    {{"at": "30s", "for": "5s", "hang": "dns"}},
    {{"at": "40s", "for": "5s", "cut": "bank", "one_way": True}},
    {{"at": "50s", "for": "3s", "crash": "node-1"}},
]

def application():
    async def hello(request):
        return web.Response(text="hello")
    app = web.Application()
    app.router.add_get("/", hello)
    return app

{marks}
async def test_it(podwire_cluster, number):
    cluster, loop = podwire_cluster, asyncio.get_running_loop()
    async with (
        cluster.serve(application(), name="bank", port=80, node="node-0"),
        cluster.serve(application(), name="shop", port=80, node="node-1"),
        cluster.session(node="node-2", timeout=aiohttp.ClientTimeout(total=1)) as http,
        cluster.{faults},
    ):
        end = loop.time() + 60
        while loop.time() < end:
            for name in ("bank", "shop"):
                with contextlib.suppress(aiohttp.ClientError, OSError):
                    await (await http.get(f"http://{{name}}/")).read()
            await asyncio.sleep(3)
"""


def session_s(version: Tree, runs: int, faults: str, *, explores: bool) -> float:
    """Return the CPU time of a pytest session with that many runs."""
    marks = (
        f"@pytest.mark.podwire(time='virtual'{f', explore={runs}' if explores else ''})\n"
        f"@pytest.mark.parametrize('number', range({1 if explores else runs}))"
    )
    text = TEST.format(marks=marks, faults=faults)
    env = {**version.tools().env, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    with tempfile.TemporaryDirectory(prefix="pw-bench-") as folder:
        Path(folder, "test_it.py").write_text(text)
        before = os.times()
        argv = [sys.executable, "-m", "pytest", "-q", "-p", "podwire.pytest_plugin"]
        done = subprocess.run(argv, cwd=folder, env=env, capture_output=True, text=True)
        after = os.times()
    if done.returncode:
        sys.exit(done.stdout + done.stderr)
    return sum(after[2:4]) - sum(before[2:4])


def run_s(version: Tree, runs: int, faults: str, *, explores: bool) -> float:
    """Return the CPU time of one more run."""
    few, many = (session_s(version, n, faults, explores=explores) for n in (FEW, FEW + runs))
    return (many - few) / runs


def main() -> None:
    """Print the costs and their ratios."""
    runs = int(sys.argv[1]) if len(sys.argv) > 1 else DEFAULT_RUNS
    with tree() as ours, tree(RELEASE) as release:
        # These sessions write the bytecode.
        session_s(ours, 1, RANDOM, explores=True)
        session_s(release, 1, WRITTEN_IN_RELEASE, explores=False)
        random_s = run_s(ours, runs, RANDOM, explores=True)
        release_s = run_s(release, runs, WRITTEN_IN_RELEASE, explores=False)
        written_s = run_s(ours, runs, WRITTEN, explores=True)
    for name, cost_s in (
        (f"{RELEASE} with a hand-written schedule", release_s),
        ("one explored run with that schedule", written_s),
        ("one explored run with chaos()", random_s),
    ):
        print(f"{name:40}{cost_s:.3f} s  {cost_s / release_s:.2f} x")


if __name__ == "__main__":
    main()
