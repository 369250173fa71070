"""The start time and memory of a cluster with the built-in control plane, and with the real one.

``python -m tests.bench.cluster.bench_control_planes [DIR]``

Both clusters have three nodes with flannel and no DNS, and start alternately.  The time runs from
``podwire up --detach`` until it returns.  The memory is the PSS of all the cluster's processes,
once a Deployment is available.  DIR has the real programs; the default is the tests' version.
"""

from __future__ import annotations

import json
import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import Final, NamedTuple

from podwire.emulator.host.linux.usage import with_descendants
from tests.bench.cluster.bench_cluster import MANIFEST, pss_kib, running, status_of
from tests.bench.rows import amount, header, line, rounded
from tests.support.upstream import server_directory

RUNS: Final = 5


class Cost(NamedTuple):
    start_s: float
    memory_mb: float


def measure(kubernetes: str, bytecode: Path) -> Cost:
    """Start one cluster; ``kubernetes`` is "" for the built-in control plane."""
    cluster_file = json.dumps({"nodes": 3, "kubernetes": kubernetes})
    began_at = time.monotonic()
    with running(3, bytecode, cluster_file) as podwire:
        start_s = time.monotonic() - began_at
        podwire.kubectl("create", "-f", "-", stdin=MANIFEST)
        podwire.kubectl("rollout", "status", "deployment/web", "--timeout=60s")
        processes = with_descendants([status_of(podwire)["supervisor"]["pid"]])
        return Cost(start_s, sum(map(pss_kib, processes)) * 1.024 / 1000)


def median(costs: list[Cost]) -> Cost:
    return Cost(*map(statistics.median, zip(*costs, strict=True)))


def main() -> None:
    directory = str(Path(sys.argv[1]).absolute() if sys.argv[1:] else server_directory())
    costs: dict[str, list[Cost]] = {"": [], directory: []}
    with tempfile.TemporaryDirectory() as bytecode:
        for _ in range(1 + RUNS):
            for kubernetes, measured in costs.items():
                measured.append(measure(kubernetes, Path(bytecode)))
    # The first start of each writes its bytecode.
    built_in, real = (median(measured[1:]) for measured in costs.values())
    print(header("Control plane", "Start", "Memory of the cluster"))
    for name, cost in (("Built-in", built_in), ("Real", real)):
        print(line(name, amount(cost.start_s, "s"), amount(cost.memory_mb, "MB")))
    ratios = (f"{rounded(theirs / ours)} ×" for ours, theirs in zip(built_in, real, strict=True))
    print(line("Ratio", *ratios))


if __name__ == "__main__":
    main()
