"""Whether a cluster releases the memory of deleted pods and Services.

``python -m tests.bench memory``
"""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Final

from tests.bench.cluster.bench_cluster import MANIFEST, status_of, total_pss_kib
from tests.bench.cluster.bench_nodes import SETTLED_S
from tests.bench.rows import Row, show
from tests.bench.trees import tree
from tests.support.harness import wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.bench.trees import Tree

NODES: Final = 30
PODS: Final = 200
ROUNDS: Final = 3


def rows(ours: Tree) -> Iterator[Row]:
    """All processes together, after each round."""
    many = MANIFEST.replace("replicas: 3", f"replicas: {PODS}")
    with ours.cluster(NODES) as podwire:
        status = status_of(podwire)
        yield Row(
            f"Memory (PSS) of a cluster of {NODES} nodes", total_pss_kib(status) / 976.6, "MB"
        )
        for number in range(1, ROUNDS + 1):
            podwire.kubectl("create", "-f-", stdin=many)
            podwire.kubectl("rollout", "status", "deployment/web")
            podwire.kubectl("delete", "-f-", stdin=many)
            wait_for("the pods are gone", lambda: not podwire.get("pods")["items"], within_s=120)
            time.sleep(SETTLED_S)
            what = f"… after {PODS} pods were created and deleted, round {number}"
            yield Row(what, total_pss_kib(status) / 976.6, "MB")


def main() -> None:
    """Print the results."""
    with tree() as ours:
        show(rows(ours))


if __name__ == "__main__":
    main()
