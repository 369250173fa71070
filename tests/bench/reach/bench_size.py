"""The CPU time and memory of ``podwire reach``, compared with network-config-analyzer.

``python -m tests.bench.reach.bench_size [WORKLOADS ...]``

Each workload has a Service and a policy for both directions.  The analyzer compares only pods
with pods, and sends no packets.
"""

from __future__ import annotations

import resource
import subprocess
import sys
import tempfile
from pathlib import Path

import yaml

from tests.support.reach.analyzer import run_analyzer
from tests.support.reach.manifests import chain


def children_cpu_s() -> float:
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


def main() -> None:
    for count in sorted(map(int, sys.argv[1:])) or (12, 200):
        with tempfile.TemporaryDirectory() as directory:
            path = Path(directory, "input.yaml")
            path.write_text(yaml.safe_dump_all(chain(count)))
            start_s = children_cpu_s()
            command = sys.executable, "-m", "podwire", "reach", str(path)
            subprocess.run(command, check=True, capture_output=True)
            own_s = children_cpu_s() - start_s
            megabytes = resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss >> 10
            run_analyzer(path)
            peer_s = children_cpu_s() - start_s - own_s
        print(
            f"{count} workloads: {own_s:.1f} s of CPU and {megabytes} MB; "
            f"the analyzer {peer_s:.1f} s; ratio {own_s / peer_s:.1f}"
        )


if __name__ == "__main__":
    main()
