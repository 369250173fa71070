"""Many nodes: the time until each has every route, and their idle cost.

``python -m tests.bench.cluster.bench_nodes [NODES …]`` (default 100 and 300)
"""

from __future__ import annotations

import asyncio
import os
import signal
import statistics
import sys
import time
from typing import TYPE_CHECKING, Final

from podwire.agents.scheduler.core.cluster import DEFAULT_MAX_PODS
from tests.bench.cluster.bench_cluster import all_routes, pss_kib, status_of
from tests.bench.cluster.bench_growth import Roles
from tests.bench.rows import Row, show
from tests.bench.trees import WITHIN_S, tree
from tests.support.cluster.delivery import check_delivery

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.bench.trees import Tree

IDLE_NODES: Final = 100
# Nodes have collected the garbage of their start by then.
SETTLED_S: Final = 35.0
# The longest period of all that is periodic.
IDLE_S: Final = 60.0


def prompt_s(version: Tree, nodes: int) -> float:
    """From typing ``podwire up`` until the prompt is back."""
    began_at = time.monotonic()
    with version.cluster(nodes):
        return time.monotonic() - began_at


def rows(ours: Tree, nodes: int, *, idle: bool = False) -> Iterator[Row]:
    """Time the start until the prompt returns; then stop etcd and check all nodes' routes.

    After the measurements, the cluster must deliver packets between all its nodes.
    """
    began_at = time.monotonic()
    with ours.cluster(nodes) as podwire:
        status = status_of(podwire)
        os.kill(status["etcd"]["pid"], signal.SIGSTOP)
        try:
            took_s = time.monotonic() - began_at
            roles = Roles(status)
            used = roles.used()
            each = statistics.median(pss_kib(node["pid"]) for node in status["nodes"])
            sockets = [node["control"] for node in status["nodes"]]
            asyncio.run(all_routes(sockets, began_at + WITHIN_S))
        finally:
            os.kill(status["etcd"]["pid"], signal.SIGCONT)
        yield Row(f"Start of {nodes:,} nodes, until all have all routes", took_s, "s")
        for role, used_s in used.items():
            yield Row(f"… CPU time of {role}", used_s, "s")
        yield Row("… memory (PSS) of a node", each * 1.024 / 1000, "MB")
        if idle:
            time.sleep(SETTLED_S)
            roles.forget()
            time.sleep(IDLE_S)
            yield Row(
                "… idle, all processes", 100 * sum(roles.used().values()) / IDLE_S, "% of a core"
            )
        check_delivery(podwire, pods_on_first=DEFAULT_MAX_PODS)


def main() -> None:
    """Print the results."""
    sizes = [int(word) for word in sys.argv[1:] if word.isdigit()] or [100, 300]
    with tree() as ours:
        show(row for nodes in sizes for row in rows(ours, nodes, idle=nodes == IDLE_NODES))


if __name__ == "__main__":
    main()
