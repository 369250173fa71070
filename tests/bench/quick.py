"""The working tree compared with a commit, as ratios: ``make bench-quick BASE=COMMIT``.

Each round measures both, since a host's speed varies.  Rounds repeat for two minutes.
"""

from __future__ import annotations

import statistics
import sys
import time
from typing import TYPE_CHECKING, Final

from tests.bench.cluster.bench_cluster import MANIFEST, pss_kib, status_of
from tests.bench.cluster.bench_growth import Roles
from tests.bench.cluster.bench_nodes import prompt_s
from tests.bench.net import bench_packets
from tests.bench.rows import Row, show
from tests.bench.trees import tree

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.bench.trees import Tree

WITHIN_S: Final = 120.0
NODES: Final = 20
PODS: Final = 100


def rows(version: Tree) -> Iterator[Row]:
    """One round, by nothing but what users have: every commit understands that."""
    yield Row("3 nodes up", prompt_s(version, 3), "s")
    began_at = time.monotonic()
    with version.cluster(NODES) as podwire:
        yield Row(f"{NODES} nodes up", time.monotonic() - began_at, "s")
        status = status_of(podwire)
        roles = Roles(status)
        roles.forget()
        began_at = time.monotonic()
        podwire.kubectl("create", "-f-", stdin=MANIFEST.replace("replicas: 3", f"replicas: {PODS}"))
        podwire.kubectl("rollout", "status", "deployment/web")
        yield Row(f"{PODS} pods on them", time.monotonic() - began_at, "s")
        yield Row("… CPU time", sum(roles.used().values()), "s")
        each = statistics.median(pss_kib(node["pid"]) for node in status["nodes"])
        yield Row("… memory (PSS) of a node", each * 1.024 / 1000, "MB")
    figures = bench_packets.of_podwire(version, seconds=1)
    for (what, unit), value in zip(bench_packets.TITLES, figures, strict=True):
        if value is not None:
            yield Row(what, value, unit)


def main(commit: str) -> None:
    """Print the medians."""
    ends_at = time.monotonic() + WITHIN_S
    ours: list[list[Row]] = []
    theirs: list[list[Row]] = []
    with tree(commit) as base, tree() as working:
        round_s = 0.0
        while not ours or time.monotonic() + round_s < ends_at:
            began_at = time.monotonic()
            ours.append([*rows(working)])
            theirs.append([*rows(base)])
            round_s = time.monotonic() - began_at

    def median(runs: list[list[Row]], place: int) -> float:
        return statistics.median(run[place].value for run in runs)

    show(
        Row(row.what, median(ours, place), row.unit, {commit: median(theirs, place)})
        for place, row in enumerate(ours[0])
    )
    print(f"\nrounds: {len(ours)}")


if __name__ == "__main__":
    main(sys.argv[1] if sys.argv[1:] else "HEAD")
