"""What the CPython tuning saves: the same clusters with ``PODWIRE_CPYTHON_TUNING`` on and off.

``python -m tests.bench.cluster.bench_tuning``

The two settings alternate, and share their bytecode.  The start of processes is measured as in
``bench_starts``, and the run in virtual time as in ``tests.bench.costs.large_clusters``.
"""

from __future__ import annotations

import os
import statistics
import sys
from typing import Final, NamedTuple
from unittest import mock

from podwire.emulator.base.cpython.tuning import VARIABLE
from tests.bench.costs import large_clusters
from tests.bench.networks import bench_starts
from tests.bench.rows import amount, header, line, rounded
from tests.bench.trees import Tree, tree

RUNS: Final = 3
NODES: Final = 100


class Cost(NamedTuple):
    node_mb: float
    start_cpu_s: float
    virtual_cpu_s: float


def measure(version: Tree, setting: str, nodes: int) -> Cost:
    """Run one cluster of processes, and one in virtual time."""
    with mock.patch.dict(os.environ, {VARIABLE: setting}):
        start = bench_starts.start(version, "flannel", nodes)
        virtual = version.cost([sys.executable, large_clusters.__file__, "flannel", str(nodes)])
    return Cost(start.node_mb, sum(start.cpu_s.values()), virtual.cpu_s)


def main() -> None:
    costs: dict[str, list[Cost]] = {"on": [], "off": []}
    with tree(warm=False) as version:
        measure(version, "on", bench_starts.WARM_UP_NODES)
        for _ in range(RUNS):
            for setting, measured in costs.items():
                measured.append(measure(version, setting, NODES))
    on, off = (map(statistics.median, zip(*each, strict=True)) for each in costs.values())
    titles = ("Memory of a node", "CPU time of the start", "CPU time in virtual time")
    print(header(f"{NODES} nodes", "With tuning", "Without", "Ratio"))
    for title, unit, tuned, plain in zip(titles, ("MB", "s", "s"), on, off, strict=True):
        print(line(title, amount(tuned, unit), amount(plain, unit), f"{rounded(tuned / plain)} ×"))


if __name__ == "__main__":
    main()
