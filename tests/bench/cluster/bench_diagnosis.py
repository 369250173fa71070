"""The CPU time of ``diagnose`` and ``trace`` on the judge's clusters, compared with a commit.

    python -m tests.bench.cluster.bench_diagnosis COMMIT [CLUSTER ...]

The clusters run in virtual time, so the figures include the work of the nodes and the API server.
Each cluster is measured healthy and with each of ``FAULTS``: ``diagnose`` once, and ``trace`` for
every flow of ``TRACED``.  Both versions use the working tree's clusters, and take turns.
"""

from __future__ import annotations

import argparse
import collections
import gc
import itertools
import json
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final

from podwire.testing.simulation.simulation import Simulation
from tests.bench.rows import Row, show
from tests.bench.trees import tree
from tests.generated.diagnosis.forks import Checkpoint
from tests.generated.diagnosis.scene import Scene
from tests.generated.diagnosis.shapes import SHAPES
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.bench.trees import Tree

HEALTHY: Final = "healthy"
FAULTS: Final = {
    HEALTHY: [],
    "selector": ["""kubectl patch service shop -p '{"spec": {"selector": {"app": "shpo"}}}'"""],
    "firewall": [
        f"podwire exec node-1 -- {tool} -I FORWARD -p tcp --dport 8080 -j DROP"
        for tool in ("iptables", "ip6tables")
    ],
    "cut": ["podwire exec node-2 -- ip link set eth0 down"],
}
# The sources and kinds of the traced flows.
TRACED: Final = (("front", "name"), ("batch", "pod"), ("client-0", "load-balancer"))
SETTLE_S: Final = 70
_SHAPES: Final = {shape.name: shape for shape in SHAPES}


async def _ask(scene: Scene, commands: list[str]) -> dict[str, float]:
    """Make a fault, run both tools, and return the CPU time of each."""
    error = await scene.terminal.run(commands)
    assert not error, error
    await scene.wait(SETTLE_S if commands else 0)
    scene.cpu_s = dict.fromkeys(scene.cpu_s, 0.0)
    await scene.diagnose()
    for kind in TRACED:
        await scene.trace(next(flow for flow in scene.wanted if flow[:2] == kind))
    return scene.cpu_s


def measure(name: str) -> dict[str, dict[str, float]]:
    """Start a cluster in this process, and return each tool's CPU time for each fault."""
    simulation, scene = Simulation(0), Scene(_SHAPES[name])
    simulation.run(scene.start())
    simulation.run(_ask(scene, []))  # imports the tools
    gc.freeze()  # a collection would copy every page
    healthy = Checkpoint()
    return {
        fault: healthy.call(lambda commands=commands: simulation.run(_ask(scene, commands)))
        for fault, commands in FAULTS.items()
    }


def _measure_with(version: Tree, name: str, directory: Path) -> dict[str, dict[str, float]]:
    """Measure in a process that imports this version, and the working tree's tests."""
    packages = directory / str(id(version))
    if not packages.exists():
        packages.mkdir()
        (packages / "podwire").symlink_to(version.source / "podwire")
        (packages / "tests").symlink_to(ROOT / "tests")
    # Each copy of a cluster restores the whole temporary directory.
    own = {"PYTHONPATH": str(packages), "TMPDIR": tempfile.mkdtemp(dir=directory)}
    command = [sys.executable, "-m", __spec__.name, "--measure", name]
    return json.loads(subprocess.check_output(command, env=version.tools().env | own))


def rows(working: Tree, base: Tree, names: list[str]) -> Iterator[Row]:
    """Yield the mean CPU time of one call of each tool."""
    totals = {version: collections.Counter() for version in (working, base)}
    with tempfile.TemporaryDirectory() as directory:
        for name, version in itertools.product(names, totals):
            for fault, by_tool in _measure_with(version, name, Path(directory)).items():
                for tool, cpu_s in by_tool.items():
                    totals[version][tool, fault == HEALTHY] += cpu_s
    for tool, is_healthy in sorted(totals[working]):
        calls = len(names) * (1 if is_healthy else len(FAULTS) - 1)
        calls *= len(TRACED) if tool == "trace" else 1
        ours, theirs = (total[tool, is_healthy] / calls for total in totals.values())
        what = f"`{tool}`, {'healthy' if is_healthy else 'with a fault'}: CPU time"
        yield Row(what, ours, "s", {base.name: theirs})


def main() -> None:
    """Print the table."""
    if sys.argv[1:2] == ["--measure"]:
        print(json.dumps(measure(sys.argv[2])))
        return
    parser = argparse.ArgumentParser(prog="python -m tests.bench.cluster.bench_diagnosis")
    parser.add_argument("commit")
    parser.add_argument("clusters", nargs="*", metavar="CLUSTER", help=", ".join(_SHAPES))
    options = parser.parse_args()
    if unknown := [name for name in options.clusters if name not in _SHAPES]:
        parser.error(f"unknown cluster {unknown[0]!r} (there are: {', '.join(_SHAPES)})")
    with tree(warm=False) as working, tree(options.commit, warm=False) as base:
        show(rows(working, base, options.clusters or list(_SHAPES)))


if __name__ == "__main__":
    main()
